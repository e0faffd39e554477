"""Generates the performance page and its chart, and prints a summary.

usage: page.py DIRECTORY

DIRECTORY has the layout of docs, with figures.json, features.json and idle.json in its subdirectory performance.
"""

import json
import string
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import chart
import features
import summary
from figures import (
    FEW_ROUNDS,
    MISSING,
    SIZES,
    Row,
    count,
    find,
    grouped,
    hundredths,
    is_noisy,
    joined,
    longest_wait,
    median,
    select,
    table,
    tenths,
    values,
    with_range,
)

PUBLISHED = Path(__file__).resolve().parents[2] / "docs"
TEMPLATE = Path(__file__).with_name("page.md.in")
PAGE = "reference/performance.md"
FORMAT = 2
CYCLES = {"1 task": "serial", "64 tasks on 64 names": "names"}
# Ends the name of a store that the idle workload runs with `poll_interval=1s`.
SLOW_POLLS = "-1s"
# The library whose version a client reports, if that is not the client's title. `None` if it reports no library's.
LIBRARIES = {
    "bare-consul": None,
    "bare-etcd": "etcd-client",
    "bare-kubernetes": "kube-client",
    "bare-mysql": "sqlx",
    "bare-mongodb": "mongodb",
    "bare-nats": "async-nats",
    "bare-postgres": "sqlx",
    "bare-redis": "redis-rs",
    "bare-s3": "object_store",
    "bare-sqlite": None,
    "bare-zk": "zookeeper-client",
    "etcd-concurrency": "etcd's Go client",
    "get-lock": "sqlx",
    "lock-rpc": "etcd-client",
    "pg-advisory-lock": "sqlx",
    "redisson": "Redisson",
    "redisson-fair": "Redisson",
    "zookeeper-client": "zookeeper-client",
}


def workloads(own: list[Row]) -> tuple[list[Row | None], list[Row | None]]:
    """A client's rows for each size of a fleet, and for each workload without contention."""
    return [find(own, processes=size) for size in SIZES], [find(own, part=part) for part in CYCLES.values()]


def longest_waits(fleets: list[Row | None]) -> str:
    return joined([longest_wait(row) for row in fleets])


def rate_table(rows: list[Row]) -> str:
    """leasehold's own rates."""
    lines = []
    for title, own in grouped(select(rows, client="leasehold"), "store_title").items():
        fleets, cycles = workloads(own)
        fleet_rates = [median(row, "rate", count) for row in fleets]
        lines.append([title, *fleet_rates, longest_waits(fleets), *(median(row, "rate", count) for row in cycles)])
    return table(["Store", *(f"{size} processes" for size in SIZES), "Longest wait", *CYCLES], lines)


def ratio(row: Row | None) -> str:
    return "noisy" if is_noisy(row) else with_range(row, "speedup", hundredths)


def peer_table(rows: list[Row]) -> str:
    """leasehold's ratio to each other client."""
    lines = []
    for store, of_store in grouped(rows, "store_title").items():
        for client, own in grouped(of_store, "client_title").items():
            if client == "leasehold":
                continue
            fleets, cycles = workloads(own)
            fleet_ratios = [ratio(row) for row in fleets]
            cycle_ratios = [ratio(row) for row in cycles]
            lines.append([store, client, *fleet_ratios, longest_waits(fleets), *cycle_ratios])
    return table(["Store", "Other lock", *(f"{size} processes" for size in SIZES), "Its longest wait", *CYCLES], lines)


def fleet_notes(fleets: list[Row]) -> str:
    text = ""
    if any("†" in longest_wait(row) for row in fleets):
        text += f"\n† No turn had {FEW_ROUNDS} rounds, so the wait may be understated.\n"
    if lost := [row for row in fleets if any(values(row, "lost"))]:
        where = "; ".join(f"{row['store_title']} with {row['processes']} processes" for row in lost)
        text += f"\n**Some second locks were lost, or their release failed:** {where}.\n"
    return text


def host_variation(run: dict[str, Any]) -> str:
    """A paragraph with the host's highest speed during the run, divided by its lowest. Empty if that rounds to 1."""
    speeds = [speed for readings in run.get("host", {}).values() for speed in readings["speeds"]]
    factor = tenths(max(speeds) / min(speeds)) if speeds else MISSING
    if factor == tenths(1):
        return ""
    return f"\nThe host's speed varied by a factor of {factor} during the run. The further that is above 1, the rougher the rates are.\n"


def idle_table(rows: list[Row]) -> str:
    def calls(row: Row | None, figure: str) -> str:
        # A difference of two rates can be slightly negative.
        return median(row, figure, lambda rate: tenths(max(0.0, rate)))

    lines = []
    for row in rows:
        if row["store"].endswith(SLOW_POLLS):
            continue
        slow = find(rows, store=row["store"] + SLOW_POLLS)
        cells = [row["store_title"], calls(row, "handle"), calls(row, "holder"), calls(row, "observer")]
        for figure in ["only_standby", "each_standby"]:
            cells.append(calls(row, figure) + (f" ({calls(slow, figure)})" if slow else ""))
        lines.append(cells)
    return table(["Store", "Open handle", "Holder", "Observer", "One standby", "Each of 20 standbys"], lines)


