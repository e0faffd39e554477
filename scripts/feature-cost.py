#!/usr/bin/env python3
"""Prints the cost of leasehold's features in a program that takes one lock, as a Markdown table.

    scripts/feature-cost.py FEATURES ...           the number of crates; nothing is compiled
    scripts/feature-cost.py --build FEATURES ...   also the CPU time of a cold release build, and the stripped size

FEATURES is a list such as `redis-base,tls-ring`, `none`, or `plain-redis` for a program that uses the `redis` crate
instead of leasehold. `--build` needs Linux and `strip`.

The programs share the directory `feature-cost` in the target directory. It keeps the CPU time of each compiled crate and
build script, so a crate that an earlier build compiled counts with its time from then. Delete it for a fresh measurement.
"""

import argparse
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
WORK = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve() / "feature-cost"
PLAIN_REDIS = "plain-redis"

MANIFEST = """\
[package]
name = "probe"
edition = "2024"

[workspace]

[dependencies]
tokio = { version = "1", features = ["macros", "rt-multi-thread"] }
"""

LEASEHOLD_PROGRAM = """\
#[tokio::main]
async fn main() -> leasehold::Result<()> {
    let url = std::env::args().nth(1).expect("a URL");
    let locks = leasehold::connect(url).await?;
    locks.lock("probe").run(async |_| println!("locked")).await
}
"""

REDIS_PROGRAM = """\
#[tokio::main]
async fn main() -> redis::RedisResult<()> {
    let url = std::env::args().nth(1).expect("a URL");
    let mut connection = redis::Client::open(url)?.get_multiplexed_async_connection().await?;
    redis::cmd("SET").arg(&["probe", "1", "NX", "PX", "30000"]).exec_async(&mut connection).await?;
    println!("locked");
    redis::cmd("DEL").arg("probe").exec_async(&mut connection).await
}
"""


def write_program(features: str) -> Path:
    """Writes the package of a program with these features and the workspace's dependency versions."""
    if features == PLAIN_REDIS:
        dependency = 'redis = { version = "1", default-features = false, features = ["tokio-comp"] }\n'
        program = REDIS_PROGRAM
    else:
        names = [] if features == "none" else features.split(",")
        dependency = f"leasehold = {{ path = {json.dumps(str(ROOT))}, features = {json.dumps(names)} }}\n"
        program = LEASEHOLD_PROGRAM
    package = WORK / "probe"
    (package / "src").mkdir(parents=True, exist_ok=True)
    (package / "Cargo.toml").write_text(MANIFEST + dependency)
    (package / "src/main.rs").write_text(program)
    shutil.copy(ROOT / "Cargo.lock", package)
    return package


def count_crates(package: Path) -> int:
    """The number of crates that the program depends on, including those that run only during the build."""
    command = ["cargo", "tree", "--quiet", "--edges", "normal,build", "--prefix", "none"]
    tree = subprocess.run(command, cwd=package, stdout=subprocess.PIPE, text=True, check=True).stdout
    crates = {tuple(line.split()[:2]) for line in tree.splitlines()}
    return len(crates) - 1


def children_cpu(pid: int) -> float:
    """The user and system seconds of the children that this process has waited for."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    user, system = fields[13:15]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


def build(package: Path) -> float:
    """Builds the program, and returns the CPU seconds of all its steps."""
    record = WORK / "cpu-seconds.json"
    seconds: dict[str, float] = json.loads(record.read_text()) if record.exists() else {}
    command = ["cargo", "build", "--quiet", "--release", "--jobs=1", "--message-format=json-render-diagnostics"]
    environment = {**os.environ, "CARGO_TARGET_DIR": str(WORK), "K8S_OPENAPI_ENABLED_VERSION": "1.33"}
    total = 0.0
    counted = 0.0
    with subprocess.Popen(command, cwd=package, env=environment, stdout=subprocess.PIPE, text=True) as cargo:
        # With one job, the time since the previous message belongs to the step that has just ended.
        for line in cargo.stdout or []:
            message = json.loads(line)
            if message["reason"] == "compiler-artifact":
                step = message["filenames"][0]
                has_run = not message["fresh"]
            elif message["reason"] == "build-script-executed":
                step = message["out_dir"]
                has_run = step not in seconds
            else:
                continue
            if has_run:
                used = children_cpu(cargo.pid)
                seconds[step] = used - counted
                counted = used
                record.write_text(json.dumps(seconds, indent=1))
            if step not in seconds:
                cargo.terminate()
                sys.exit(f"{step} was built without a record of its time; delete {WORK}")
            total += seconds[step]
    if cargo.returncode != 0:
        raise subprocess.CalledProcessError(cargo.returncode, command)
    return total


def stripped_bytes() -> int:
    """The size of the program that was built last. Its unstripped file stays, for `nm --size-sort`."""
    stripped = WORK / "probe-stripped"
    subprocess.run(["strip", "-o", stripped, WORK / "release/probe"], check=True)
    return stripped.stat().st_size


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--build", action="store_true")
    parser.add_argument("features", nargs="+", metavar="FEATURES")
    arguments = parser.parse_args()

    columns = ["Features", "Crates"]
    if arguments.build:
        columns += ["Build CPU", "Stripped size"]
    print("|", " | ".join(columns), "|")
    print("|---" * len(columns) + "|")
    for features in arguments.features:
        package = write_program(features)
        cells = [features, str(count_crates(package))]
        if arguments.build:
            cells.append(f"{build(package):.0f} s")
            cells.append(f"{stripped_bytes() / 1e6:.2f} MB")
        print("|", " | ".join(cells), "|", flush=True)


if __name__ == "__main__":
    try:
        main()
    except subprocess.CalledProcessError as error:
        sys.exit(f"`{' '.join(map(str, error.cmd[:2]))}` failed with exit code {error.returncode}")
