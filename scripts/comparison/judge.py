"""Decides whether a caller is clearly worse off. tests/comparison/src/locks/measure.rs describes the measures."""

from dataclasses import dataclass

from .program import Measures


@dataclass(frozen=True)
class Tolerance:
    factor: float
    slack: int

    def is_exceeded(self, base: int, value: int) -> bool:
        return value > base * self.factor + self.slack


# For any measure that is not named below. A count that was zero must stay zero.
DEFAULT = Tolerance(1.25, 0)
TOLERANCES = {
    "extra_runs": Tolerance(1, 0),
    "overtaken": Tolerance(1.5, 2),
    "starved": Tolerance(1, 1),
    "store_calls": Tolerance(1.3, 5),
    "wait_ms": Tolerance(1.5, 100),
    "overrun_ms": Tolerance(1.25, 50),
    "release_ms": Tolerance(1.5, 50),
    "duration_ms": Tolerance(1.5, 100),
}
# How many more callers the old version may have served.
SERVED = Tolerance(1.25, 1)
# These are truthful ways of not being served, which `served` already covers.
UNJUDGED = {"busy", "left", "told_of_outage"}
NEVER_ACCEPTED = {"broke_exclusion", "extra_runs", "hung", "panics"}


def may_be_accepted(key: str) -> bool:
    return key.rpartition(".")[2] not in NEVER_ACCEPTED


def worst_of(key: str, values: list[int]) -> int:
    return min(values) if key.endswith(".served") else max(values)


def is_beyond(key: str, value: int, accepted: int) -> bool:
    return worst_of(key, [value, accepted]) != accepted


def total_served(measures: Measures) -> int:
    return sum(value for key, value in measures.items() if key.endswith(".served"))


def is_worse(key: str, old: Measures, new: Measures) -> bool:
    """Judges one `GROUP.MEASURE`."""
    group, measure = key.split(".")
    before = old.get(key, 0)
    after = new.get(key, 0)
    if measure in UNJUDGED:
        return False
    if measure == "served":
        return SERVED.is_exceeded(after, before) or (before > 0 and after == 0)
    if measure.endswith("_ms") and key not in old:
        return False
    if measure == "store_calls":
        # Serving more callers may take more calls.
        before = max(before, before * total_served(new) // max(1, total_served(old)))
    if measure == "duration_ms" and new.get(f"{group}.held_at_exit", 0) < old.get(f"{group}.held_at_exit", 0):
        # The shutdown used the time to release more.
        return False
    return TOLERANCES.get(measure, DEFAULT).is_exceeded(before, after)


def worse_measures(old: Measures, new: Measures) -> set[str]:
    return {key for key in old.keys() | new.keys() if is_worse(key, old, new)}
