#!/usr/bin/env python3
"""Runs the same scenarios on two versions, and fails if a caller is clearly worse off with the new one.

Without arguments, it compares the working tree with the last release. It exits with 1 for a regression, and with 2 if
it could not compare. See docs/internals/testing.md.
"""

import argparse
import re
import sys
from concurrent.futures import ThreadPoolExecutor
from statistics import median_low

from comparison.differences import (
    LIST,
    Differences,
    Size,
    Subject,
    read_differences,
    write_differences,
)
from comparison.judge import is_beyond, may_be_accepted, worse_measures, worst_of
from comparison.program import LAST_RELEASE, Program, SetupError, resolve

# Any change can shift the timing of one seed, so a regression must show in all of these.
SEEDS = range(5)

# The measures that are worse, by scenario.
Findings = dict[str, set[str]]


def pattern(text: str) -> re.Pattern[str]:
    """Compiles a pattern in which `*` is any text and `{a,b}` is a choice."""
    special = {"*": ".*", "{": "(?:", ",": "|", "}": ")"}
    try:
        return re.compile("".join(special.get(char, re.escape(char)) for char in text))
    except re.error as error:
        raise SetupError(f"invalid pattern {text!r}; check its braces") from error


def seeds_of(scenario: str) -> range:
    # A job's history is fixed by its name.
    return SEEDS[:1] if scenario.startswith("Job/") else SEEDS


def find_worse(old: Program, new: Program, scenarios: list[str], seed: int) -> Findings:
    before = old.run(scenarios, seed)
    after = new.run(scenarios, seed)
    return {name: worse_measures(before[name], after[name]) for name in scenarios}


def confirm(old: Program, new: Program, findings: Findings) -> Findings:
    """Keeps what is also worse with every further seed."""
    for seed in SEEDS[1:]:
        suspects = [name for name, keys in findings.items() if keys and seed in seeds_of(name)]
        for name, keys in find_worse(old, new, suspects, seed).items():
            findings[name] &= keys
    return {name: keys for name, keys in findings.items() if keys}


def values(program: Program, subject: Subject) -> list[int]:
    scenario = subject.scenario
    return [program.run([scenario], seed)[scenario].get(subject.key, 0) for seed in seeds_of(scenario)]


def release_of(program: Program) -> str:
    """The name under which the list has this version's differences, if it has any."""
    return LAST_RELEASE if resolve(LAST_RELEASE) == program.commit else program.label


def find_losses(old: Program, new: Program, scenarios: list[str]) -> list[Subject]:
    release = release_of(old)
    findings = confirm(old, new, find_worse(old, new, scenarios, SEEDS[0]))
    return [Subject(release, name, key) for name, keys in findings.items() for key in sorted(keys)]


def accept(old: Program, new: Program, losses: list[Subject], accepted: Differences) -> None:
    for subject in losses:
        if may_be_accepted(subject.key):
            accepted[subject] = Size(median_low(values(old, subject)), worst_of(subject.key, values(new, subject)))


def report(old: Program, new: Program, losses: list[Subject], accepted: Differences) -> int:
    """Prints the losses that exceed what is accepted, and returns their number."""
    regressions = 0
    for subject in losses:
        before = median_low(values(old, subject))
        after = median_low(values(new, subject))
        size = accepted.get(subject)
        if size is None or is_beyond(subject.key, after, size.worst):
            limit = f" ({size.worst} is accepted)" if size else ""
            print(f"WORSE {subject.scenario}: {subject.key} {before} -> {after}{limit}")
            regressions += 1
    return regressions


