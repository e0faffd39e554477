#!/usr/bin/env bash
# Type-checks each crate with its own rust-version; with --command, only the command with its default features; with
# --targets, the core for Windows and macOS. Installs missing toolchains, and exits with 77 if one cannot be installed
# and no check failed. check-cross.sh covers the stores.
set -euo pipefail
cd "$(dirname "$0")/.."
source scripts/toolchain.sh

# What is checked here has artifacts of its own, so that nothing else is built again.
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-target}/platforms

# Prints a line for each rust-version of the workspace: the version, then the cargo options that select its crates with
# every feature that needs no newer crate. Those for aws-lc would only add a long C build.
selections() {
  cargo metadata --locked --no-deps --format-version 1 | python3 -c '
import json, sys

crates = {crate["name"]: crate for crate in json.load(sys.stdin)["packages"] if crate["rust_version"]}
needs = lambda name: [int(part) for part in crates[name]["rust_version"].split(".")]

def enabled(name, feature):
    """The workspace crates that a feature turns on."""
    for item in crates[name]["features"].get(feature, []):
        other, _, its_feature = item.removeprefix("dep:").partition("/")
        if other in crates:
            yield from [other, *enabled(other, its_feature)]
        elif item in crates[name]["features"]:
            yield from enabled(name, item)

for version in sorted({crate["rust_version"] for crate in crates.values()}):
    names = [name for name in crates if crates[name]["rust_version"] == version]
    features = [f"{name}/{feature}" for name in names for feature in crates[name]["features"]
                if "aws-lc" not in feature and all(needs(other) <= needs(name) for other in enabled(name, feature))]
    print(version, *(f"--package={name}" for name in names), "--features=" + ",".join(features))'
}

# with_rust VERSION CARGO_OPTION...: one run for all crates of a version, so that they share their dependencies.
with_rust() {
  local version=$1
  shift
  use_rust "$version" || not_checked "Rust $version"
  cargo check --quiet --locked "$@"
  echo "the selected crates type-check with Rust $version"
}

core_for() {
  use_target "$1" || not_checked "the core for $1"
  cargo check --quiet --locked --package leasehold --features blocking,metrics,test-util --target "$1"
  echo "leasehold without stores type-checks for $1"
}

# Each check selects its toolchain in a subshell. `set -e` has no effect inside a condition, so the status is tested
# afterwards.
result=0
check() {
  set +e
  (set -e; "$@")
  local status=$?
  set -e
  case $status in
    0) ;;
    "$NOT_CHECKED") result=$status ;;
    *) exit "$status" ;;
  esac
}

scripts/install-test-tools.sh --build
if [ "${1:-}" = --targets ]; then
  check core_for x86_64-pc-windows-gnu
  check core_for aarch64-apple-darwin
elif [ "${1:-}" = --command ]; then
  check with_rust "$(sed -n 's/^rust-version = "\(.*\)"/\1/p' lock-cli/Cargo.toml)" --package lock-cli
else
  selected=$(selections)
  while read -ra selection; do
    check with_rust "${selection[@]}" </dev/null
  done <<<"$selected"
fi
exit "$result"
