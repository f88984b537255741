"""Small line charts in one SVG file, without a plotting library."""

import html
from collections.abc import Mapping, Sequence

#: The values of each line, by the line's name.
Lines = Mapping[str, Sequence[float]]
COLOURS = ("#0072b2", "#d55e00", "#009e73")
COLUMNS, WIDTH, HEIGHT = 3, 300, 170
LEFT, RIGHT, TOP, BOTTOM = 45, 285, 42, 145


def svg(minutes: Sequence[float], charts: Mapping[str, Lines]) -> str:
    """One chart for each title. Both axes start at zero, and the second half of the time is shaded."""
    rows = -(-len(charts) // COLUMNS)
    placed = (f'<g transform="translate({index % COLUMNS * WIDTH} {index // COLUMNS * HEIGHT})">\n{chart(title, minutes, lines)}</g>\n'
              for index, (title, lines) in enumerate(charts.items()))
    return (f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {COLUMNS * WIDTH} {rows * HEIGHT}" font-family="sans-serif" font-size="11">\n'
            f'<rect width="100%" height="100%" fill="white"/>\n{"".join(placed)}</svg>\n')


def chart(title: str, minutes: Sequence[float], lines: Lines) -> str:
    highest = max(max(values) for values in lines.values()) or 1
    half = (RIGHT - LEFT) // 2
    parts = [f'<text x="{LEFT}" y="18" font-weight="bold">{html.escape(title)}</text>',
             f'<rect x="{LEFT + half}" y="{TOP}" width="{half}" height="{BOTTOM - TOP}" fill="#f0f0f0"/>',
             f'<path d="M{LEFT} {TOP}V{BOTTOM}H{RIGHT}" fill="none" stroke="#777"/>',
             f'<g text-anchor="end"><text x="{LEFT - 4}" y="{TOP + 4}">{float(f"{highest:.3g}"):g}</text><text x="{LEFT - 4}" y="{BOTTOM + 4}">0</text>',
             f'<text x="{RIGHT}" y="{BOTTOM + 14}">{minutes[-1]:.0f} min</text></g>']
    for index, (name, values) in enumerate(lines.items()):
        points = " ".join(f"{LEFT + (RIGHT - LEFT) * minute / minutes[-1]:.0f},{BOTTOM - (BOTTOM - TOP) * value / highest:.0f}"
                          for minute, value in zip(minutes, values))
        parts.append(f'<polyline points="{points}" fill="none" stroke="{COLOURS[index]}"/>')
        parts.append(f'<text x="{LEFT + 60 * index}" y="33" fill="{COLOURS[index]}">{html.escape(name)}</text>')
    return "".join(f"{part}\n" for part in parts)
