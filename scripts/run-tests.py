#!/usr/bin/env python3
"""Builds the test programs and runs several at a time. `./test.sh` calls this after installing the servers.

cargo-nextest would start a process for each test, and so a server for each test; here the tests of one program
share their servers.
"""

import argparse
import contextlib
import functools
import json
import os
import re
import resource
import shutil
import signal
import subprocess
import sys
import time
import uuid
from collections.abc import Iterator
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from comparison.program import LAST_RELEASE, RELEASES
from schedule import PACKAGING_PART, PARTS, STORES, Schedule, schedule_of, start_rank

ROOT = Path(__file__).resolve().parent.parent
LOGS = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve() / "test-logs"

# The first tier runs a part of the same tests from a smaller build: its stores without TLS, and few programs.
FIRST_TIER_COMMAND_MODULES = {"election", "fence", "loss", "once", "operators", "run", "signals"}
LEFT_OUT_OF_FIRST_TIER = """\
Left out: MySQL, MongoDB, Consul, NATS, Kubernetes and S3; TLS; each store's regression and fault tests; most
simulator seeds and command tests; compatibility; the examples and the manual. To run these: ./test.sh --all-stores
Load tests, clusters, Azure and other server releases: ./test.sh --full"""

# Packages whose tests name the store that they use.
CROSS_STORE = {"leasehold", "lock-cli", "lock-sql", "stores"}
# Each of these cases starts a slow server twice. Without --full, only one other crash case runs on Kubernetes and S3.
SLOW_CLOUD_CASES = ["survive_a_crash", "survives_a_crash", "writers_rise_across_a_crash"]
# Without --full, Redlock runs these groups of the suite. A quorum in simulated time and a single Redis run all of it.
REDLOCK_GROUPS = ("exclusion", "guarantees", "release", "renewal", "tokens", "unknown")

# Every run but the first tier selects this, because other features would compile the dependencies again.
WORKSPACE = ["--workspace", "--all-features"]
CORE_FEATURES = "--features=lock-core/blocking,lock-core/metrics,lock-core/test-util"
# The optimised programs have one selection, so that they share their libraries.
OPTIMISED = ["--profile=simulator", "--package=lock-core", "--package=lock-simulator", CORE_FEATURES]
# Huge pages make rustc faster. The tests do not get this variable, because Redis has the same allocator.
COMPILER_VARIABLES = {"MALLOC_CONF": "thp:always,metadata_thp:always"}

CPUS = len(os.sched_getaffinity(0))
PROGRESS_SECONDS = 30
TIMEOUT_SECONDS = 3600
# The time that a program's servers have to stop after it.
LEFTOVER_SECONDS = 30
# Every process of a program inherits this variable, which is how one that outlives it is found.
MARKER = "LEASEHOLD_TEST_RUN"


