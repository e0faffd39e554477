#!/usr/bin/env python3
"""Fails if a crate's machine code exceeds its budget, and prints the functions that take the most.

It measures the debug build that the tests use, so it compiles nothing more. That build shows each copy of a generic
function. `scripts/feature-cost.py --build` measures a release build.
"""

import json
import subprocess
import sys
from collections import Counter
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent

# In KiB, with Rust 1.95 on x86-64. The command's size includes its dependencies.
# After a deliberate change, copy the new size from the output.
MEASURED = {
    "lock-cas": 123,
    "lock-cli": 66288,
    "lock-consul": 2106,
    "lock-core": 6148,
    "lock-etcd": 2763,
    "lock-fence": 117,
    "lock-kubernetes": 2150,
    "lock-mongodb": 1970,
    "lock-mysql": 1746,
    "lock-nats": 2532,
    "lock-object-store": 3631,
    "lock-postgres": 2300,
    "lock-redis": 1917,
    "lock-sql": 70,
    "lock-sqlite": 940,
    "lock-zk": 2196,
}
SPARE_PERCENT = 15
SHOWN_FUNCTIONS = 10


def build() -> dict[str, str]:
    """Builds the command as the tests do. Returns the library or executable of each crate, by its directory."""
    command = ["cargo", "test", "--quiet", "--locked", "--workspace", "--all-features", "--test=crashes", "--no-run"]
    output = subprocess.check_output([*command, "--message-format=json-render-diagnostics"], cwd=ROOT, text=True)
    files: dict[str, str] = {}
    for message in map(json.loads, output.splitlines()):
        if message["reason"] == "compiler-artifact" and not message["profile"]["test"]:
            files[Path(message["manifest_path"]).parent.name] = message["filenames"][0]
    return files


def function_sizes(file: str) -> Counter[str]:
    """The bytes of each function, with all its copies."""
    command = ["nm", "--print-size", "--demangle", "--defined-only", file]
    symbols = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    sizes: Counter[str] = Counter()
    for line in symbols.splitlines():
        match line.split(maxsplit=3):
            case [_, size, "t" | "T" | "W", name]:
                sizes[name] += int(size, 16)
    if not sizes:
        sys.exit(f"{file} has no symbols; build it without stripping them")
    return sizes


def main() -> int:
    files = build()
    status = 0
    for crate, measured in MEASURED.items():
        sizes = function_sizes(files[crate])
        total = sizes.total() // 1024
        budget = measured * (100 + SPARE_PERCENT) // 100
        print(f"{crate}: {total} KiB of {budget}")
        if total > budget:
            status = 1
            print("  over its budget; see Code in CONTRIBUTING.md. The largest functions:")
            for name, size in sizes.most_common(SHOWN_FUNCTIONS):
                print(f"  {size // 1024:5} KiB {name}")
    return status


if __name__ == "__main__":
    sys.exit(main())
