"""The generated list of accepted losses of the working tree against the last release."""

from dataclasses import dataclass

from .judge import may_be_accepted
from .program import LAST_RELEASE, ROOT, SetupError

LIST = "tests/comparison/differences.txt"
FORMAT = "RELEASE SCENARIO MEASURE RELEASED_VALUE WORST_ACCEPTED_VALUE"
HEADER = f"""\
# Where the working tree may be worse than the last release. See docs/internals/testing.md.
# Written by: scripts/compare-releases.py --accept
# {FORMAT}
"""


@dataclass(frozen=True, order=True)
class Subject:
    """One measure of one scenario, compared with one release."""

    release: str
    scenario: str
    key: str


@dataclass(frozen=True)
class Size:
    released: int
    worst: int


Differences = dict[Subject, Size]


def read_differences() -> Differences:
    differences = {}
    for number, line in enumerate((ROOT / LIST).read_text(encoding="utf-8").splitlines(), 1):
        if not line.strip() or line.startswith("#"):
            continue
        try:
            release, scenario, key, released, worst = line.split()
            differences[Subject(release, scenario, key)] = Size(int(released), int(worst))
        except ValueError as error:
            raise SetupError(f"{LIST}:{number}: expected {FORMAT}, but found {line!r}") from error
        if not may_be_accepted(key):
            raise SetupError(f"{LIST}:{number}: {key} can never be accepted; delete this line and fix the fault")
    return differences


def write_differences(differences: Differences) -> None:
    """Rewrites the list, without the lines of earlier releases."""
    lines = [HEADER]
    for subject in sorted(differences):
        if subject.release == LAST_RELEASE:
            size = differences[subject]
            lines.append(f"{subject.release} {subject.scenario} {subject.key} {size.released} {size.worst}\n")
    (ROOT / LIST).write_text("".join(lines), encoding="utf-8")
