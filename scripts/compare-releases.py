#!/usr/bin/env python3
"""Runs the same scenarios on two versions, and fails if a caller is clearly worse off with the new one.

Without arguments, it compares the working tree with the last release. It exits with 1 for a regression, and with 2 if
it could not compare. See docs/internals/comparison.md.
"""

import argparse
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from statistics import median_low

from comparison.differences import LIST, Difference, pattern, read_differences
from comparison.judge import worse_measures
from comparison.program import RELEASES, Program, SetupError, resolve

# Any change can shift the timing of one seed, so a regression must show in all of these.
SEEDS = range(5)

# The measures that are worse, by scenario.
Findings = dict[str, set[str]]


def seeds_of(scenario: str) -> range:
    # A job's history is fixed by its name.
    return SEEDS[:1] if scenario.startswith("Job/") else SEEDS


def find_worse(old: Program, new: Program, scenarios: list[str], seed: int) -> Findings:
    before = old.run(scenarios, seed)
    after = new.run(scenarios, seed)
    return {name: worse_measures(before[name], after[name]) for name in scenarios}


def remove_accepted(findings: Findings, accepted: list[Difference]) -> Counter[Difference]:
    """Returns the number of scenarios that each line has excused."""
    uses: Counter[Difference] = Counter()
    for name, keys in findings.items():
        for difference in accepted:
            covered = {key for key in keys if difference.covers(name, key)}
            uses[difference] += bool(covered)
            keys.difference_update(covered)
    return uses


def confirm(old: Program, new: Program, findings: Findings) -> Findings:
    """Keeps what is also worse with every further seed."""
    for seed in SEEDS[1:]:
        suspects = [name for name, keys in findings.items() if keys and seed in seeds_of(name)]
        for name, keys in find_worse(old, new, suspects, seed).items():
            findings[name] &= keys
    return {name: keys for name, keys in findings.items() if keys}


def median(program: Program, scenario: str, key: str) -> int:
    return median_low(program.run([scenario], seed)[scenario].get(key, 0) for seed in seeds_of(scenario))


def compare(old: Program, new: Program, scenarios: list[str], accepted: list[Difference]) -> bool:
    findings = find_worse(old, new, scenarios, SEEDS[0])
    uses = remove_accepted(findings, accepted)
    findings = confirm(old, new, findings)

    for difference in accepted:
        if uses[difference]:
            print(f"accepted in {uses[difference]} scenarios: {difference.reason}")
        elif set(scenarios) == old.scenarios:
            print(f"note: {difference.location} is no longer needed for {old.label}")
    for name, keys in findings.items():
        changes = [f"{key} {median(old, name, key)} -> {median(new, name, key)}" for key in sorted(keys)]
        print(f"WORSE {name}: {', '.join(changes)}")
    print(f"{new.label} is worse than {old.label} in {len(findings)} of {len(scenarios)} scenarios")
    if findings and new.commit is None:
        print(f"Inspect one with --trace --only SCENARIO. If it is deliberate, add it to {LIST}.")
    return not findings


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
    baseline = parser.add_mutually_exclusive_group()
    baseline.add_argument("old", nargs="?", help="a release number or commit (default: the last release)")
    parser.add_argument("new", nargs="?", help="a release number or commit (default: the working tree)")
    baseline.add_argument("--full", action="store_true", help="compare with the last two releases")
    parser.add_argument("--only", default="*", metavar="PATTERN", help="select scenarios, as in 'Test/*/{Try,Wait}/*'")
    parser.add_argument("--strict", action="store_true", help="also report the accepted differences")
    parser.add_argument("--trace", action="store_true", help="print every call and measure instead of judging")
    return parser.parse_args()


def main() -> int:
    arguments = parse_arguments()
    selection = pattern(arguments.only)
    baselines = [arguments.old] if arguments.old else list(reversed(RELEASES))[: 2 if arguments.full else 1]
    # The list describes the working tree, so it does not apply to another commit.
    differences = [] if arguments.new or arguments.strict else read_differences()
    old_programs = [Program(version) for version in baselines]
    # A build leaves CPUs idle, so the old versions already run meanwhile.
    with ThreadPoolExecutor(1) as pool:
        building = pool.submit(Program, arguments.new)
        for old in old_programs:
            old.run(sorted(filter(selection.fullmatch, old.scenarios)), SEEDS[0])
        new = building.result()

    has_passed = True
    for old in old_programs:
        scenarios = sorted(filter(selection.fullmatch, old.scenarios & new.scenarios))
        if not scenarios:
            raise SetupError(f"no scenario of both versions matches {arguments.only!r}; see: {old.executable} list")
        if arguments.trace:
            for scenario in scenarios:
                trace(old, new, scenario)
        elif old.commit == new.commit:
            has_passed &= check_repeatable(old, new, scenarios)
        else:
            release = next((name for name in RELEASES if resolve(name) == old.commit), None)
            accepted = [difference for difference in differences if release in difference.releases]
            has_passed &= compare(old, new, scenarios, accepted)
    for difference in differences:
        if not difference.is_announced():
            print(f"{difference.location}: CHANGELOG.md does not say {difference.announcement!r}; announce it there")
            has_passed = False
    return 0 if has_passed else 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (SetupError, OSError) as error:
        print(f"compare-releases: {error}", file=sys.stderr)
        sys.exit(2)
