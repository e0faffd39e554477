#!/usr/bin/env bash
# Type-checks the workspace with its rust-version; with --command, only the command with its default features; with
# --targets, the core for Windows and macOS. Installs missing toolchains, and exits with 77 if one cannot be installed
# and no check failed. check-cross.sh covers the stores.
set -euo pipefail
cd "$(dirname "$0")/.."
source scripts/toolchain.sh

# What is checked here has artifacts of its own, so that nothing else is built again.
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-target}/platforms

# with_oldest_rust CARGO_OPTION...
with_oldest_rust() {
  local version
  version=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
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
  check with_oldest_rust --package lock-cli
else
  check with_oldest_rust --workspace --all-features
fi
exit "$result"
