#!/usr/bin/env python3
"""Tortures every store on the newest server that the tests install, and prints the table of docs/guides/torture.md.

Porcupine checks each history too. Every run keeps its history, report and server logs.
"""

import argparse
import html
import os
import re
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
TARGET = (ROOT / os.environ.get("CARGO_TARGET_DIR", "target")).resolve()
RUNS_AT_A_TIME = 4
COLUMNS = [
    "Kind",
    "Server",
    "Faults",
    "Leases",
    "Overlaps",
    "Updates lost without a fence",
    "Writes rejected by the fence",
    "Porcupine",
]


@dataclass(frozen=True)
class Store:
    # The value of --serve.
    kind: str
    product: str
    # A pattern for the start of the version that the server must report. The command ignores a LEASEHOLD_SERVER that
    # belongs to another kind, and falls back to PATH for some servers.
    version: str
    # The value of LEASEHOLD_SERVER, if the kind's default server is another.
    release: str = ""
    # The value of --ttl.
    ttl: str = "2s"


STORES = {
    "azure": Store("azure", "Azurite", r"3\.35\."),
    "consul": Store("consul:3", "Consul", r"\d"),
    "etcd": Store("etcd:3", "etcd", r"3\.7\.", "etcd-3.7"),
    "kubernetes": Store("kubernetes", "Kubernetes", r"v1\.34\."),
    "mongodb": Store("mongodb", "MongoDB", r"8\."),
    "mongodb-set": Store("mongodb:3", "MongoDB", r"8\."),
    "mariadb": Store("mysql", "MariaDB", r"[\d.]+-MariaDB"),
    "mysql": Store("mysql", "MySQL", r"9\.", "mysql-9"),
    "nats": Store("nats:3", "NATS", r"2\.15\."),
    "postgres": Store("postgres", "PostgreSQL", r"18\.", "postgres-18"),
    # With a shorter TTL, a release never passes the lock to a waiter.
    "redis": Store("redis", "Redis", r"8\.", "redis-8", ttl="4s"),
    "redlock": Store("redlock", "Redis", r"8\.", "redis-8"),
    "s3": Store("s3", "MinIO", r"2025-"),
    "sqlite": Store("sqlite", "none", ""),
    "zk": Store("zk:3", "ZooKeeper", r"3\.9\.", "zk-3.9"),
}


@dataclass(frozen=True)
class Report:
    """The table in a run's HTML report."""

    rows: dict[str, str]

    @staticmethod
    def read(file: Path) -> Report | None:
        """Returns None if the run ended without one."""
        page = file.read_text() if file.exists() else ""
        rows = re.findall(r"<tr><th>([^<]*)</th><td>([^<]*)</td></tr>", page)
        return Report({label: html.unescape(value) for label, value in rows}) if rows else None

    def count(self, label: str) -> int:
        return int(self.rows[label].split()[0])

    def faults(self) -> int:
        return sum(self.count(label) for label in self.rows if label.startswith("Faults: "))

    def version(self, store: Store) -> str:
        return self.rows.get("Server version", "").removeprefix(f"{store.product} ")


@dataclass(frozen=True)
class Run:
    store: Store
    directory: Path
    exit_code: int
    report: Report | None


def install_and_build() -> Path:
    """Returns the command."""
    install = ["scripts/install-test-tools.sh", "--full"]
    build = ["cargo", "build", "--release", "--locked", "--package=lock-cli", "--features=all-stores,torture"]
    for step in [install, build]:
        if subprocess.run(step, cwd=ROOT, stdout=sys.stderr, check=False).returncode != 0:
            sys.exit(f"`{' '.join(step)}` failed")
    return TARGET / "release/leasehold"


def torture(command: Path, store: Store, duration: str, directory: Path) -> Run:
    directory.mkdir()
    options = [f"--serve={store.kind}", f"--for={duration}", f"--ttl={store.ttl}", "--seed=1"]
    options += ["--history=history.jsonl", "--server-logs=."]
    variables = {**os.environ, "LEASEHOLD_SERVER": store.release}
    with (directory / "output.txt").open("w") as output:
        ended = subprocess.run(
            [command, "torture", *options], cwd=directory, env=variables, stdout=output, stderr=output, check=False
        )
    print(f"{directory.name} ended with exit code {ended.returncode}", file=sys.stderr)
    return Run(store, directory, ended.returncode, Report.read(directory / "torture.html"))


