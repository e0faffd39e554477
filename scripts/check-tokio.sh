#!/usr/bin/env bash
# Tests the end of a runtime with the oldest and the newest tokio that Cargo.toml allows. The engine relies on three
# things that tokio does not promise; see client/engine/runtime_end.rs and `is_ending` in support/runtime.rs, in lock-core/src:
#
# - it drops all tasks before it stops its timers;
# - it then wakes those timers, before the end is over;
# - while it drops its tasks, it cancels a new one at once.
set -euo pipefail
cd "$(dirname "$0")/.."

repository=$PWD
CARGO_TARGET_DIR=$(realpath -m "${CARGO_TARGET_DIR:-target}/tokio")
export CARGO_TARGET_DIR CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=false

oldest=$(sed -n 's/^tokio = { version = "\([0-9.]*\)".*/\1/p' Cargo.toml)
[ -n "$oldest" ] || { echo "Cargo.toml has no line that starts with: tokio = { version =" >&2; exit 1; }
[[ $oldest == *.*.* ]] || oldest=$oldest.0

# A separate package builds only lock-core and these tests, and leaves the checkout's Cargo.lock alone.
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cp Cargo.lock "$work"
cd "$work"
cat >Cargo.toml <<EOF
[package]
name = "runtime-end"
edition = "2024"

[[test]]
name = "runtime_end"
path = "$repository/lock-core/tests/runtime_end/mod.rs"

[dependencies]
lock-core = { path = "$repository/lock-core", features = ["net", "test-util"] }
tokio = { version = "$oldest", features = ["rt-multi-thread"] }

[workspace]
EOF

# test_with [OPTION...]: runs the tests with the tokio that `cargo update` selects with these options.
test_with() {
  cargo update --quiet tokio "$@"
  cargo tree --quiet --package tokio --depth 0
  # The tests mostly wait.
  cargo test --quiet -- --test-threads=8
}

test_with --precise "$oldest"
test_with
