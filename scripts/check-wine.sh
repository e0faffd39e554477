#!/usr/bin/env bash
# Builds for Windows, and runs the result under Wine. Without arguments, it runs all these checks:
#
#   readme    the README's first example, with the dependencies shown above it
#   workflow  the cargo commands of the workflow's Windows job, which include SQLite's conformance suite
#   counter   a counter that a Windows program and the Linux command share, on Redis and on PostgreSQL
#   command   that the command has one compiler error, which recommends WSL
#
# Exits with 77 if the Rust target cannot be installed. LEASEHOLD_CROSS_TARGET_DIR sets the build directory.
# LEASEHOLD_LINUX_COMMAND names a built command with both stores, which saves building one.
set -euo pipefail
cd "$(dirname "$0")/.."
source scripts/toolchain.sh

readonly TARGET=x86_64-pc-windows-gnu
export WINE=/usr/lib/wine/wine64
CARGO_TARGET_DIR=$(realpath -m "${LEASEHOLD_CROSS_TARGET_DIR:-${CARGO_TARGET_DIR:-target}/cross}")
export CARGO_TARGET_DIR CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=false CFLAGS=-O0
export CARGO_TARGET_X86_64_PC_WINDOWS_GNU_RUNNER=$WINE
# Microsoft's linker gives the main thread 1 MiB of stack, which is less than this one's default.
export CARGO_TARGET_X86_64_PC_WINDOWS_GNU_RUSTFLAGS=-Clink-arg=-Wl,--stack,1048576
# The overrides keep Wine from downloading Mono and Gecko, and from changing the user's menus.
export WINEPREFIX=$CARGO_TARGET_DIR/wine WINEDEBUG=-all WINEDLLOVERRIDES='mscoree,mshtml,winemenubuilder.exe=' LC_ALL=C.UTF-8
readonly PROGRAMS=$CARGO_TARGET_DIR/$TARGET/debug

fail() { echo "check-wine.sh: $*" >&2; exit 1; }

prepare_wine() {
  local library=$WINEPREFIX/drive_c/windows/system32/bcryptprimitives.dll
  mkdir -p "$WINEPREFIX"
  [ -e "$library" ] || $WINE wineboot --init
  # Newer versions of Wine have created it by now.
  [ -e "$library" ] || x86_64-w64-mingw32-gcc -shared -o "$library" scripts/wine/random.c -lbcrypt
}

# readme_block LANGUAGE: prints the first code block in that language.
readme_block() {
  sed -n "/^\`\`\`$1\$/,\$ { /^\`\`\`\$/q; /^\`\`\`/!p }" README.md
}

# build_program NAME [CARGO_OPTION...]: builds the source on standard input as a new user's package.
build_program() {
  local package=$work/$1
  mkdir -p "$package/src"
  cat >"$package/src/main.rs"
  cp Cargo.lock "$package"
  printf '[workspace]\n[package]\nname = "%s"\nedition = "2024"\n' "$1" >"$package/Cargo.toml"
  readme_block toml | sed "s|\.\./leasehold|$PWD|" >>"$package/Cargo.toml"
  cargo build --quiet --manifest-path "$package/Cargo.toml" --target $TARGET "${@:2}"
}

check_readme() {
  local output
  readme_block rust | build_program readme
  output=$(cd "$work" && timeout 120 $WINE "$PROGRAMS/readme.exe")
  [[ $output = *"I hold the lock"* ]] || fail "the README's example printed \"$output\""
}

check_workflow() {
  local commands words
  commands=$(workflow_commands windows)
  while read -ra words; do
    CARGO_BUILD_TARGET=$TARGET cargo "${words[@]}" </dev/null
  done <<<"$commands"
}

check_counter() {
  local command=${LEASEHOLD_LINUX_COMMAND:-}
  build_program counter --features leasehold/postgres,leasehold/redis <scripts/wine/counter.rs
  if [ -z "$command" ]; then
    cargo build --quiet --locked --package lock-cli --features postgres,redis
    command=$CARGO_TARGET_DIR/debug/leasehold
  fi
  scripts/wine/count.sh "$(realpath "$command")" "$PROGRAMS/counter.exe"
}

check_command() {
  local output
  if output=$(cargo check --quiet --locked --color never --package lock-cli --target $TARGET 2>&1); then
    fail "the command compiles for Windows"
  fi
  [[ $output = *WSL*"due to 1 previous error"* ]] || fail "expected one error that recommends WSL, but got: $output"
}

[ $# -gt 0 ] || set -- readme workflow counter command
for check; do
  declare -F "check_$check" >/dev/null || fail "unknown check \"$check\"; give readme, workflow, counter or command"
done
use_target $TARGET || not_checked "the Windows build under Wine"
scripts/install-test-tools.sh --wine

work=$(mktemp -d)
# Wine's server outlives its last program. This stops only the one for our WINEPREFIX.
trap '/usr/lib/wine/wineserver --kill || :; rm -rf "$work"' EXIT
prepare_wine
for check; do
  "check_$check"
  echo "passed for $TARGET: $check"
done
