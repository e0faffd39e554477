"""The terminal summary of a run: the project's performance aims, and the extreme ratios for the README."""

import statistics
from collections.abc import Iterator

from figures import (
    FEW_ROUNDS,
    MAX_WAIT,
    SIZES,
    Row,
    find,
    hundredths,
    is_noisy,
    select,
    values,
    with_range,
)

# What is measured, its store, client and number of processes (`None` without contention), figure, and bound.
Aim = tuple[str, str, str, int | None, str, float]

AT_MOST: list[Aim] = [
    ("MariaDB statements per grant, 16 processes", "mysql", "leasehold", 16, "calls", 25.0),
    ("MariaDB statements per grant, 64 processes", "mysql", "leasehold", 64, "calls", 25.0),
    ("Consul calls per grant, 16 processes", "consul", "leasehold", 16, "calls", 15.0),
    ("Consul calls per grant, 64 processes", "consul", "leasehold", 64, "calls", 15.0),
]
AT_LEAST: list[Aim] = [
    ("PostgreSQL against the bare client, 1 task", "postgres", "bare-postgres", None, "speedup", 1.0),
    ("PostgreSQL against pg_advisory_lock, 16 processes", "postgres", "pg-advisory-lock", 16, "speedup", 0.75),
    ("PostgreSQL against pg_advisory_lock, 64 processes", "postgres", "pg-advisory-lock", 64, "speedup", 0.6),
    ("etcd against the Lock RPC, 16 processes", "etcd", "lock-rpc", 16, "speedup", 0.9),
    ("MariaDB against GET_LOCK, 16 processes", "mysql", "get-lock", 16, "speedup", 0.7),
]
# Noise rarely costs this much in every turn.
MAX_SLOWDOWN = 0.05
QUEUED_STORES = [
    "postgres", "mysql", "mysql-advisory", "consul", "mongodb", "nats", "kubernetes", "s3", "redis", "etcd", "sqlite", "zk",
]


def aims(rows: list[Row]) -> Iterator[str]:
    for is_upper, bounds in [(True, AT_MOST), (False, AT_LEAST)]:
        for what, store, client, processes, figure, bound in bounds:
            row = find(rows, store=store, client=client, processes=processes, part="fleet" if processes else "serial")
            verdict = "no data"
            if found := values(row, figure):
                middle = statistics.median(found)
                verdict = "met" if (middle <= bound if is_upper else middle >= bound) else "MISSED"
            aim = f"at {'most' if is_upper else 'least'} {bound:g}"
            yield f"{verdict:8} {what}: {with_range(row, figure, hundredths)}; aim: {aim}"
    for store in QUEUED_STORES:
        for processes in SIZES:
            row = find(rows, store=store, client="leasehold", processes=processes)
            verdict, shown = "no data", ""
            if waits := values(row, "longest"):
                rounds = max(values(row, "rounds"))
                verdict = "MISSED" if max(waits) > MAX_WAIT else "met" if rounds >= FEW_ROUNDS else "unproven"
                shown = f": {max(waits):.1f} of {rounds:.1f} rounds; aim: at most {MAX_WAIT}"
            yield f"{verdict:8} {store}, longest wait, {processes} processes{shown}"


def extremes(rows: list[Row]) -> Iterator[str]:
    for part, workload in [("fleet", "fleet"), ("serial", "1 task"), ("names", "64 tasks")]:
        compared = [row for row in select(rows, part=part) if values(row, "speedup") and not is_noisy(row)]
        compared.sort(key=lambda row: statistics.median(values(row, "speedup")))
        for label, row in zip(["worst", "best"], compared[:1] + compared[-1:], strict=False):
            size = f", {row['processes']} processes" if part == "fleet" else ""
            ratio = with_range(row, "speedup", hundredths)
            yield f"{label:8} {workload}: {ratio} on {row['store_title']} against {row['client_title']}{size}"


def uncertain(rows: list[Row]) -> Iterator[str]:
    for row in rows:
        if is_noisy(row):
            size = f" of {row['processes']}" if "processes" in row else ""
            ratio = with_range(row, "speedup", hundredths)
            yield f"{row['store_title']} against {row['client_title']}, {row['part']}{size}: {ratio}"


def slower(baseline: list[Row]) -> Iterator[str]:
    for row in baseline:
        ratios = values(row, "speedup")
        if ratios and max(ratios) < 1 - MAX_SLOWDOWN:
            size = f" of {row['processes']}" if "processes" in row else ""
            yield f"{row['store_title']}, {row['part']}{size}: {with_range(row, 'speedup', hundredths)}"


def render(rows: list[Row], baseline: list[Row]) -> str:
    wide = ["Ratios that are too noisy to publish:", *(list(uncertain(rows)) or ["none"])]
    lines = ["Aims:", *aims(rows), "", *wide, "", "leasehold's ratios, for the README:", *extremes(rows)]
    if baseline:
        lines += ["", f"More than {MAX_SLOWDOWN:.0%} slower than the baseline in every turn:"]
        lines += list(slower(baseline)) or ["none"]
    return "\n".join(lines)
