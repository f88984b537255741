"""A benchmark's result: tables and targets as text, and the same with plots as one HTML file."""

import html
import io
import json
import re
import statistics
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from lab.proof import IS_FULL, print_table

from . import REPORTS, machine

SIZE = "at the full size" if IS_FULL else "at the small size"
COLOURS = {"ottla": "#0072b2", "kafka": "#d55e00", "nats": "#009e73", "bare": "#777777", "other": "#cc79a7"}
STYLE = """body { font: 15px system-ui, sans-serif; margin: 2em auto; max-width: 84em; padding: 0 1em; background: white; color: #222 }
div { overflow-x: auto } table { border-collapse: collapse } svg { max-width: 100%; height: auto }
th, td { padding: .2em .7em; border-bottom: 1px solid #ddd; text-align: left; white-space: nowrap }"""


def short(value: float) -> str:
    """Three digits."""
    value = float(f"{value:.3g}")
    return f"{value / 1e6:g}M" if value >= 1e6 else f"{value / 1e3:g}k" if value >= 1e4 else f"{value:g}"


def spread(values: Sequence[float]) -> str:
    """Median (minimum-maximum)."""
    if len(values) < 2:
        return "".join(map(short, values))
    return f"{short(statistics.median(values))} ({short(min(values))}-{short(max(values))})"


def compact(svg: str) -> str:
    """Drops indentation, the names of groups, long lists of fonts and all digits after the second decimal."""
    svg = re.sub(r"font-family: [^;\"]*", "font-family: sans-serif", re.sub(r'<g id="[^"]*"', "<g", svg))
    return re.sub(r"(?m)^ +", "", re.sub(r'(?<=[ "(])(-?\d+\.\d\d)\d+', r"\1", svg))


class Report:
    def __init__(self, name: str) -> None:
        self.name = name
        self.parts: list[str] = []
        self.targets: list[list[str]] = []

    def table(self, title: str, head: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
        print(f"\n{title}")
        print_table([list(row) for row in (head, *rows)])
        tagged = [("th", head), *(("td", row) for row in rows)]
        lines = ["<tr>" + "".join(f"<{tag}>{html.escape(cell)}" for cell in row) for tag, row in tagged]
        self.parts.append(f"<h2>{html.escape(title)}</h2><div><table>{''.join(lines)}</table></div>")

    @contextmanager
    def plots(self, title: str, count: int, height: float = 3.2, rows: int = 1, file: Path | None = None) -> Iterator[Any]:
        """Matplotlib's axes, side by side in `rows` rows. With `file`, the picture is narrower and is also written there."""
        from matplotlib import rc_context  # Not there before `setup` has run.
        from matplotlib.figure import Figure

        figure, svg = Figure(figsize=(9 if file else 13, height), layout="constrained"), io.StringIO()
        yield figure.subplots(rows, count // rows, squeeze=False).flatten()
        # Text stays text, which makes the picture smaller, and the same figures give the same file.
        with rc_context({"svg.fonttype": "none", "svg.hashsalt": self.name}):
            figure.savefig(svg, format="svg", metadata=dict.fromkeys(("Creator", "Date", "Format", "Type")))
        if file:
            file.write_text(compact(svg.getvalue()), encoding="utf-8")
        self.parts.append(f"<h2>{html.escape(title)}</h2><svg{svg.getvalue().partition('<svg')[2]}")

    def at_most(self, what: str, value: float, bound: float) -> None:
        self.targets.append([what, short(value), f"<= {bound:g}", "met" if value <= bound else "MISSED"])

    def at_least(self, what: str, value: float, bound: float) -> None:
        self.targets.append([what, short(value), f">= {bound:g}", "met" if value >= bound else "MISSED"])

    def finish(self, figures: object) -> None:
        """Writes the page, and the figures as JSON. A missed target is no error: it depends on the machine and its load."""
        if self.targets:
            self.table("Targets", ["what", "measured", "target", ""], self.targets)
        REPORTS.mkdir(parents=True, exist_ok=True)
        page = REPORTS / f"{self.name}.html"
        page.with_suffix(".json").write_text(json.dumps(figures))
        conditions = f"{machine.describe()}; {SIZE}"
        page.write_text(f"<!doctype html><meta charset=utf-8><title>ottla: {self.name}</title><style>{STYLE}</style>"
                        f"<h1>ottla: {self.name}</h1><p>{html.escape(conditions)}</p>{''.join(self.parts)}", encoding="utf-8")
        print(f"\n{conditions}; report: {page}")
        if self.targets:
            missed = [what for what, *_, verdict in self.targets if verdict == "MISSED"]
            print(f"{len(self.targets) - len(missed)} of {len(self.targets)} targets met {SIZE}",
                  *(f"MISSED {what}" for what in missed), sep="; ")
