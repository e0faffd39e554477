"""Reads and formats the figures that benches/stores/results.rs writes."""

import statistics
from collections.abc import Callable, Iterable
from typing import Any

# The turns of one client in one workload.
Row = dict[str, Any]
Format = Callable[[float], str]

MISSING = "–"
SIZES = [16, 64]
# A window with fewer rounds cannot show that a lock is unfair.
FEW_ROUNDS = 3
# A lock counts as fair if no wait is longer than this many rounds.
MAX_WAIT = 3


def values(row: Row | None, figure: str) -> list[float]:
    return [turn[figure] for turn in (row or {}).get("turns", []) if turn.get(figure) is not None]


def select(rows: Iterable[Row], **fields: object) -> list[Row]:
    return [row for row in rows if all(row.get(name) == value for name, value in fields.items())]


def find(rows: Iterable[Row], **fields: object) -> Row | None:
    return next(iter(select(rows, **fields)), None)


def grouped(rows: Iterable[Row], key: str) -> dict[str, list[Row]]:
    groups: dict[str, list[Row]] = {}
    for row in rows:
        groups.setdefault(row[key], []).append(row)
    return groups


def table(header: list[str], lines: Iterable[list[str]]) -> str:
    return "\n".join("| " + " | ".join(cells) + " |" for cells in [header, ["---"] * len(header), *lines])


def joined(figures: list[str]) -> str:
    return MISSING if set(figures) <= {MISSING} else " / ".join(figures)


def count(value: float) -> str:
    return f"{float(f'{value:.3g}'):,.0f}"


def tenths(value: float) -> str:
    return f"{value:.1f}" if value < 10 else count(value)


def hundredths(value: float) -> str:
    return f"{value:.2f}" if value < 10 else count(value)


def median(row: Row | None, figure: str, show: Format) -> str:
    found = values(row, figure)
    return show(statistics.median(found)) if found else MISSING


def with_range(row: Row | None, figure: str, show: Format) -> str:
    """The median, and the range of the turns if there are several."""
    found = values(row, figure)
    return median(row, figure, show) + (f" ({show(min(found))}–{show(max(found))})" if len(found) > 1 else "")


def is_noisy(row: Row | None) -> bool:
    """Whether the benchmark found that its ratios disagree too much to be published."""
    return row is not None and "noisy" in row


def longest_wait(row: Row | None) -> str:
    """The longest wait of all turns, marked if none had enough rounds."""
    waits = values(row, "longest")
    return tenths(max(waits)) + ("†" if max(values(row, "rounds")) < FEW_ROUNDS else "") if waits else MISSING
