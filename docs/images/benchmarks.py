#!/usr/bin/env python3
"""Draws benchmarks.svg from the tables of docs/performance.md."""

import re
from pathlib import Path
from typing import NamedTuple

HERE = Path(__file__).parent
SERVERS = ["ottla", "Kafka"]
#: A number at the start of a cell. A space separates its thousands.
NUMBER = r"([\d.]+(?: \d{3})?)"
PANEL_WIDTH = 310
PANEL_HEIGHT = 116
LONGEST_BAR = 180


class Panel(NamedTuple):
    title: str
    unit: str
    #: The first cell of the table's row.
    row: str
    #: Finds the figure in each of the other cells.
    pattern: str


PANELS = [
    Panel("Small records with TLS", "CPU µs for each; less is better", "Services", NUMBER),
    Panel("The same on three nodes", "CPU µs for each; less is better", "Services, 3 nodes", NUMBER),
    Panel("Rate with p99 below 50 ms", "records a second; more is better", "Records a second with a p99 below 50 ms", NUMBER),
    Panel("Large batches with TLS", "CPU seconds per GB; less is better", "Bulk produce", NUMBER),
    Panel("Peak memory", "MiB; less is better", "Peak memory, MiB", NUMBER),
    Panel("Failover after kill -9", "median seconds, Java; less is better", "Java 4.4", r"([\d.]+),"),
]


def figures(page: str, panel: Panel) -> list[float]:
    row = re.search(rf"(?m)^\| {re.escape(panel.row)} \| (.*) \|$", page)
    if not row:
        raise SystemExit(f"performance.md has no row {panel.row!r}")
    values = []
    for cell in row[1].split(" | "):
        figure = re.match(panel.pattern, cell)
        if not figure:
            raise SystemExit(f"the cell {cell!r} in the row {panel.row!r} does not match {panel.pattern}")
        values.append(float(figure[1].replace(" ", "")))
    return values


def draw(panel: Panel, values: list[float]) -> list[str]:
    lines = [f'<text font-size="16" font-weight="bold">{panel.title}</text>', f'<text y="20" fill="#57606a">{panel.unit}</text>']
    for index, (server, value) in enumerate(zip(SERVERS, values)):
        top = 32 + 24 * index
        length = round(LONGEST_BAR * value / max(values))
        colour = "#0969da" if server == "ottla" else "#8c959f"
        lines.append(f'<text y="{top + 14}">{server}</text>')
        lines.append(f'<rect x="50" y="{top}" width="{length}" height="18" fill="{colour}"/>')
        lines.append(f'<text x="{56 + length}" y="{top + 14}">{value:g}</text>')
    return lines


def main() -> None:
    page = (HERE.parent / "performance.md").read_text()
    width = 2 * PANEL_WIDTH + 10
    height = (len(PANELS) + 1) // 2 * PANEL_HEIGHT
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}"',
        '     font-family="sans-serif" font-size="14" fill="#1f2328">',
        "<title>ottla and Kafka on two cores</title>",
        # An image cannot see the theme of the page around it, so it brings its own background.
        '<rect width="100%" height="100%" rx="8" fill="#f6f8fa"/>',
    ]
    for index, panel in enumerate(PANELS):
        row, column = divmod(index, 2)
        lines.append(f'<g transform="translate({20 + column * PANEL_WIDTH} {30 + row * PANEL_HEIGHT})">')
        lines.extend(draw(panel, figures(page, panel)))
        lines.append("</g>")
    lines.append("</svg>")
    (HERE / "benchmarks.svg").write_text("\n".join(lines) + "\n", encoding="utf-8")


if __name__ == "__main__":
    main()
