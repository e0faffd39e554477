#!/usr/bin/env python3
"""Checks the user pages' Cargo and shell snippets, without building or running them. Needs Python 3.11.

- TOML blocks parse. Each dependency matches a package of Cargo.lock that has the requested features.
- Cargo commands name existing packages, features, examples and tests, and enable the features that those require.
- Shell commands have valid syntax.
"""

import argparse
import json
import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any

import tomllib

ROOT = Path(__file__).resolve().parent.parent
BLOCK = re.compile(r"^ *```(toml|sh|console)\n(.*?)^ *```", re.MULTILINE | re.DOTALL)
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


def check_toml(code: str) -> None:
    table = tomllib.loads(code)
    table.pop("locks", None)  # tests/facade.rs deserializes the profiles.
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


def problems(text: str) -> Iterator[str]:
    for block in BLOCK.finditer(text):
        language, code = block.groups()
        joined = code.replace("\\\n", "")
        try:
            if language == "toml":
                check_toml(code)
            elif language == "sh":
                check_shell(joined)
            else:
                check_shell("\n".join(re.findall(r"^ *\$ (.*)", joined, re.MULTILINE)))
        except (TypeError, ValueError, argparse.ArgumentError) as error:
            line = text.count("\n", 0, block.start()) + 1
            yield f"{line}: {error}"


def main() -> int:
    status = 0
    for page in [ROOT / "README.md", *sorted(ROOT.glob("docs/**/*.md"))]:
        if page.is_relative_to(ROOT / "docs/internals"):
            continue
        for problem in problems(page.read_text(encoding="utf-8")):
            print(f"{page.relative_to(ROOT)}:{problem}", file=sys.stderr)
            status = 1
    return status


if __name__ == "__main__":
    sys.exit(main())
