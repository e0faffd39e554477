#!/usr/bin/env bash
# Type-checks the library without stores for Windows and macOS. check-cross.sh covers the stores.
# Installs the missing targets, and exits with 77 if one cannot be installed.
set -euo pipefail
cd "$(dirname "$0")/.."
source scripts/toolchain.sh

# The toolchain may be another build of Rust, whose artifacts must not replace the usual ones.
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-target}/platforms

# Each target may select its own toolchain, so it gets a subshell.
for target in x86_64-pc-windows-gnu aarch64-apple-darwin; do (
  use_target $target || not_checked "the core for $target"
  cargo check --quiet --locked --package leasehold --features blocking,metrics,test-util --target $target
  echo "leasehold without stores type-checks for $target"
) done