@dataclass
class Job:
    """A command to run, and its outcome."""

    name: str
    command: list[str]
    directory: Path = ROOT
    # The tests of one module, if the job is only a part of its program.
    tests: list[str] | None = None
    # Runs only the tests that have this word in their name.
    word: str = ""
    # Skips the tests that have one of these words in their name.
    skipped: list[str] = field(default_factory=list)
    # The server release to use instead of Debian's.
    release: str = ""
    # The option with which cargo builds its program, if that is not built yet.
    target: str = ""
    marker: str = field(init=False, default_factory=lambda: uuid.uuid4().hex)
    seconds: float = 0
    # Includes its servers and other child processes, if it has waited for them.
    cpu_seconds: float = 0
    ok: bool = False
    passed: int = 0
    failed: int = 0
    ignored: int = 0
    # The attempts that missed a precondition and were repeated, each with its test and reason.
    inconclusive: list[str] = field(default_factory=list)
    # The processes that outlived it.
    leftovers: list[str] = field(default_factory=list)

    @property
    def package(self) -> str:
        return self.name.split("/")[0]

    @property
    def store(self) -> str:
        """The store that its package implements, if it is a store's."""
        if self.package == "lock-object-store":
            return "azure" if "azure" in self.name else "s3"
        return self.package.removeprefix("lock-")

    @property
    def title(self) -> str:
        return " ".join(filter(None, [self.name, self.word, self.release]))

    @property
    def schedule(self) -> Schedule:
        return schedule_of(self.name)

    @property
    def is_full(self) -> bool:
        return "--include-ignored" in self.command

    @property
    def threads(self) -> int:
        return self.schedule.full_threads if self.is_full else self.schedule.threads

    @property
    def runs_alone(self) -> bool:
        return self.schedule.alone or (self.is_full and self.schedule.part == "load")

    @property
    def log(self) -> Path:
        return LOGS / re.sub("[/ ]", "-", self.title)

    def selection(self) -> list[str] | None:
        """The arguments that select its tests, or None if it is known to have none."""
        if self.tests is None:
            return [*self.word.split(), *(f"--skip={word}" for word in self.skipped)]
        names = [name for name in self.tests if self.word in name and not any(word in name for word in self.skipped)]
        return ["--exact", *names] if names else None

    def execute(self, *arguments: str) -> tuple[bool, str]:
        """Runs the command with more arguments. Returns whether it succeeded, and the whole log."""
        limit = ["timeout", "--foreground", "--verbose", "--kill-after=5", str(TIMEOUT_SECONDS)]
        release = {"LEASEHOLD_SERVER": self.release} if self.release else {}
        threads = {"RUST_TEST_THREADS": str(self.threads)}
        with self.log.open("a") as log:
            process = subprocess.Popen(
                [*limit, *self.command, *arguments],
                cwd=self.directory,
                env={**threads, **os.environ, **release, MARKER: self.marker},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
        self.cpu_seconds += usage.ru_utime + usage.ru_stime
        return process.returncode == 0, self.log.read_text(errors="replace")

    def run(self) -> None:
        started = time.monotonic()
        self.log.unlink(missing_ok=True)
        self.ok, output = self.execute(*self.selection() or [])
        privileged = re.findall(r"^test (\S+) \.\.\. ignored, needs root$", output, re.MULTILINE)
        # Cargo does not take these options, and the same tests also run in the jobs of their own programs.
        is_test_program = self.command[0] != "cargo"
        if privileged and is_test_program and os.geteuid() == 0:
            ok, output = self.execute("--ignored", "--exact", *privileged)
            self.ok &= ok
            self.ignored -= len(privileged)
        self.inconclusive = re.findall(r"INCONCLUSIVE (.*)", output)
        results = re.findall(r"^test result: \S+ (\d+) passed; (\d+) failed; (\d+) ignored", output, re.MULTILINE)
        # A script counts as one test.
        for passed, failed, ignored in results or [(self.ok, not self.ok, 0)]:
            self.passed += int(passed)
            self.failed += int(failed)
            self.ignored += int(ignored)
        self.failed = max(self.failed, not self.ok)
        self.seconds = time.monotonic() - started

    def summary(self) -> str:
        verdict = "ok" if self.ok else "FAILED"
        return f"{verdict:6} {self.title:34} {self.passed:5} passed {self.seconds:5.0f} s {self.cpu_seconds:5.0f} s of CPU"

    def failures(self) -> str:
        """What the failed tests printed, or else the end of the output."""
        output = self.log.read_text(errors="replace")
        _, found, failures = output.partition("\nfailures:\n")
        return failures if found else "\n".join(output.splitlines()[-60:])


@functools.cache
def packages() -> dict[str, dict[str, Any]]:
    """Cargo's description of each package of the workspace, by name."""
    metadata = subprocess.check_output(["cargo", "metadata", "--no-deps", "--format-version=1"], cwd=ROOT)
    return {package["name"]: package for package in json.loads(metadata)["packages"]}


def directory_of(package: str) -> Path:
    return Path(packages()[package]["manifest_path"]).parent


def name_of(directory: Path, target: dict[str, Any]) -> str:
    """The name of a target's test program."""
    package = "leasehold" if directory == ROOT else directory.name
    return f"{package}/{target['name'] if target['kind'] == ['test'] else 'unit'}"


def build(*selection: str) -> dict[str, Job]:
    """Builds the tests, with cargo's progress on the terminal, and returns their jobs by name."""
    command = ["cargo", "test", "--locked", "--no-run", "--message-format=json-render-diagnostics", *selection]
    variables = {**COMPILER_VARIABLES, **os.environ}
    built = subprocess.run(command, cwd=ROOT, env=variables, stdout=subprocess.PIPE, text=True, check=False)
    if built.returncode != 0:
        sys.exit("test.sh: the tests do not compile")
    jobs: list[Job] = []
    for message in map(json.loads, built.stdout.splitlines()):
        if not message.get("executable") or not message["profile"]["test"]:
            continue
        directory = Path(message["manifest_path"]).parent
        program = Job(name_of(directory, message["target"]), [message["executable"]], directory)
        jobs.extend(modules_of(program) if program.name.endswith("/integration") else [program])
    return {job.name: job for job in jobs}


def tests_of(program: Job) -> list[str]:
    listing = subprocess.check_output([*program.command, "--list", "--format=terse"], text=True)
    return re.findall(r"^(\S+): test$", listing, re.MULTILINE)


def modules_of(program: Job) -> Iterator[Job]:
    """A job for each top-level module, so that the modules of a program are scheduled and measured separately."""
    modules: dict[str, list[str]] = {}
    for test in tests_of(program):
        modules.setdefault(test.split("::")[0], []).append(test)
    for module, tests in modules.items():
        yield Job(f"{program.package}/{module}", list(program.command), program.directory, tests)


def on_releases(program: Job) -> Iterator[Job]:
    """The program's runs on the other releases of its store's server."""
    if program.store not in STORES:
        return
    for release in STORES[program.store].other_servers:
        if program.schedule.on_other_servers:
            yield replace(program, command=program.command[:1], release=release)
        elif program.schedule.tests_on_other_servers:
            yield replace(program, tests=list(program.schedule.tests_on_other_servers), release=release)


def checks(full: bool) -> Iterator[Job]:
    """The jobs of a tier that are not test programs."""
    yield Job("links", ["scripts/check-links.py"])
    yield Job("doctests", ["cargo", "test", "--locked", *WORKSPACE, "--doc"])
    if full:
        yield Job("cargo-test", ["cargo", "test", "--locked"])
        yield Job("cost", ["cargo", "run", "--release", "--locked", "--package=cycle-cost"])
        yield Job("history-model", ["go", "test", "-count=1", "."], ROOT / "scripts/porcupine")
        yield Job("seeds", ["cargo", "test", "--locked", *OPTIMISED, "--test=simulator", "--", "--ignored"])
        yield Job("features", ["scripts/check-each-feature.sh"])
        yield Job("semver", ["scripts/check-semver.sh"])
        yield Job("install", ["scripts/check-install.sh"])
        yield Job("tokio", ["scripts/check-tokio.sh"])
        yield from (Job(system, ["scripts/check-cross.sh", system]) for system in ["macos", "windows"])
        yield Job("wine", ["scripts/check-wine.sh"])


def jobs_of_store(programs: dict[str, Job], store: str) -> Iterator[Job]:
    """The programs of the store's crate, and the tests of other crates that name the store."""
    for job in programs.values():
        if job.store == store:
            yield job
        elif job.package in CROSS_STORE:
            for word in [store, "redlock"] if store == "redis" else [store]:
                yield replace(job, word=word)


def skip_slow_redlock_groups(conformance: Job) -> None:
    groups = {test.split("::")[1] for test in tests_of(conformance) if test.count("::") == 2}
    conformance.skipped.extend(f"redlock::{group}::" for group in sorted(groups.difference(REDLOCK_GROUPS)))


def plan_first_tier() -> list[Job]:
    """The jobs of plain `./test.sh`."""
    stores = [name for name, store in STORES.items() if store.tier == "first"]
    features = ",".join(["lock-cli/sqlite", *(f"leasehold/{store}-base" for store in stores)])
    core = ["--package=lock-core", "--package=lock-cli", "--no-default-features", CORE_FEATURES, f"--features={features}"]
    others = [f"--package=lock-{name}" for name in [*stores, "simulator"]]
    programs = build(*core, *others, *(f"--test={name}" for name in ["conformance", "crashes", "integration", "simulator"]))
    # Beside the other packages, `--lib` would build their unit tests too.
    programs |= build(*core, "--lib")

    skip_slow_redlock_groups(programs["lock-redis/conformance"])
    programs["lock-simulator/simulator"].word = "first_seeds"
    command = programs["lock-cli/command"]
    command.tests = [test for test in command.tests or [] if test.split("::")[1] in FIRST_TIER_COMMAND_MODULES]
    return list(programs.values())


def outline_full_tier() -> list[Job]:
    """The jobs of the full tier, according to the manifests. Nothing is built, so the programs have no command yet."""
    programs: list[Job] = []
    for package, description in packages().items():
        directory = directory_of(package)
        for target in description["targets"]:
            kind = target["kind"][0]
            if kind != "test" and not target["test"]:
                continue
            option = "--lib" if kind == "lib" else f"--{kind}={target['name']}"
            program = Job(name_of(directory, target), [], directory, target=option)
            if target["name"] != "integration":
                programs.append(program)
                continue
            for module in re.findall(r"^mod (\w+);", Path(target["src_path"]).read_text(), re.MULTILINE):
                programs.append(replace(program, name=f"{program.package}/{module}"))
    return [*programs, *(job for program in programs for job in on_releases(program)), *checks(True)]


def in_part(jobs: list[Job], part: str | None) -> list[Job]:
    """The jobs of one part, or of all but the packaging step."""
    if part:
        return [job for job in jobs if job.schedule.part == part]
    return [job for job in jobs if job.schedule.part != PACKAGING_PART]


def have_models_changed() -> bool:
    """The models import no product code, so the last release's result holds until they change."""
    diff = ["git", "diff", "--quiet", RELEASES[LAST_RELEASE], "--", "tools/models"]
    return subprocess.run(diff, cwd=ROOT, check=False).returncode != 0


def plan_full_tier(part: str | None, package: str | None) -> list[Job]:
    """Builds the jobs of the full tier, or of one part or package."""
    outline = outline_full_tier()
    wanted = in_part(outline, part)
    if package:
        wanted = [job for job in wanted if job.target and job.directory == directory_of(package)]
    elif not have_models_changed():
        wanted = [job for job in wanted if job.package != "models"]

    targets = sorted({job.target for job in wanted if job.target})
    programs = build(*WORKSPACE, *targets) if targets else {}
    built = {job.title: job for job in plan(programs, True, None, None, "")}
    # `--lib` also builds the libraries with `test = false`, which have no tests.
    for title in built.keys() - {job.title for job in outline}:
        if not title.endswith("/unit"):
            sys.exit(f"test.sh: the full tier would leave out {title}; declare it as `mod NAME;` in its tests/main.rs")
    jobs: list[Job] = []
    for job in wanted:
        if job.title in built:
            jobs.append(built[job.title])
        elif job.target != "--test=integration":
            sys.exit(f"test.sh: cargo did not build {job.title}; check its required features")
    return jobs


def build_tier(full: bool, store: str | None) -> dict[str, Job]:
    programs = build(*WORKSPACE, "--tests")
    # Programs with `test = false` must be named, and cargo ignores names beside `--tests`.
    if full:
        programs |= build(*WORKSPACE, "--test", "*")
    elif not store:
        programs |= build(*WORKSPACE, "--test", "cloud-conformance", "--test", "simulator")
    return programs


def build_released_commands() -> None:
    variables = {**COMPILER_VARIABLES, **os.environ}
    built = subprocess.run(["scripts/build-releases.sh"], cwd=ROOT, env=variables, stdout=subprocess.PIPE, text=True, check=False)
    if built.returncode != 0:
        sys.exit("test.sh: the released commands could not be built")
    os.environ["LEASEHOLD_RELEASES"] = built.stdout.strip()


def build_for_full_tier(jobs: list[Job]) -> None:
    """Builds what these jobs need besides the workspace's tests."""
    if any(job.schedule.released_commands for job in jobs):
        build_released_commands()
    for job in jobs:
        if job.schedule.optimised:
            job.command[0] = build(*OPTIMISED, "--test=integration")[job.name].command[0]


def plan(programs: dict[str, Job], full: bool, store: str | None, package: str | None, word: str) -> list[Job]:
    """The jobs of a later tier, for the whole workspace or for one store or package."""
    for job in programs.values():
        if full:
            job.command.append("--include-ignored")
        if job.name == "lock-simulator/simulator":
            # The fixed seeds include the first ones. The full tier runs fresh ones from an optimised build.
            job.skipped.extend(["first_seeds", "fresh_seeds"])
        if job.name == "stores/simulator" and not full:
            job.command.append("--test-threads=2")
        if job.name.endswith("/cloud-conformance") and not full:
            job.skipped.extend(SLOW_CLOUD_CASES)
        if job.name == "lock-redis/conformance" and not full:
            skip_slow_redlock_groups(job)

    if package:
        jobs = [replace(job, word=word) for job in programs.values() if job.directory == directory_of(package)]
    elif store:
        jobs = list(jobs_of_store(programs, store))
    else:
        jobs = [*programs.values(), *checks(full)]
    for program in programs.values():
        if full and not package and store in (None, program.store):
            for test in program.schedule.tests_on_other_servers:
                if test not in tests_of(program):
                    sys.exit(f"test.sh: {program.name} has no test {test}; correct scripts/schedule.py")
            jobs.extend(on_releases(program))
    return [job for job in jobs if job.selection() is not None]


def in_start_order(jobs: list[Job]) -> list[Job]:
    # The real-time group has the fewest places, so it starts first.
    return sorted(jobs, key=lambda job: (not job.schedule.real_time, start_rank(job.package), job.name))


def run(jobs: list[Job], at_a_time: int) -> None:
    """Starts the jobs in order. A job of the real-time group is passed over while that group is full."""
    waiting, reported = list(jobs), time.monotonic()
    running: dict[Future[None], Job] = {}
    with ThreadPoolExecutor(at_a_time) as pool:
        while waiting or running:
            for job in list(waiting):
                real_time_jobs = sum(other.schedule.real_time for other in running.values())
                is_group_full = job.schedule.real_time and real_time_jobs >= CPUS
                if len(running) < at_a_time and not is_group_full:
                    waiting.remove(job)
                    running[pool.submit(run_job, job)] = job
            for future in wait(running, 1, FIRST_COMPLETED).done:
                del running[future]
                future.result()
            if running and time.monotonic() - reported >= PROGRESS_SECONDS:
                reported, done = time.monotonic(), len(jobs) - len(waiting) - len(running)
                titles = ", ".join(job.title for job in running.values())
                print(f"       {done} of {len(jobs)} done; running {titles}", flush=True)


def processes_of(jobs: list[Job]) -> Iterator[tuple[Job, int, str]]:
    """The processes that these jobs have started: job, process ID and command line."""
    marked = {f"{MARKER}={job.marker}".encode(): job for job in jobs}
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            for marker in marked.keys() & (process / "environ").read_bytes().split(b"\0"):
                command = (process / "cmdline").read_text(errors="replace").replace("\0", " ")
                yield marked[marker], int(process.name), command


def kill_leftovers(jobs: list[Job]) -> list[str]:
    """Kills and describes the processes that the jobs left behind, after giving servers time to stop."""
    deadline = time.monotonic() + LEFTOVER_SECONDS
    while (left := list(processes_of(jobs))) and time.monotonic() < deadline:
        time.sleep(0.1)
    for _, pid, _ in left:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    return [f"{job.name} left a process behind: {command}" for job, _, command in left]


def run_job(job: Job) -> None:
    job.run()
    job.leftovers = kill_leftovers([job])
    if job.leftovers:
        job.ok = False
    if not job.ok:
        # The next run replaces the log, which may be the only record of a seed.
        shutil.copy(job.log, f"{job.log}.failed")
    print(job.summary(), flush=True)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="./test.sh", allow_abbrev=False)
    parser.add_argument("--full", action="store_true")
    parser.add_argument("--part", choices=PARTS)
    parser.add_argument("--all-stores", action="store_true")
    parser.add_argument("-p", "--package", choices=sorted(packages()), metavar="CRATE")
    parser.add_argument("word", nargs="?", default="", metavar="STORE or FILTER")
    arguments = parser.parse_args()
    store = arguments.store = None if arguments.package else arguments.word or None
    if store and store not in STORES:
        parser.error(f'unknown store "{store}"; give one of {", ".join(STORES)}')
    if store and STORES[store].tier == "full" and not arguments.full:
        parser.error(f"{store} is tested only with --full")
    if arguments.part:
        if not arguments.full:
            parser.error("--part is for the full tier; add --full")
        if arguments.word:
            parser.error(f'--part runs whole programs; use -p CRATE instead of "{arguments.word}"')
    return arguments


