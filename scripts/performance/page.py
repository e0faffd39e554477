"""Makes docs/reference/performance.md and its charts of the figures of a run.

usage: page.py FIGURES FOLDER
"""

import fnmatch
import pathlib
import statistics
import sys

import jinja2

import charts
from figures import Figures
from names import BATCHES, CLIENTS, LONG_LINES, LONG_WAITS, PARTS, REASONS, STORES, UNEVEN

# Below this ratio leasehold counts as slower: turns differ by as much.
SLOWER = 0.95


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


def duration(microseconds):
    if microseconds is None:
        return "–"
    unit, size = next((unit, size) for unit, size in (("s", 1e6), ("ms", 1e3), ("µs", 0)) if microseconds >= size)
    return f"{number(microseconds / (size or 1))} {unit}"


def reason(store, part, client):
    for wanted in REASONS:
        if all(map(fnmatch.fnmatchcase, (store, part, client), wanted)):
            return wanted[3]
    print(f"not explained in scripts/performance/names.py: {store} {part}, beside {client}", file=sys.stderr)
    return "The reason is not known yet."


def slower(figures):
    """What leasehold does slower than others, by reason."""
    found = {}
    for store in STORES:
        for part in PARTS:
            for client in figures.keys(store, part):
                ratios = figures.ratios(store, part, client, "changes" if part == "one-name" else "rate")
                if client != "leasehold" and ratios and statistics.median(ratios) < SLOWER:
                    work = {whose: figures.works(store, part, ["leasehold", client], whose) for whose in ("server", "client")}
                    place = {"store": store, "part": PARTS[part], "client": client, "ratios": ratios, "work": work}
                    found.setdefault(reason(store, part, client), []).append(place)
    return found


def explained(reasons, stores):
    """The reasons that concern these stores; a store without one is told of."""
    for store in stores:
        if store not in reasons:
            print(f"not explained in scripts/performance/names.py: {STORES[store]}", file=sys.stderr)
    return [f"{STORES[store]}: {reasons.get(store, 'the reason is not known yet.')}" for store in stores]


def exceptions(figures):
    """What leasehold does otherwise than it should, on which stores, and why."""

    def where(is_missed):
        return [store for store in STORES if is_missed(store)]

    def long_line(store):
        short, long = (figures.median(store, "waiters", size, "changes") for size in ("16", "1024"))
        return short and long and long < 0.7 * short

    def long_wait(store):
        waits = figures.longest_waits(store, "one-name", "leasehold")
        return waits and statistics.median(waits) > 20

    def uneven(store):
        share = figures.median(store, "shares", "leasehold", "least_share")
        return share is not None and share < 0.4

    return {
        "long_lines": explained(LONG_LINES, where(long_line)),
        "long_waits": explained(LONG_WAITS, where(long_wait)),
        "uneven": explained(UNEVEN, where(uneven)),
    }


def main():
    data, folder = map(pathlib.Path, sys.argv[1:])
    figures = Figures(data)
    names = {
        "one-name.svg": charts.beside(figures, "one-name", "changes", "changes of holder per second", folder / "performance/one-name.svg"),
        "names.svg": charts.beside(figures, "names", "rate", "locks taken and given back per second", folder / "performance/names.svg"),
        "growth.svg": charts.growth(figures, folder / "performance/growth.svg"),
    }
    templates = jinja2.Environment(
        loader=jinja2.FileSystemLoader(pathlib.Path(__file__).parent),
        trim_blocks=True,
        lstrip_blocks=True,
        keep_trailing_newline=True,
        undefined=jinja2.StrictUndefined,
    )
    templates.filters.update(number=number, ratio=ratio, duration=duration)
    page = templates.get_template("performance.md.j2").render(
        figures=figures, charts=names, stores=STORES, clients=CLIENTS, slower=slower(figures), exceptions=exceptions(figures), batches=BATCHES, is_trial=folder.name != "docs"
    )
    (folder / "performance.md").write_text(page, encoding="utf-8")
    print(f"{folder}/performance.md is made")


main()
