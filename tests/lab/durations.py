"""How long each item took when it last passed, and how long a run of several items would take."""

import json
import math
from dataclasses import asdict, dataclass
from pathlib import Path

from lab.runner import ACCEPTED, LOGS, Item, Result, fits, in_starting_order


@dataclass(frozen=True)
class Duration:
    seconds: float
    cpu_seconds: float


def file(item: Item, is_full: bool) -> Path:
    return LOGS / f"{item.name}.{'full' if is_full else 'small'}-duration"


def note(item: Item, result: Result, is_full: bool) -> None:
    """A run that has failed or was left out does not show how long the item takes."""
    if result.verdict in ACCEPTED:
        duration = Duration(round(result.seconds, 1), round(result.cpu_seconds, 1))
        file(item, is_full).write_text(json.dumps(asdict(duration)))


def known(items: list[Item], is_full: bool) -> dict[Item, Duration]:
    """The durations of the items that have passed in this checkout."""
    return {item: Duration(**json.loads(path.read_text())) for item in items if (path := file(item, is_full)).exists()}


def longest_first(items: list[Item], durations: dict[Item, Duration]) -> list[Item]:
    """A long item that started last would finish on an idle machine.

    Items without a duration may be long, so they come first, in their given order.
    """
    return sorted(items, key=lambda item: durations[item].seconds if item in durations else math.inf, reverse=True)


def estimate(durations: dict[Item, Duration], jobs: int) -> float:
    """The seconds that the scheduler needs for these items if each takes its duration again."""
    waiting = in_starting_order(longest_first(list(durations), durations), jobs)
    ends: dict[Item, float] = {}
    now = 0.0
    while waiting or ends:
        for item in list(waiting):
            if fits(item, list(ends), jobs):
                waiting.remove(item)
                ends[item] = now + durations[item].seconds
        now = min(ends.values())
        ends = {item: end for item, end in ends.items() if end > now}
    return now