def compare(old: Program, new: Program, scenarios: list[str], accepted: Differences, is_accepting: bool) -> bool:
    losses = find_losses(old, new, scenarios)
    release = release_of(old)
    skipped = (old.scenarios & new.scenarios) - set(scenarios)
    listed = {subject for subject in accepted if subject.release == release and subject.scenario not in skipped}
    unneeded = listed - set(losses)
    if is_accepting:
        for subject in unneeded:
            del accepted[subject]
        accept(old, new, losses, accepted)
        write_differences(accepted)
        print(f"rewrote {LIST}; review its diff")
    elif unneeded:
        print(f"note: {len(unneeded)} lines of {LIST} are no longer needed for {old.label}; --accept removes them")

    regressions = report(old, new, losses, accepted)
    counts = f"{regressions} regressions and {len(losses) - regressions} accepted losses"
    print(f"{new.label} against {old.label}: {counts} in {len(scenarios)} scenarios")
    if regressions and new.commit is None and not is_accepting:
        print("Inspect one with --trace --only SCENARIO. If it is deliberate, say so in CHANGELOG.md and use --accept.")
    return regressions == 0


def check_repeatable(old: Program, new: Program, scenarios: list[str]) -> bool:
    """Compares a commit with itself, which must give exactly the same results."""
    new.results.clear()
    first = old.run(scenarios, SEEDS[0])
    second = new.run(scenarios, SEEDS[0])
    unequal = [name for name in scenarios if first[name] != second[name]]
    for name in unequal:
        print(f"UNREPEATABLE {name}: {sorted(first[name].items() ^ second[name].items())}")
    print(f"{new.label} differs from itself in {len(unequal)} of {len(scenarios)} scenarios")
    return not unequal


def trace(old: Program, new: Program, scenario: str) -> None:
    for program in (old, new):
        print(f"== {scenario} on {program.label}", flush=True)
        program.execute("trace", [f"{scenario} {SEEDS[0]}"])
    before = old.run([scenario], SEEDS[0])[scenario]
    after = new.run([scenario], SEEDS[0])[scenario]
    worse = worse_measures(before, after)
    for key in sorted(before.keys() | after.keys()):
        print(f"{key:40} {before.get(key, '-'):>8} {after.get(key, '-'):>8}{'  worse' if key in worse else ''}")


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("old", nargs="?", default=LAST_RELEASE, help="a release number or commit (default: the last release)")
    parser.add_argument("new", nargs="?", help="a release number or commit (default: the working tree)")
    parser.add_argument("--only", default="*", metavar="PATTERN", help="select scenarios, as in 'Test/*/{Try,Wait}/*'")
    parser.add_argument("--strict", action="store_true", help="also report the accepted differences")
    parser.add_argument("--trace", action="store_true", help="print every call and measure instead of judging")
    parser.add_argument("--accept", action="store_true", help=f"record the present losses in {LIST}")
    arguments = parser.parse_args()
    if arguments.accept and (arguments.strict or arguments.trace):
        parser.error("--accept cannot be combined with --strict or --trace")
    if arguments.accept and (arguments.new or arguments.old != LAST_RELEASE):
        parser.error(f"--accept compares the working tree with {LAST_RELEASE}")
    return arguments


def main() -> int:
    arguments = parse_arguments()
    selection = pattern(arguments.only)
    # The list describes the working tree, so it does not apply to another commit.
    accepted = {} if arguments.new or arguments.strict else read_differences()
    old = Program(arguments.old)
    # A build leaves CPUs idle, so the old version already runs meanwhile.
    with ThreadPoolExecutor(1) as pool:
        building = pool.submit(Program, arguments.new)
        old.run(sorted(filter(selection.fullmatch, old.scenarios)), SEEDS[0])
        new = building.result()

    scenarios = sorted(filter(selection.fullmatch, old.scenarios & new.scenarios))
    if not scenarios:
        raise SetupError(f"no scenario of both versions matches {arguments.only!r}; see: {old.executable} list")
    if arguments.trace:
        for scenario in scenarios:
            trace(old, new, scenario)
        return 0
    if old.commit == new.commit:
        has_passed = check_repeatable(old, new, scenarios)
    else:
        has_passed = compare(old, new, scenarios, accepted, arguments.accept)
    return 0 if has_passed else 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (SetupError, OSError) as error:
        print(f"compare-releases: {error}", file=sys.stderr)
        sys.exit(2)
