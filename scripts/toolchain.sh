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

# use_conda_rust VERSION [TARGET]
use_conda_rust() {
  local prefix=${XDG_CACHE_HOME:-$HOME/.cache}/leasehold/rust-$1${2:+-$2}
  if [ ! -e "$prefix/installed" ]; then
    rm -rf "$prefix"
    micromamba create --quiet --yes --prefix "$prefix" --override-channels --channel conda-forge \
      "rust=$1" ${2:+"rust-std-$2=$1"} >/dev/null 2>&1 || return
    touch "$prefix/installed"
  fi
  export PATH=$prefix/bin:$PATH
}

# use_rust VERSION
use_rust() {
  [[ $(rustc --version) != "rustc $1."* ]] || return 0
  if rustup run "$1" cargo --version >/dev/null 2>&1 ||
    rustup toolchain install "$1" --profile minimal --no-self-update >/dev/null 2>&1; then
    export RUSTUP_TOOLCHAIN=$1
  else
    use_conda_rust "$1"
  fi
}

# use_target TARGET
use_target() {
  [ -d "$(rustc --print target-libdir --target "$1")" ] || rustup target add "$1" >/dev/null 2>&1 || use_conda_rust 1.100 "$1"
}

# workflow_commands JOB: prints the arguments of each cargo command in that job of the CI workflow. Fails if it has none.
workflow_commands() {
  sed -n "/^  $1:\$/,/^  [a-z]/s/^ *- run: cargo //p" .github/workflows/ci.yml | grep . ||
    { echo "the job \"$1\" of .github/workflows/ci.yml has no cargo command" >&2; return 1; }
}
