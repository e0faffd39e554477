"""The list of accepted differences between the working tree and the releases."""

import re
from dataclasses import dataclass

from .program import RELEASES, ROOT, SetupError

LIST = "tests/comparison/differences.txt"
KNOWN_REGRESSION = "known regression"


def pattern(text: str) -> re.Pattern[str]:
    """Compiles a pattern in which `*` is any text and `{a,b}` is a choice."""
    special = {"*": ".*", "{": "(?:", ",": "|", "}": ")"}
    try:
        return re.compile("".join(special.get(char, re.escape(char)) for char in text))
    except re.error as error:
        raise SetupError(f"invalid pattern {text!r}; check its braces") from error


@dataclass(frozen=True)
class Difference:
    location: str
    releases: tuple[str, ...]
    scenarios: re.Pattern[str]
    measures: re.Pattern[str]
    # Words from the changelog, or KNOWN_REGRESSION.
    announcement: str
    reason: str

    def covers(self, scenario: str, key: str) -> bool:
        return bool(self.scenarios.fullmatch(scenario) and self.measures.fullmatch(key))

    def is_announced(self) -> bool:
        changelog = " ".join((ROOT / "CHANGELOG.md").read_text(encoding="utf-8").split())
        return self.announcement == KNOWN_REGRESSION or self.announcement in changelog


def read_differences() -> list[Difference]:
    differences = []
    for number, line in enumerate((ROOT / LIST).read_text(encoding="utf-8").splitlines(), 1):
        if not line.strip() or line.startswith("#"):
            continue
        location = f"{LIST}:{number}"
        fields = [field.strip() for field in line.split("|")]
        if len(fields) != 5 or not all(fields):
            raise SetupError(f"{location}: expected RELEASES | SCENARIOS | MEASURES | CHANGELOG WORDS | REASON")
        names, scenarios, measures, announcement, reason = fields
        releases = tuple(names.split())
        if not set(releases) <= RELEASES.keys():
            raise SetupError(f"{location}: unknown release in {names!r}; use {', '.join(RELEASES)}")
        differences.append(Difference(location, releases, pattern(scenarios), pattern(measures), announcement, reason))
    return differences
