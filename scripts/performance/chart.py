"""Draws the fleets' rates and longest waits as one SVG chart."""

import math
import statistics
from collections.abc import Iterator
from html import escape

from figures import SIZES, Row, count, find, grouped, longest_wait, median, values

WIDTH = 880
CLIENT_X = 212
# The left edge and the width of each panel.
RATES, WAITS = (364, 260), (684, 150)
TOP = 80
BAR, LINE, GAP = 10, 28, 8
# A 5 ms hold allows no more.
MAX_RATE = 200

# The chart has its own background, so it stays readable where the page's theme differs from the system's.
STYLE = """
text { font: 12px sans-serif; fill: #1f2328 }
.small { font-size: 10px } .bold { font-weight: bold } .middle { text-anchor: middle }
.paper { fill: #fff } .grid { stroke: #d8dee4 } .range { stroke: #1f2328 }
.ours16 { fill: #0b62c4 } .ours64 { fill: #86bdf5 } .peer16 { fill: #767f89 } .peer64 { fill: #c3cad1 }
@media (prefers-color-scheme: dark) {
text { fill: #e6edf3 } .paper { fill: #0d1117 } .grid { stroke: #30363d } .range { stroke: #e6edf3 }
.ours16 { fill: #58a6ff } .ours64 { fill: #1f5fb0 } .peer16 { fill: #9aa4af } .peer64 { fill: #525b66 }
}
"""


def text(x: float, y: float, content: str, style: str = "") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" class="{style}">{escape(content.replace("`", ""))}</text>'


def line(x1: float, y1: float, x2: float, y2: float, style: str) -> str:
    return f'<path d="M{x1:.1f} {y1:.1f}L{x2:.1f} {y2:.1f}" class="{style}"/>'


def bar(x: float, y: float, width: float, style: str) -> str:
    return f'<rect x="{x:.0f}" y="{y:.0f}" width="{width:.1f}" height="{BAR}" class="{style}"/>'


def legend() -> Iterator[str]:
    entries = [(kind, name, size) for kind, name in [("ours", "leasehold"), ("peer", "other")] for size in SIZES]
    for index, (kind, name, size) in enumerate(entries):
        yield bar(12 + index * 200, 13, 18, f"{kind}{size}")
        yield text(36 + index * 200, 22, f"{name}, {size} processes")


def axis(panel: tuple[int, int], title: str, ticks: range, bottom: float) -> Iterator[str]:
    left, width = panel
    yield text(left, TOP - 28, title, "bold")
    for tick in ticks:
        x = left + width * tick / ticks[-1]
        yield text(x, TOP - 10, str(tick), "small middle")
        yield line(x, TOP - 4, x, bottom, "grid")


def bars(row: Row, y: float, max_wait: int) -> Iterator[str]:
    rates = [RATES[1] * rate / MAX_RATE for rate in values(row, "rate")]
    if not rates:
        yield text(RATES[0] + 4, y + BAR - 1, "not measured", "small")
        return
    style = f"{'ours' if row['client'] == 'leasehold' else 'peer'}{row['processes']}"
    yield bar(RATES[0], y, statistics.median(rates), style)
    yield line(RATES[0] + min(rates), y + BAR / 2, RATES[0] + max(rates), y + BAR / 2, "range")
    yield text(RATES[0] + max(rates) + 4, y + BAR - 1, median(row, "rate", count), "small")
    wait = WAITS[1] * max(values(row, "longest")) / max_wait
    yield bar(WAITS[0], y, wait, style)
    yield text(WAITS[0] + wait + 4, y + BAR - 1, longest_wait(row), "small")


def render(fleets: list[Row]) -> str:
    step = math.ceil(max([1, *(wait for row in fleets for wait in values(row, "longest"))]) / 4)
    shapes: list[str] = []
    y = TOP
    for store, of_store in grouped(fleets, "store_title").items():
        shapes += [line(12, y - 4, WIDTH - 12, y - 4, "grid"), text(12, y + 17, store, "bold")]
        for client, own in grouped(of_store, "client_title").items():
            rows = [row for size in SIZES if (row := find(own, processes=size))]
            shapes.append(text(CLIENT_X, y + 17, client))
            top = y + (LINE - len(rows) * (BAR + 1)) / 2
            for index, row in enumerate(rows):
                shapes += bars(row, top + index * (BAR + 1), 4 * step)
            y += LINE
        y += GAP
    size = f'width="{WIDTH}" height="{y + 4}"'
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" {size} viewBox="0 0 {WIDTH} {y + 4}" role="img">',
        "<title>Grants per second and longest wait, with 16 and 64 processes on one lock</title>",
        f"<style>{STYLE}</style>",
        f'<rect {size} class="paper"/>',
        *legend(),
        *axis(RATES, "Grants per second (median and range)", range(0, MAX_RATE + 1, 50), y - GAP),
        *axis(WAITS, "Longest wait, in rounds", range(0, 4 * step + 1, step), y - GAP),
        *shapes,
        "</svg>\n",
    ]
    return "\n".join(parts)