def main() -> int:
    arguments = parse_arguments()
    started = time.monotonic()
    is_first_tier = not (arguments.full or arguments.all_stores or arguments.word or arguments.package)
    if is_first_tier:
        jobs = plan_first_tier()
    elif arguments.full and not arguments.word:
        jobs = plan_full_tier(arguments.part, arguments.package)
    else:
        programs = build_tier(arguments.full, arguments.store)
        jobs = plan(programs, arguments.full, arguments.store, arguments.package, arguments.word)
    if arguments.full:
        build_for_full_tier(jobs)
    return run_and_report(in_start_order(jobs), started, is_first_tier)


def run_and_report(jobs: list[Job], started: float, is_first_tier: bool) -> int:
    """Returns the exit code."""
    built = time.monotonic()
    compilers = resource.getrusage(resource.RUSAGE_CHILDREN)
    LOGS.mkdir(parents=True, exist_ok=True)
    try:
        # The run is limited by CPU. A few more programs than CPUs use the time in which one waits for a TTL.
        run([job for job in jobs if not job.runs_alone], CPUS + 1)
        run([job for job in jobs if job.runs_alone], 1)
    finally:
        kill_leftovers(jobs)
    leftovers = [leftover for job in jobs for leftover in job.leftovers]

    for job in jobs:
        if not job.ok:
            print(f"\n== {job.title} failed; its whole output is in {job.log}\n{job.failures()}")
    for job in jobs:
        for attempt in job.inconclusive:
            print(f"inconclusive: {job.title} {attempt}")
    print(*leftovers, sep="\n")
    passed, failed = sum(job.passed for job in jobs), sum(job.failed for job in jobs) + len(leftovers)
    print("the five programs that used the most CPU:")
    for job in sorted(jobs, key=lambda job: job.cpu_seconds, reverse=True)[:5]:
        print(job.summary())
    print(f"built in {built - started:.0f} s, with {compilers.ru_utime + compilers.ru_stime:.0f} s of CPU")
    print(f"tested in {time.monotonic() - built:.0f} s, with {sum(job.cpu_seconds for job in jobs):.0f} s of CPU")
    print(f"{sum(len(job.inconclusive) for job in jobs)} inconclusive attempts")
    if is_first_tier:
        print(LEFT_OUT_OF_FIRST_TIER)
    elif ignored := sum(job.ignored for job in jobs):
        print(f"{ignored} more tests run with --full" + (", or as root" if os.geteuid() else ""))
    print(f"{passed} passed, {failed} failed")
    return 1 if failed or not passed else 0


if __name__ == "__main__":
    sys.exit(main())
