#!/usr/bin/env bash
# Type-checks for other systems, with Zig for the C code. Nothing is run; check-wine.sh does that for Windows.
#
#   scripts/check-cross.sh macos     type-checks the command with every store, and the workflow's macOS job, for aarch64-apple-darwin
#   scripts/check-cross.sh windows   type-checks the library with the network stores for x86_64-pc-windows-gnu
#
# Exits with 77 if the Rust target cannot be installed. LEASEHOLD_CROSS_TARGET_DIR sets the build directory.
set -euo pipefail
cd "$(dirname "$0")/.."
source scripts/toolchain.sh

CARGO_TARGET_DIR=$(realpath -m "${LEASEHOLD_CROSS_TARGET_DIR:-${CARGO_TARGET_DIR:-target}/cross}")
export CARGO_TARGET_DIR CARGO_INCREMENTAL=0 CFLAGS=-O0

install_tools() {
  local zig=$CARGO_TARGET_DIR/tools/zig
  scripts/install-test-tools.sh --build
  if [ ! -x "$zig/bin/cargo-zigbuild" ]; then
    python3 -m venv "$zig"
    "$zig/bin/pip" install --quiet --disable-pip-version-check 'ziglang==0.17.*' 'cargo-zigbuild==0.25.*'
  fi
  export PATH=$zig/bin:$PATH
}

case $* in
  macos)
    target=aarch64-apple-darwin
    use_target $target || not_checked "the command for $target"
    install_tools
    cargo-zigbuild check --quiet --locked --package lock-cli --features all-stores --target $target
    commands=$(workflow_commands macos)
    while read -r verb rest; do
      # The words after "--" are for the program.
      read -ra options <<<"${rest%% -- *}"
      if [ "$verb" = test ]; then options+=(--profile test); fi
      cargo-zigbuild check --quiet --target $target "${options[@]}" </dev/null
    done <<<"$commands"
    echo "the command and the workflow's macOS job type-check for $target; they were not linked or run"
    ;;
  windows)
    target=x86_64-pc-windows-gnu features=azure,consul,etcd,kubernetes,mongodb,mysql,nats,postgres,redis,s3,zk,blocking,metrics,test-util
    use_target $target || not_checked "the network stores for $target"
    install_tools
    AWS_LC_SYS_PREBUILT_NASM=1 cargo-zigbuild check --quiet --locked --package leasehold --features $features --target $target
    echo "leasehold with $features type-checks for $target; it was not linked or run"
    ;;
  *)
    echo "unknown system \"$*\"; give macos or windows" >&2
    exit 2
    ;;
esac
