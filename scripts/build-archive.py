#!/usr/bin/env python3
"""Builds the release archive, and prints its path.

The archive has the command with all its features, man pages, shell completions, and licences, laid out for /usr/local.
Options that are not listed here go to `cargo build`.
"""

import argparse
import json
import os
import shutil
import subprocess
import sys
import tarfile
import tempfile
from collections import defaultdict
from pathlib import Path

PACKAGE = Path(__file__).resolve().parent.parent / "lock-cli"
LICENCE_TOOL = "cargo-bundle-licenses"
LICENCE_TOOL_VERSION = "5.0.0"
# Where each file of `leasehold generate` goes.
GENERATED = {
    "*.1": "share/man/man1",
    "leasehold.bash": "share/bash-completion/completions",
    "_leasehold": "share/zsh/site-functions",
    "leasehold.fish": "share/fish/vendor_completions.d",
}


def run(*command: str | Path, directory: Path | None = None) -> str:
    return subprocess.check_output(command, cwd=directory, encoding="utf-8").strip()


def cargo(*arguments: str) -> str:
    return run("cargo", *arguments, "--locked", directory=PACKAGE.parent)


def build(options: list[str]) -> Path:
    output = cargo("build", "--package=lock-cli", "--all-features", "--message-format=json-render-diagnostics", *options)
    for line in output.splitlines():
        message = json.loads(line)
        if message.get("executable") and message["target"]["name"] == "leasehold":
            return Path(message["executable"])
    sys.exit(f"cargo built no leasehold command with {' '.join(options)}")


def licence_tool() -> Path:
    """Installs the tool into the user's cache on first use."""
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    root = cache / "leasehold" / f"{LICENCE_TOOL}-{LICENCE_TOOL_VERSION}"
    tool = root / "bin" / LICENCE_TOOL
    if not tool.exists():
        cargo("install", "--quiet", "--debug", f"--root={root}", f"{LICENCE_TOOL}@{LICENCE_TOOL_VERSION}")
    return tool


def third_party_notices() -> str:
    """Each distinct licence or notice of the command's dependencies, below the crates that it applies to."""
    packages = json.loads(cargo("metadata", "--format-version=1", "--all-features"))["packages"]
    features = next(package["features"] for package in packages if package["name"] == "lock-cli")
    third_party = {(package["name"], package["version"]): package for package in packages if package["source"]}
    command = [str(licence_tool()), "--format=json", f"--features={','.join(features)}"]
    # The tool warns of every text that differs from its templates.
    bundle = json.loads(run("env", "RUST_LOG=error", *command, directory=PACKAGE))

    crates_by_text: dict[str, set[str]] = defaultdict(set)
    for library in bundle["third_party_libraries"]:
        package = third_party.get((library["package_name"], library["package_version"]))
        if package is None:
            continue
        texts = [licence["text"] for licence in library["licenses"] if licence["text"] != "NOT FOUND"]
        # The tool picks one file per licence. Apache-2.0 also requires the NOTICE, and `ring` has files for borrowed code.
        for file in sorted(Path(package["manifest_path"]).parent.iterdir()):
            if file.is_file() and file.name.upper().startswith(("NOTICE", "LICENSE")):
                texts.append(file.read_text(encoding="utf-8", errors="replace"))
        if not texts:
            texts.append("No licence file was found in these crates. The standard text of the named licence applies.")
        crate = f"{package['name']} {package['version']} ({library['license']}) {library['repository']}"
        for text in texts:
            crates_by_text[text.strip()].add(crate.strip())

    sections = ["The leasehold command is built from these crates. Some are used only on other platforms."]
    for text, crates in crates_by_text.items():
        sections.append("\n".join(["=" * 80, *sorted(crates), "-" * 80, text]))
    return "\n\n".join(sections) + "\n"


def copy(source: Path, pattern: str, destination: Path) -> None:
    files = list(source.glob(pattern))
    if not files:
        sys.exit(f"{source} has no {pattern}")
    destination.mkdir(parents=True, exist_ok=True)
    for file in files:
        shutil.copy(file, destination)


def owned_by_root(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    """When root unpacks an archive, tar restores the owners and modes, so they must not be the builder's."""
    entry.uid = entry.gid = 0
    entry.uname = entry.gname = "root"
    entry.mode = 0o755 if entry.mode & 0o100 else 0o644
    return entry


def pack(program: Path, notices: str, target: str, output: Path) -> Path:
    version = run(program, "--version").split()[1]
    name = f"leasehold-v{version}-{target}"
    archive = output / f"{name}.tar.gz"
    with tempfile.TemporaryDirectory() as work:
        root = Path(work, name)
        copy(program.parent, program.name, root / "bin")

        generated = Path(work, "generated")
        run(program, "generate", generated)
        for pattern, directory in GENERATED.items():
            copy(generated, pattern, root / directory)

        documents = root / "share/doc/leasehold"
        copy(PACKAGE, "LICENSE-*", documents)
        (documents / "THIRD-PARTY-NOTICES").write_text(notices, encoding="utf-8")

        output.mkdir(parents=True, exist_ok=True)
        with tarfile.open(archive, "w:gz", compresslevel=6) as tar:
            tar.add(root, name, filter=owned_by_root)
    return archive


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("--output", type=Path, default=Path("target/archive"), help="directory (default: %(default)s)")
    parser.add_argument("--profile", default="release", help="Cargo profile (default: %(default)s)")
    parser.add_argument("--target", help="a target whose programs this machine can run (default: the host)")
    arguments, options = parser.parse_known_args()
    options.append(f"--profile={arguments.profile}")
    if arguments.target:
        options.append(f"--target={arguments.target}")

    try:
        target = arguments.target or run("rustc", "--print=host-tuple")
        notices = third_party_notices()
        program = build(options)
        print(pack(program, notices, target, arguments.output))
    except (OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"build-archive.py: {error}")


if __name__ == "__main__":
    main()
