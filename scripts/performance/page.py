"""Generates the performance page from the figures of one benchmark run.

usage: page.py FIGURES PAGE
"""

import datetime
import json
import statistics
import string
import sys
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

# The turns of one client in one workload, as benches/stores/results.rs writes them.
Row = dict[str, Any]

MISSING = "–"
# A window with fewer rounds cannot show that a lock is unfair.
FEW_ROUNDS = 3


def values(row: Row | None, figure: str) -> list[float]:
    return [turn[figure] for turn in (row or {}).get("turns", []) if turn.get(figure) is not None]


def median(row: Row | None, figure: str, show: Callable[[float], str]) -> str:
    found = values(row, figure)
    return show(statistics.median(found)) if found else MISSING


def count(value: float) -> str:
    return f"{float(f'{value:.3g}'):,.0f}"


def tenths(value: float) -> str:
    return f"{value:.1f}" if value < 10 else count(value)


def hundredths(value: float) -> str:
    return f"{value:.2f}" if value < 10 else count(value)


def percent(value: float) -> str:
    return f"{value * 100:.0f}"


def rate(row: Row | None) -> str:
    speedup = f" ({median(row, 'speedup', hundredths)}×)" if values(row, "speedup") else ""
    return median(row, "rate", count) + speedup


def table(header: list[str], lines: Iterable[list[str]]) -> str:
    return "\n".join("| " + " | ".join(cells) + " |" for cells in [header, ["---"] * len(header), *lines])


def grouped(rows: Iterable[Row], *keys: str) -> dict[tuple[str, ...], list[Row]]:
    groups: dict[tuple[str, ...], list[Row]] = {}
    for row in rows:
        groups.setdefault(tuple(row[key] for key in keys), []).append(row)
    return groups


def by_client(rows: list[Row]) -> Iterable[tuple[list[str], list[Row]]]:
    """Each client's rows with the first two cells of its line; a store is named only on its first line."""
    for (store,), of_store in grouped(rows, "store_title").items():
        for index, ((client,), own) in enumerate(grouped(of_store, "client_title").items()):
            yield [store if index == 0 else "", "**leasehold**" if client == "leasehold" else client], own


def find(rows: list[Row], part: str) -> Row | None:
    return next((row for row in rows if row["part"] == part), None)


def fleet_table(rows: list[Row]) -> str:
    def share(row: Row) -> str:
        if not values(row, "least_share"):
            return MISSING
        return f"{median(row, 'least_share', percent)}–{median(row, 'greatest_share', percent)}"

    def size(row: Row) -> str:
        rounds = values(row, "rounds")
        return f"{row['processes']}{'†' if rounds and statistics.median(rounds) < FEW_ROUNDS else ''}"

    columns: dict[str, Callable[[Row], str]] = {
        "Processes": size,
        "Grants/s": rate,
        "Longest wait": lambda row: median(row, "longest", tenths),
        "Share, %": share,
        "Calls per grant": lambda row: median(row, "calls", tenths),
    }
    lines = (names + [" / ".join(map(cell, own)) for cell in columns.values()] for names, own in by_client(rows))
    text = table(["Store", "Client", *columns], lines)
    if "†" in text:
        text += f"\n\n† A turn had fewer than {FEW_ROUNDS} rounds, so waits are understated and shares are coarse."
    return text


def cycle_table(rows: list[Row]) -> str:
    lines = ([*names, rate(find(own, "serial")), rate(find(own, "names"))] for names, own in by_client(rows))
    return table(["Store", "Client", "1 task", "64 tasks on 64 names"], lines)


def cost_table(rows: list[Row]) -> str:
    def line(store: str, own: list[Row]) -> list[str]:
        ttls = values(find(own, "crash"), "ttls")
        takeover = f"{statistics.median(ttls):.2f} ({min(ttls):.2f} to {max(ttls):.2f})" if ttls else MISSING
        return [store, median(find(own, "held"), "bytes", count), takeover]

    lines = (line(store, own) for (store,), own in grouped(rows, "store_title").items())
    return table(["Store", "Bytes per held lock", "Takeover, in TTLs"], lines)


def warnings(run: dict[str, Any]) -> str:
    trial = "**This is a trial run. Its figures are meaningless.**\n\n" if run["trial"] else ""
    return trial + ("" if run["finished"] else "**This run was interrupted.**\n\n")


def failures(rows: list[Row]) -> str:
    lines = []
    for (store, error), own in grouped((row for row in rows if "error" in row), "store_title", "error").items():
        what = dict.fromkeys(f"{row['client_title']} ({row['part']})" for row in own if "part" in row)
        reason = error.replace("`", "'")
        lines.append(f"- {', '.join([store, *what])}: `{reason}`\n")
    return "\nNot measured:\n\n" + "".join(lines) if lines else ""


def render(run: dict[str, Any], rows: list[Row]) -> str:
    rows = [row for row in rows if row.get("client") != "baseline"]

    def of(*parts: str) -> list[Row]:
        return [row for row in rows if row.get("part") in parts]

    fleets = of("fleet")
    delayed = [row for row in fleets if row["round_trip_ms"] is not None]
    delays = [row["round_trip_ms"] for row in delayed]
    counters = {row["counter"]: row["store_title"] for row in reversed(fleets) if row["counter"]}
    peers = (row for row in rows if row.get("version") and not row["client"].startswith("bare-"))
    versions = {row["client_title"]: row["version"] for row in peers}
    template = string.Template(Path(__file__).with_name("page.md.in").read_text(encoding="utf-8"))
    return template.substitute(
        warnings=warnings(run),
        date=datetime.datetime.fromtimestamp(run["started"], datetime.timezone.utc).date(),
        machine=f"{run['cores']} cores ({run['cpu']})",
        files="in memory" if run["files_in_memory"] else "on a disk",
        loopback=fleet_table([row for row in fleets if row["round_trip_ms"] is None]),
        delayed=fleet_table(delayed),
        delay=f"{min(delays):.2f} to {max(delays):.2f} ms" if delays else MISSING,
        cycles=cycle_table(of("serial", "names")),
        costs=cost_table(of("held", "crash")),
        counters="; ".join(f"{store}: {counter}" for counter, store in reversed(counters.items())) or MISSING,
        versions=", ".join(f"{client} {version}" for client, version in versions.items()),
        failures=failures(rows),
    )


def main() -> None:
    figures, page = map(Path, sys.argv[1:])
    data = json.loads(figures.read_text(encoding="utf-8")) if figures.exists() else {}
    if "run" not in data:
        sys.exit(f"{figures} has no benchmark run; run scripts/compare.sh without --page")
    page.write_text(render(data["run"], data["rows"]), encoding="utf-8")
    print(f"wrote {page}")


if __name__ == "__main__":
    main()
