#!/usr/bin/env python3
"""Checks that every code block of the user pages is covered, without building anything.

- TOML blocks parse. Each dependency matches a package of Cargo.lock that has the requested features.
- Cargo commands name existing packages, features, examples and tests, and enable the features that those require.
- Shell commands have valid syntax. lock-cli/src/cli/documented.rs parses their `leasehold` command lines.
- Rust blocks are doctests; scripts/check-links.py checks that src/manual.rs names their pages.
- Every other block is listed in TESTS, with the test that reads it from its page.
"""

import argparse
import json
import re
import shlex
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
BLOCK = re.compile(r"^[ >]*(```+|~~~+)([^\n]*)\n(.*?)^[ >]*\1", re.MULTILINE | re.DOTALL)
DOCTESTS = ["rust", "rust,no_run"]
PROFILE_TEST = "tests/facade.rs"
FEATURES_TEST = "tests/hosts/own_features.rs"
# A page and the start of one of its blocks, and the test that runs that block.
TESTS = {
    ("docs/guides/fencing.md", "alter table invoice"): "tests/stores/tests/scenarios/manual.rs",
    ("docs/guides/fencing.md", "update invoice"): "tests/stores/tests/scenarios/manual.rs",
    ("docs/guides/locks-in-the-shell.md", "#!/bin/bash"): "lock-cli/tests/command/flock.rs",
    ("docs/guides/operators.md", "backend scheduler"): "lock-cli/tests/serve/probes.rs",
    ("docs/guides/recipes.md", "from collections.abc"): "lock-cli/tests/command/recipes/python.rs",
    ("docs/guides/replacing-your-lock.md", "etcdctl lock"): "lock-cli/tests/command/etcd.rs",
    ("docs/stores/consul.md", "key_prefix"): "lock-consul/tests/consul/privileges.rs",
    ("docs/stores/etcd.md", "$ etcdctl role"): "tests/stores/tests/scenarios/manual.rs",
    ("docs/stores/kubernetes.md", "let send"): "tests/facade.rs",
    ("docs/stores/mysql.md", "grant"): "lock-mysql/tests/conformance.rs",
    ("docs/stores/mysql.md", "select 1"): "tests/stores/tests/scenarios/manual.rs",
    ("docs/stores/mongodb.md", "mongodb://"): "lock-mongodb/src/config.rs",
    ("docs/stores/nats.md", "nats://"): "lock-nats/src/config.rs",
    ("docs/stores/postgres.md", "grant"): "tests/stores/tests/scenarios/manual.rs",
    ("docs/stores/postgres.md", "grant select, insert, update, delete on leasehold_advisory"): (
        "tests/stores/tests/scenarios/manual.rs"
    ),
    ("docs/stores/postgres.md", "select 1"): "tests/stores/tests/scenarios/manual.rs",
    ("docs/stores/redis.md", "ACL SETUSER"): "lock-redis/tests/redis/security.rs",
    ("docs/stores/s3.md", "[profile"): "lock-cli/tests/cloud/aws_credentials.rs",
}
Package = dict[str, Any]


@cache
def packages() -> list[Package]:
    host = subprocess.check_output(["rustc", "--print=host-tuple"], cwd=ROOT, text=True).strip()
    command = ["cargo", "metadata", "--quiet", "--locked", "--format-version=1", "--all-features"]
    metadata = json.loads(subprocess.check_output([*command, "--filter-platform", host], cwd=ROOT))
    return list(metadata["packages"])


def satisfies(version: str, requirement: str) -> bool:
    """Applies Cargo's rule for a bare version, the only form of requirement that the manual uses."""
    actual = [int(part) for part in re.split(r"[.+-]", version)[:3]]
    minimum = [int(part) for part in requirement.split(".")]
    for index, part in enumerate(minimum):
        if actual[index] != part:
            return False
        if part != 0:
            break
    return actual >= minimum


def find_package(name: str, requirement: str | None = None) -> Package:
    for package in packages():
        if package["name"] == name and (requirement is None or satisfies(package["version"], requirement)):
            return package
    raise ValueError(f"Cargo.lock has no package {name} {requirement or 'of any version'}")


def enabled_features(package: Package, requested: list[str]) -> set[str]:
    """Returns the requested features and those that they imply. Fails if one does not exist."""
    known = package["features"]
    enabled = set(requested)
    for feature in requested:
        if feature not in known:
            raise ValueError(f"{package['name']} has no feature {feature}")
        enabled |= enabled_features(package, [implied for implied in known[feature] if implied in known])
    return enabled


