"""Generates the performance and benchmark pages and the chart, and prints a summary.

usage: page.py DIRECTORY

DIRECTORY has the layout of docs, with figures.json and idle.json in its subdirectory performance. The pages have
their sections on features if features.json is there too, and show features-baseline.json beside it.
"""

import datetime
import json
import statistics
import string
import sys
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

import chart
import features
import summary
from figures import (
    FEW_ROUNDS,
    MAX_WAIT,
    MISSING,
    SIZES,
    Row,
    count,
    find,
    grouped,
    hundredths,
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
PAGES = {"page.md.in": "reference/performance.md", "benchmarks.md.in": "internals/benchmarks.md"}
FEATURE_SECTIONS = {"features": "page-features.md.in", "feature_details": "benchmarks-features.md.in"}
FORMAT = 2
CYCLES = {"1 task": "serial", "64 tasks on 64 names": "names"}
# Ends the name of a store that the idle workload runs with `poll_interval=1s`.
SLOW_POLLS = "-1s"
NOT_MEASURED = "This run did not measure it."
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


def by_client(rows: list[Row]) -> Iterable[tuple[list[str], list[Row]]]:
    """Each client's rows with the first two cells of its line; a store is named only on its first line."""
    for store, of_store in grouped(rows, "store_title").items():
        for index, (client, own) in enumerate(grouped(of_store, "client_title").items()):
            yield [store if index == 0 else "", "**leasehold**" if client == "leasehold" else client], own


def best_fair_peer(rows: list[Row]) -> Row | None:
    """The fastest other client in a store's smallest fleet, of those that starved no process."""
    fair = []
    for row in select(rows, processes=SIZES[0]):
        if values(row, "speedup") and max(values(row, "longest")) <= MAX_WAIT:
            fair.append(row)
    return min(fair, key=lambda row: statistics.median(values(row, "speedup")), default=None)


def peer_cells(rows: list[Row]) -> list[str]:
    peer = best_fair_peer(rows)
    if peer is None:
        return [MISSING, MISSING]
    fleets = [find(rows, client=peer["client"], processes=size) for size in SIZES]
    return [peer["client_title"], joined([with_range(row, "speedup", hundredths) for row in fleets])]


def rate_table(rows: list[Row]) -> str:
    """leasehold's own rates, in fleets and without contention, and its ratio to the best fair peer."""
    lines = []
    for title, own in grouped(select(rows, client="leasehold"), "store_title").items():
        store = own[0]["store"]
        # The proxy is calibrated once for each store, before its first workload.
        round_trip = own[0].get("round_trip_ms")
        delay = tenths(round_trip) if round_trip else MISSING
        fleets = [median(find(own, processes=size), "rate", count) for size in SIZES]
        cycles = [median(find(own, part=part), "rate", count) for part in CYCLES.values()]
        lines.append([title, delay, *fleets, *peer_cells(select(rows, store=store)), *cycles])
    sizes = [f"{size} processes" for size in SIZES]
    return table(["Store", "Round trip, ms", *sizes, "Best fair peer", "Ratio, 16 / 64", *CYCLES], lines)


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


def fleet_table(rows: list[Row]) -> str:
    columns: dict[str, Callable[[Row], str]] = {
        "Grants per second": lambda row: with_range(row, "rate", count),
        "Ratio": lambda row: with_range(row, "speedup", hundredths),
        "Calls per grant": lambda row: median(row, "calls", tenths),
        "Server CPU per grant, ms": lambda row: with_range(row, "server_cpu_ms", tenths),
        "Longest wait": longest_wait,
    }

    def cell(show: Callable[[Row], str], own: list[Row]) -> str:
        return joined([show(row) for size in SIZES for row in select(own, processes=size)])

    lines = (names + [cell(show, own) for show in columns.values()] for names, own in by_client(rows))
    text = table(["Store", "Client", *columns], lines)
    if "†" in text:
        text += f"\n\n† No turn had {FEW_ROUNDS} rounds, so the wait may be understated."
    if lost := [row for row in rows if any(values(row, "lost"))]:
        where = "; ".join(f"{row['store_title']} with {row['processes']} processes" for row in lost)
        text += f"\n\n**Some second locks were lost, or their release failed:** {where}."
    return text


def cycle_table(rows: list[Row]) -> str:
    lines = []
    for names, own in by_client(rows):
        measured = [row for part in CYCLES.values() for row in select(own, part=part)]
        rates = joined([with_range(row, "rate", count) for row in measured])
        ratios = joined([with_range(row, "speedup", hundredths) for row in measured])
        lines.append([*names, rates, ratios])
    return table(["Store", "Client", "Cycles per second", "Ratio"], lines)


def command_table(rows: list[Row]) -> str:
    lines = (
        [
            row["store_title"],
            median(row, "round_trips", count),
            median(row, "connections", count),
            with_range(row, "ms", count),
        ]
        for row in rows
    )
    return table(["Store", "Round trips", "Connections opened", "Time, ms"], lines) if rows else NOT_MEASURED


def overload_table(rows: list[Row]) -> str:
    columns = {
        "4 callers, grants/s": ("patient_rate", count),
        "200 callers, calls/s": ("offered", count),
        "200 callers, grants/s": ("rate", count),
        "Rate kept": ("kept", hundredths),
        "Longest pause, ms": ("pause_ms", count),
        "Fewest turns": ("fewest_turns", count),
        "Most turns": ("most_turns", count),
    }
    lines = ([row["store_title"], *(with_range(row, *column) for column in columns.values())] for row in rows)
    return table(["Store", *columns], lines) if rows else NOT_MEASURED


def turns(rows: list[Row]) -> str:
    """How many turns these rows have, and how long they are."""
    text = span([len(row["turns"]) for row in rows if "turns" in row], count, "turns")
    seconds = [seconds for row in rows for seconds in values(row, "seconds")]
    return f"{text} of {span(seconds, tenths, 's')}" if seconds else text


def cost_table(rows: list[Row]) -> str:
    lines = (
        [store, median(find(own, part="held"), "bytes", count), with_range(find(own, part="crash"), "ttls", hundredths)]
        for store, own in grouped(rows, "store_title").items()
    )
    return table(["Store", "Bytes per held lock", "Takeover, in TTLs"], lines)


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


def date(run: dict[str, Any]) -> str:
    return str(datetime.datetime.fromtimestamp(run["started"], datetime.UTC).date())


def speed_fields(run: dict[str, Any], rows: list[Row]) -> dict[str, str]:
    fleets = select(rows, part="fleet")
    cycles = [row for row in rows if row.get("part") in CYCLES.values()]
    counters = {row["counter"]: row["store_title"] for row in reversed(fleets) if row["counter"]}
    return {
        "warnings": warnings(run),
        "commit": run.get("commit") or "unknown",
        "date": date(run),
        "machine": machine(run),
        "file_system": run["file_system"] or "an unknown file system",
        "host_variation": host_variation(run),
        "rates": rate_table(rows),
        "fleets": fleet_table(fleets),
        "fleet_turns": turns(fleets),
        "delay": span([row["round_trip_ms"] for row in rows if row.get("round_trip_ms")], hundredths, "ms"),
        "cycles": cycle_table(cycles),
        "cycle_turns": turns(cycles),
        "command": command_table(select(rows, part="command")),
        "overload": overload_table(select(rows, part="overload")),
        "costs": cost_table([row for row in rows if row.get("part") in ("held", "crash")]),
        "counters": "; ".join(f"{store}: {counter}" for counter, store in reversed(counters.items())) or MISSING,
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
        "idle_build": "debug" if run["debug"] else "release",
        "idle_machine": machine(run),
        "idle_load": span([load for row in rows for load in values(row, "load")], tenths, "").rstrip(),
    }


def fill(source: str, fields: dict[str, str]) -> str:
    return string.Template(Path(__file__).with_name(source).read_text(encoding="utf-8")).substitute(fields)


def feature_sections(directory: Path) -> tuple[dict[str, str], list[Row]]:
    """Each page's section on features, and the rows behind them. All are empty if the features were not measured."""
    if not figures_file(directory, "features.json").exists():
        return dict.fromkeys(FEATURE_SECTIONS, ""), []
    run, all_rows = read_run(directory, "features.json")
    notices = warnings(run)
    baseline = "No baseline was recorded."
    if figures_file(directory, "features-baseline.json").exists():
        baseline_run, baseline_rows = read_run(directory, "features-baseline.json")
        version = next((row["version"] for row in baseline_rows if row.get("version")), "unknown")
        when = "in the same run" if baseline_run["started"] == run["started"] else f"on {date(baseline_run)}"
        baseline = f"The baseline is version {version}, measured {when}."
        notices = notices or warnings(baseline_run)
        all_rows += [row for row in baseline_rows if find(all_rows, store=row["store"])]
    rows = select(all_rows, part="features")
    fields = {
        "warnings": notices,
        "commit": run.get("commit") or "unknown",
        "date": date(run),
        "machine": machine(run),
        "baseline": baseline,
        "overview": features.overview(rows),
        "free": features.free_table(rows),
        "shared": features.shared_table(rows),
        "failures": failures(all_rows),
    }
    return {name: fill(source, fields) for name, source in FEATURE_SECTIONS.items()}, rows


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
    sections, feature_rows = feature_sections(directory)
    fields = speed_fields(run, rows) | idle_fields(*read_run(directory, "idle.json")) | sections
    for source, page in PAGES.items():
        (directory / page).write_text(fill(source, fields), encoding="utf-8")
    (directory / "performance/fleets.svg").write_text(chart.render(select(rows, part="fleet")), encoding="utf-8")
    print(f"\n{summary.render(rows, baseline)}")
    if feature_rows:
        print("\nAims of the features:", *features.aims(feature_rows), sep="\n")
    print(f"\nwrote {' and '.join(PAGES.values())} in {directory}")


if __name__ == "__main__":
    main()
