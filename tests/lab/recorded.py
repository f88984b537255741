"""tests/recorded.json: the durations and passes that the repository keeps, so that a new clone knows them too."""

import json
from typing import Any

from lab import ROOT

FILE = ROOT / "tests/recorded.json"


def load() -> dict[str, dict[str, Any]]:
    """The fields of each item, by its name."""
    return dict(json.loads(FILE.read_text()))


def store(rows: dict[str, dict[str, Any]]) -> None:
    """Writes one line for each item, which keeps the diffs short."""
    lines = [f"\n{json.dumps(name)}: {json.dumps(fields)}" for name, fields in sorted(rows.items()) if fields]
    FILE.write_text("{" + ",".join(lines) + "\n}\n")
