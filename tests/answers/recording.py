"""Collects a broker's answers to a table of cases, and keeps those of Apache Kafka in a file."""

import json
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from answers.comparison import normal
from answers.transactions.transactional import Case, Json, Kept, settled
from answers.world import SERVED


def play(world: Any, table: Mapping[int, Callable[[Any, int], Case]], wanted: int | None) -> Json:
    """Sends the cases of each API in each version, and returns the normalised answers by "api/version/label"."""
    found = {}
    for key, case in table.items():
        low, high = SERVED[key]
        for version in range(low, high + 1) if wanted in (None, key) else ():
            world.key, world.version, world.looks = key, version, []
            looks = 0
            for label, request in case(world, version):
                world.last = request.answer if isinstance(request, Kept) else settled(world.ask, key, version, request)
                if key == 16:
                    # The groups of other cases, and of this one in other versions, come and go.
                    listed = world.last["response"]["groups"]
                    listed[:] = [one for one in listed if one["groupId"].endswith(f"-{key}-{version}")]
                found[f"{key}/{version}/{label}"] = normal(world.last, key, producers=world.producers)
                for look in world.looks[looks:]:
                    # It describes what the case before the last left behind.
                    found[f"{key}/{version}/state before {label}"] = normal(look, 32)
                looks = len(world.looks)
    return found


def record(path: Path, found: Json) -> None:
    """One line per API, label and distinct answer, with the versions that gave it."""
    lines: dict[tuple[int, str, str], list[int]] = {}
    for case, answer in found.items():
        key, version, label = case.split("/", 2)
        lines.setdefault((int(key), label, json.dumps(answer)), []).append(int(version))
    text = ",\n".join(json.dumps([key, versions, label])[:-1] + f", {answer}]"
                      for (key, label, answer), versions in lines.items())
    path.write_text(f"[\n{text}\n]\n")


def recorded(path: Path) -> Json:
    return {f"{key}/{version}/{label}": answer for key, versions, label, answer in json.loads(path.read_text())
            for version in versions}