def turns(rows: list[Row]) -> str:
    """How many turns these rows have, and how long they are."""
    text = span([len(row["turns"]) for row in rows if "turns" in row], count, "turns")
    seconds = [seconds for row in rows for seconds in values(row, "seconds")]
    return f"{text} of {span(seconds, tenths, 's')}" if seconds else text


def warnings(run: dict[str, Any]) -> str:
    found = {
        "This is a trial run. Its figures are meaningless.": run["trial"] or run.get("debug"),
        "This run was interrupted.": not run["finished"],
        "The servers' data was in memory, so syncs cost nothing.": run["file_system"] in ("tmpfs", "ramfs"),
    }
    return "".join(f"**{warning}**\n\n" for warning, applies in found.items() if applies)


def failures(rows: list[Row]) -> str:
    def workload(row: Row) -> str:
        if "feature" in row:
            return f"{row['client_title']} ({row['feature']}, {row['shape']})"
        return f"{row['client_title']} ({row['part']}{' of ' + str(row['processes']) if 'processes' in row else ''})"

    lines = []
    for store, of_store in grouped((row for row in rows if "error" in row), "store_title").items():
        for error, own in grouped(of_store, "error").items():
            reason = error.replace("`", "'")
            lines.append(f"- {', '.join([store, *(workload(row) for row in own if 'part' in row)])}: `{reason}`\n")
    return "\nNot measured:\n\n" + "".join(lines) if lines else ""


def span(found: list[float], show: Callable[[float], str], unit: str) -> str:
    if not found:
        return MISSING
    least, most = show(min(found)), show(max(found))
    return f"{least} {unit}" if least == most else f"{least} to {most} {unit}"


def server_versions(rows: list[Row]) -> str:
    servers = {row["server"] for row in rows if row.get("server")}
    return ", ".join(sorted(servers, key=str.lower)) or "This run did not record them"


def library_versions(rows: list[Row]) -> str:
    libraries = set()
    for row in rows:
        if row.get("version") and (name := LIBRARIES.get(row["client"], row["client_title"])):
            libraries.add(f"{name} {row['version'].removeprefix('v')}")
    return ", ".join(sorted(libraries, key=str.lower))


def machine(run: dict[str, Any]) -> str:
    return f"{run['cores']} cores ({run['cpu']})"


def speed_fields(run: dict[str, Any], rows: list[Row]) -> dict[str, str]:
    fleets = select(rows, part="fleet")
    cycles = [row for row in rows if row.get("part") in CYCLES.values()]
    return {
        "warnings": warnings(run),
        "commit": run.get("commit") or "unknown",
        "machine": machine(run),
        "file_system": run["file_system"] or "an unknown file system",
        "host_variation": host_variation(run),
        "rates": rate_table(rows),
        "peers": peer_table(rows),
        "fleet_notes": fleet_notes(fleets),
        "fleet_turns": turns(fleets),
        "cycle_turns": turns(cycles),
        "delay": span([row["round_trip_ms"] for row in rows if row.get("round_trip_ms")], hundredths, "ms"),
        "servers": server_versions(rows),
        "libraries": library_versions(rows),
        "failures": failures(rows),
    }


def idle_fields(run: dict[str, Any], rows: list[Row]) -> dict[str, str]:
    is_valid = run["finished"] and not run["trial"]
    return {
        "idle_warnings": "" if is_valid else "**These counts are from a trial, or an interrupted run.**\n\n",
        "idle": (idle_table(rows) + "\n" + failures(rows)).rstrip(),
        "idle_commit": run["commit"] or "unknown",
    }


def feature_summary(directory: Path) -> str:
    """The table of the features, if the directory has their figures."""
    if not (directory / "performance/features.json").exists():
        return ""
    run, rows = read_run(directory, "features.json")
    return f"{warnings(run)}{features.overview(select(rows, part='features'))}\n{failures(rows)}"


def figures_file(directory: Path, name: str) -> Path:
    """A partial run measures one subject, and takes the others from the published figures."""
    figures = directory / "performance" / name
    return figures if figures.exists() else PUBLISHED / "performance" / name


def read_run(directory: Path, name: str) -> tuple[dict[str, Any], list[Row]]:
    figures = figures_file(directory, name)
    data = json.loads(figures.read_text(encoding="utf-8")) if figures.exists() else {}
    if data.get("run", {}).get("format") != FORMAT:
        sys.exit(f"{figures} has no run of this benchmark; run scripts/compare.sh without --page")
    return data["run"], data["rows"]


def main() -> None:
    (directory,) = map(Path, sys.argv[1:])
    run, all_rows = read_run(directory, "figures.json")
    baseline = select(all_rows, client="baseline")
    rows = [row for row in all_rows if row not in baseline]
    fields = speed_fields(run, rows)
    fields |= idle_fields(*read_run(directory, "idle.json"))
    page = string.Template(TEMPLATE.read_text(encoding="utf-8")).substitute(fields)
    (directory / PAGE).write_text(page, encoding="utf-8")
    (directory / "performance/fleets.svg").write_text(chart.render(select(rows, part="fleet")), encoding="utf-8")
    print(f"\n{feature_summary(directory)}")
    print(f"\n{summary.render(rows, baseline)}")
    print(f"\nwrote {directory / PAGE}")


if __name__ == "__main__":
    main()