def check_reads(test: str, page: str) -> None:
    """Fails unless the test opens the page. A mention in a comment has no quotes, and does not count."""
    file = ROOT / test
    if not file.is_file() or f'/{page}"' not in file.read_text(encoding="utf-8"):
        raise ValueError(f"{test} should test this block, but does not read the page")


def check_toml(page: str, code: str) -> None:
    table = tomllib.loads(code)
    if table.pop("locks", None) is not None:
        check_reads(PROFILE_TEST, page)
    if table.pop("features", None) is not None:
        check_reads(FEATURES_TEST, page)
    # A fragment may omit its section header.
    for section in [table.pop("dependencies", {}), table.pop("dev-dependencies", {}), table]:
        for name, value in section.items():
            dependency = {"version": value} if isinstance(value, str) else value
            if not isinstance(dependency, dict):
                raise TypeError(f"{name} is neither a dependency nor a profile")
            package = find_package(dependency.get("package", name), dependency.get("version"))
            enabled_features(package, dependency.get("features", []))


def check_cargo(words: list[str]) -> None:
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False, exit_on_error=False)
    # Each crate's directory is named after its package.
    parser.add_argument("--package", "-p", "--path", default="leasehold")
    parser.add_argument("--features", default="")
    parser.add_argument("--example")
    parser.add_argument("--test")
    options, _ = parser.parse_known_args(words)

    package = find_package(options.package)
    requested = options.features.replace(",", " ").split()
    if "--all-features" in words:
        requested.extend(package["features"])
    if "default" in package["features"] and "--no-default-features" not in words:
        requested.append("default")
    enabled = enabled_features(package, requested)

    for kind, name in [("example", options.example), ("test", options.test)]:
        if name is None:
            continue
        targets = {target["name"]: target for target in package["targets"] if kind in target["kind"]}
        if name not in targets:
            raise ValueError(f"{package['name']} has no {kind} {name}")
        if missing := set(targets[name].get("required-features", [])) - enabled:
            raise ValueError(f"the {kind} {name} needs --features {','.join(sorted(missing))}")


def check_shell(code: str) -> None:
    result = subprocess.run(["bash", "-n"], input=code, capture_output=True, encoding="utf-8", check=False)
    if result.returncode != 0:
        raise ValueError(result.stderr.partition("\n")[0])
    for command in re.findall(r"^ *cargo (.*)", code, re.MULTILINE):
        check_cargo(shlex.split(command, comments=True))


def check_block(page: str, language: str, code: str, is_tested: bool) -> None:
    joined = code.replace("\\\n", "")
    if language == "toml":
        check_toml(page, code)
    elif language == "sh":
        check_shell(joined)
    elif language == "console":
        check_shell("\n".join(re.findall(r"^ *\$ (.*)", joined, re.MULTILINE)))
    elif language not in DOCTESTS and not is_tested:
        raise ValueError(f"nothing tests this {language or 'unlabelled'} block; write a test, and list it in TESTS")


def problems(page: str, unmatched: dict[tuple[str, str], str]) -> Iterator[str]:
    """Checks the page's blocks. Each removes its entry from `unmatched`, so that an entry covers only one."""
    text = (ROOT / page).read_text(encoding="utf-8")
    for block in BLOCK.finditer(text):
        _, language, code = block.groups()
        entries = (entry for entry in unmatched if entry[0] == page and code.lstrip().startswith(entry[1]))
        entry = next(entries, None)
        try:
            if entry:
                check_reads(unmatched.pop(entry), page)
            check_block(page, language, code, is_tested=entry is not None)
        except (TypeError, ValueError, argparse.ArgumentError) as error:
            line = text.count("\n", 0, block.start()) + 1
            yield f"{page}:{line}: {error}"


def main() -> int:
    unmatched = dict(TESTS)
    found: list[str] = []
    for page in [ROOT / "README.md", *sorted(ROOT.glob("docs/**/*.md"))]:
        if not page.is_relative_to(ROOT / "docs/internals"):
            found.extend(problems(page.relative_to(ROOT).as_posix(), unmatched))
    found.extend(f"{page}: no block begins with {start!r}; correct TESTS" for page, start in unmatched)
    for problem in found:
        print(problem, file=sys.stderr)
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
