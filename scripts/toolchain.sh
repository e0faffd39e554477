# shellcheck shell=bash
# Sourced by the platform checks. Selects a Rust toolchain for the current shell, installing it with rustup or else
# from conda-forge.

# The exit code of a check whose toolchain could not be installed.
readonly NOT_CHECKED=77

# not_checked WHAT: ends the current shell.
not_checked() {
  echo "NOT CHECKED: $1; neither rustup nor micromamba could install the toolchain" >&2
  exit "$NOT_CHECKED"
}

# use_conda_target TARGET
use_conda_target() {
  local version prefix
  version=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
  prefix=${XDG_CACHE_HOME:-$HOME/.cache}/leasehold/rust-$version-$1
  if [ ! -e "$prefix/installed" ]; then
    rm -rf "$prefix"
    micromamba create --quiet --yes --prefix "$prefix" --override-channels --channel conda-forge \
      "rust=$version" "rust-std-$1=$version" >/dev/null 2>&1 || return
    touch "$prefix/installed"
  fi
  export PATH=$prefix/bin:$PATH
}

# use_target TARGET
use_target() {
  [ -d "$(rustc --print target-libdir --target "$1")" ] || rustup target add "$1" >/dev/null 2>&1 || use_conda_target "$1"
}

# workflow_commands JOB: prints the arguments of each cargo command in that job of the CI workflow. Fails if it has none.
workflow_commands() {
  sed -n "/^  $1:\$/,/^  [a-z]/s/^ *- run: cargo //p" .github/workflows/ci.yml | grep . ||
    { echo "the job \"$1\" of .github/workflows/ci.yml has no cargo command" >&2; return 1; }
}