def check_history(run: Run) -> str:
    """Returns Porcupine's verdict, and keeps it beside the history."""
    command = [ROOT / "scripts/check-history.sh", run.directory / "history.jsonl"]
    checked = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False)
    verdict = checked.stdout.strip() or f"undecided: the checker ended with exit code {checked.returncode}"
    (run.directory / "porcupine.txt").write_text(f"{verdict}\n")
    return verdict


def problems_of(run: Run, verdict: str) -> list[str]:
    if run.report is None:
        last_line = (run.directory / "output.txt").read_text().strip().rpartition("\n")[2]
        return [f"no report, and exit code {run.exit_code}: {last_line}"]
    problems = []
    if run.exit_code != 0:
        problems.append("the run found a violation or was inconclusive, as output.txt explains")
    # The count shows that the file is complete. A full disk truncates it without ending the run.
    leases = run.report.count("Leases")
    if verdict != f"accepted: {leases} leases":
        problems.append(f"Porcupine did not accept all {leases} leases ({verdict})")
    version = run.report.version(run.store)
    if not re.match(run.store.version, version):
        problems.append(f'the server reported version "{version}", which does not match {run.store.version}')
    return problems


def cells_of(run: Run, verdict: str) -> list[str]:
    kind = f"`{run.store.kind}`"
    report = run.report
    if report is None:
        return [kind, run.store.product] + ["no result"] * (len(COLUMNS) - 2)
    return [
        kind,
        f"{run.store.product} {report.version(run.store)}".strip(),
        f"{report.faults():,}",
        f"{report.count('Leases'):,}",
        f"{report.count('Overlapping leases'):,}",
        f"{report.count('Updates lost without a fence'):,} of {report.count('Read-modify-write updates'):,}",
        f"{report.count('Writes rejected by the fence'):,}",
        verdict.partition(":")[0],
    ]


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("stores", nargs="*", metavar="STORE", help=f"default: all of {', '.join(STORES)}")
    parser.add_argument("--for", dest="duration", default="10min", metavar="TIME", help="the length of each run")
    parser.add_argument("--command", type=Path, metavar="FILE", help="use this build, and the installed servers")
    arguments = parser.parse_args()
    for name in arguments.stores:
        if name not in STORES:
            parser.error(f'unknown store "{name}"; give one of {", ".join(STORES)}')
    if arguments.command and not (arguments.command.is_file() and os.access(arguments.command, os.X_OK)):
        parser.error(f'"{arguments.command}" is not a program; give the path of a `leasehold` command')
    return arguments


def main() -> int:
    arguments = parse_arguments()
    names = [name for name in STORES if name in arguments.stores or not arguments.stores]
    command = arguments.command.resolve() if arguments.command else install_and_build()
    release = subprocess.check_output([command, "--version"], text=True).splitlines()[0]

    # Each call has a new directory, so that it cannot replace the evidence of an earlier one.
    (TARGET / "torture").mkdir(parents=True, exist_ok=True)
    evidence = Path(tempfile.mkdtemp(prefix=time.strftime("%Y-%m-%d-%H%M-"), dir=TARGET / "torture"))
    print(f"histories, reports and server logs are kept in {evidence}", file=sys.stderr)
    with ThreadPoolExecutor(RUNS_AT_A_TIME) as pool:
        runs = list(pool.map(lambda name: torture(command, STORES[name], arguments.duration, evidence / name), names))

    # Porcupine runs afterwards, because it would take CPU time from the workers.
    table = [f"| {' | '.join(COLUMNS)} |", "|---" * len(COLUMNS) + "|"]
    failures: list[str] = []
    for run in runs:
        verdict = check_history(run)
        table.append(f"| {' | '.join(cells_of(run, verdict))} |")
        failures.extend(f"FAILED {run.directory}: {problem}" for problem in problems_of(run, verdict))

    reports = [run.report for run in runs if run.report]
    leases = sum(report.count("Leases") for report in reports)
    faults = sum(report.faults() for report in reports)
    totals = f"{release}: {len(reports)} runs of {arguments.duration}, {leases:,} leases, {faults:,} faults"
    results = "\n".join([*table, "", totals, *failures])
    print(results)
    (evidence / "results.md").write_text(f"{results}\n")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
