#!/usr/bin/env bash
# Type-checks the library with the oldest supported Rust, and its core for Windows and macOS. Installs missing
# toolchains, and exits with 77 if one cannot be installed and no check failed. check-cross.sh covers the stores.
set -euo pipefail
cd "$(dirname "$0")/.."
source scripts/toolchain.sh

# What is checked here has artifacts of its own, so that nothing else is built again.
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-target}/platforms

oldest=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)

# The stores whose crates promise the oldest Rust, as features of the facade.
stores() {
  grep -l "^rust-version = \"$oldest\"" lock-*/Cargo.toml | sed 's|^lock-\(.*\)/.*|\1|; s/object-store/s3/' |
    grep -xE 'consul|etcd|kubernetes|mysql|postgres|redis|s3|sqlite|zk'
}

# The dependencies that say they need a newer Rust, one a line.
too_new() {
  local features=$1
  cargo metadata --locked --format-version 1 --filter-platform x86_64-unknown-linux-gnu --features "$features" |
    python3 -c '
import json, subprocess, sys

oldest, features = sys.argv[1:]
tree = ["cargo", "tree", "--locked", "--package", "leasehold", "--features", features, "--edges", "normal,build"]
used = set(subprocess.check_output(tree + ["--prefix", "none", "--format", "{p}"], text=True).splitlines())
number = lambda version: [int(part) for part in version.split(".")][:2]
for package in json.load(sys.stdin)["packages"]:
    needs = package["rust_version"]
    name = "{name} v{version}".format(**package)
    if needs and number(needs) > number(oldest) and any(line.split(" (")[0] == name for line in used):
        print(name, "needs Rust", needs)' "$oldest" "$features"
}

oldest_rust() {
  local features found
  features=$(stores | paste -sd,),blocking,metrics,test-util
  if ! use_rust "$oldest"; then
    found=$(too_new "$features")
    [ -z "$found" ] || { echo "$found" >&2; exit 1; }
    not_checked "Rust $oldest (no dependency declares a newer one)"
  fi
  cargo check --quiet --locked --package leasehold --features "$features"
  echo "leasehold with $features type-checks with Rust $oldest"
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
check oldest_rust
check core_for x86_64-pc-windows-gnu
check core_for aarch64-apple-darwin
echo "the command and the stores are compiled for other systems only by ./test.sh --full"
exit "$result"
