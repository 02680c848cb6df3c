"""Draws the output of run.py as an SVG picture: draw.py <run.csv >run.svg"""

import csv
import math
import sys
from collections.abc import Iterator

# The title of each panel, and the label of each column that it shows if the input has it.
PANELS = {
    "Requests per second": {"answered": "answered", "offered": "offered"},
    "Latency in ms": {"p50_ms": "median", "p99_ms": "99th percentile"},
    "Orders in the queue": {"queue": "orders"},
    "Ready replicas": {"web": "web", "workers": "worker", "api": "api"},
    "Hosts": {"hosts": "hosts"},
}
COLORS = ["#0072b2", "#d55e00"]
WIDTH, LEFT, RIGHT = 800, 55, 675
PANEL_HEIGHT, PLOT_HEIGHT = 130, 85

Row = dict[str, float]


def ticks(highest: float, n_steps: int) -> range:
    """Returns round numbers from 0 to at least `highest`, in at most `n_steps` steps."""
    least = max(highest / n_steps, 1)
    power = 10 ** math.floor(math.log10(least))
    step = next(factor * power for factor in (1, 2, 5, 10) if factor * power >= least)
    return range(0, math.ceil(max(highest, 1) / step) * step + 1, step)


def text(x: float, y: float, content: object, attributes: str = "") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" {attributes}>{content}</text>'


def x_of(seconds: float, rows: list[Row]) -> float:
    return LEFT + (RIGHT - LEFT) * seconds / rows[-1]["seconds"]


def panel(rows: list[Row], title: str, columns: dict[str, str], bottom: int) -> Iterator[str]:
    scale = ticks(max(row[column] for row in rows for column in columns), 4)

    def y_of(value: float) -> float:
        return bottom - PLOT_HEIGHT * value / scale[-1]

    yield text(LEFT, bottom - PLOT_HEIGHT - 12, title, 'font-weight="bold"')
    for tick in scale:
        yield f'<path d="M{LEFT} {y_of(tick):.0f}H{RIGHT}" stroke="#ddd"/>'
        yield text(LEFT - 8, y_of(tick) + 4, tick, 'text-anchor="end"')
    for n, (column, label) in enumerate(columns.items()):
        # A sample describes the time since the previous one.
        steps = "".join(f"V{y_of(row[column]):.0f}H{x_of(row['seconds'], rows):.0f}" for row in rows)
        start = f"M{LEFT} {y_of(rows[0][column]):.0f}"
        yield f'<path d="{start}{steps}" fill="none" stroke="{COLORS[n]}" stroke-width="1.6"/>'
        yield text(RIGHT + 12, bottom - PLOT_HEIGHT + 14 + 18 * n, label, f'fill="{COLORS[n]}"')


def picture(rows: list[Row]) -> Iterator[str]:
    panels = {title: {key: known[key] for key in known if key in rows[0]} for title, known in PANELS.items()}
    panels = {title: columns for title, columns in panels.items() if columns}
    bottom = PANEL_HEIGHT * len(panels)
    size = f'width="{WIDTH}" height="{bottom + 40}"'
    yield f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="13" fill="#333">'
    yield f'<rect {size} fill="white"/>'
    for n, (title, columns) in enumerate(panels.items(), 1):
        yield from panel(rows, title, columns, n * PANEL_HEIGHT)
    for tick in ticks(rows[-1]["seconds"], 10):
        if tick <= rows[-1]["seconds"]:
            yield text(x_of(tick, rows), bottom + 22, f"{tick} s", 'text-anchor="middle"')
    yield "</svg>"


def main() -> None:
    rows = [{name: float(value) for name, value in row.items()} for row in csv.DictReader(sys.stdin)]
    rows = [row for row in rows if row["offered"] > 0]
    if not rows:
        sys.exit("no samples on standard input")
    print("\n".join(picture(rows)))


if __name__ == "__main__":
    main()
