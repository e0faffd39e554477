"""Makes docs/reference/performance.md and its charts of the figures of a run.

usage: page.py FIGURES FOLDER
"""

import pathlib
import statistics
import sys

import jinja2

import charts
from figures import Figures
from names import CLIENTS, OVERHEAD, STORES

# Ratios between this and 1 are within the noise between turns.
SLOWER = 0.95
# The workloads that compare clients, each with the figure that is compared.
WORKLOADS = {"serial": "rate", "names": "rate", "one-name": "changes"}


def number(value):
    """A figure with two digits, or all of those before the point."""
    if value is None:
        return "–"
    if value >= 100:
        digits = len(str(int(value))) - 3
        return f"{round(value, -digits):,.0f}"
    return f"{value:.2g}" if value < 10 else f"{value:.0f}"


def ratio(values):
    """The median of ratios, with their span."""
    if not values:
        return "–"
    middle, least, most = (f"{value:.2f}" if value < 10 else f"{value:,.0f}" for value in (statistics.median(values), min(values), max(values)))
    return middle if least == most else f"{middle} ({least} to {most})"


def speedup(ratios: list[float]) -> str:
    return f"{number(statistics.median(ratios))}×"


def is_slower(figures: Figures, store: str) -> bool:
    """Whether some client beats leasehold on this store in some workload."""
    ratios = (figures.ratios(store, part, client, figure) for part, figure in WORKLOADS.items() for client in CLIENTS)
    return any(turns and statistics.median(turns) < SLOWER for turns in ratios)


def main():
    data, folder = map(pathlib.Path, sys.argv[1:])
    figures = Figures(data)
    names = {
        "one-name.svg": charts.beside(figures, "one-name", "changes", "handovers per second among 16 tasks in one process", folder / "performance/one-name.svg"),
        "names.svg": charts.beside(figures, "names", "rate", "locks per second for 64 tasks in one process", folder / "performance/names.svg"),
        "growth.svg": charts.growth(figures, folder / "performance/growth.svg"),
    }
    templates = jinja2.Environment(
        loader=jinja2.FileSystemLoader(pathlib.Path(__file__).parent),
        trim_blocks=True,
        lstrip_blocks=True,
        keep_trailing_newline=True,
        undefined=jinja2.StrictUndefined,
    )
    templates.filters.update(number=number, ratio=ratio, speedup=speedup)
    page = templates.get_template("performance.md.j2").render(
        figures=figures,
        charts=names,
        stores=STORES,
        clients=CLIENTS,
        workloads=WORKLOADS,
        overhead={store: reason for store, reason in OVERHEAD.items() if is_slower(figures, store)},
        is_trial=folder.name != "docs",
    )
    target = folder / "reference/performance.md"
    target.parent.mkdir(exist_ok=True)
    target.write_text(page, encoding="utf-8")
    print(f"wrote {target}")


main()
