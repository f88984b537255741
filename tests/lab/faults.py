"""The reports that ottla-fault writes."""

import json
from pathlib import Path

HEADING = ["result", "operations", "acknowledged", "unclear", "leader changes", "deaths at work", "truncations", "recovery"]


def run_figures(path: Path) -> list[str]:
    """The figures of one run, in the order of `HEADING`."""
    if not path.exists():
        return ["not-run", *[""] * (len(HEADING) - 1)]
    report = json.loads(path.read_text())
    counts, met = report["verdict"]["counts"], report["met"]
    recovered = f"{report['recovered_ms']}ms" if report["recovered_ms"] is not None else "never"
    deaths = f"{met.get('deaths with work under way', 0)}/{met.get('deaths', 0)}"
    return [str(figure) for figure in (report["result"], counts["operations"], counts["acknowledged"], counts["ambiguous"],
                                       met.get("leader changes", 0), deaths, met.get("truncations", 0), recovered)]
