#!/usr/bin/env bash
# Benchmarks every store beside its bare client and other locks, and generates docs/reference/performance.md.
#
#   scripts/compare.sh                      everything; under 20 minutes on a quiet machine, after the build
#   scripts/compare.sh --minutes 30         allow more time; what has not started by the limit is left out
#   scripts/compare.sh --page               only regenerate the page from docs/performance/figures.json
#   scripts/compare.sh --store redis,etcd   only these stores
#   scripts/compare.sh --only serial,fleet  only these workloads, of serial, names, fleet, crash and held
#   scripts/compare.sh --trial              one turn with little warm-up, to check that everything works
#
# The published page comes from one whole run, so the last three write to target/performance instead.
#
# To compare with an earlier build, set LEASEHOLD_BENCH_BASELINE to its benchmark executable, whose path
# `cargo bench -p store-benches --all-features --no-run` prints. Its results are printed and saved, but are not shown on the page.
set -euo pipefail
if [ -n "${LEASEHOLD_BENCH_BASELINE:-}" ]; then
  LEASEHOLD_BENCH_BASELINE=$(realpath -e "$LEASEHOLD_BENCH_BASELINE")
fi
cd "$(dirname "$0")/.."

out=docs
measures=1
options=()
for option in "$@"; do
  case $option in
    -h | --help) sed -n '2,14s/^# \?//p' scripts/compare.sh && exit ;;
    --page) measures=0 && continue ;;
    --minutes | [0-9]*) ;;
    *) out=target/performance ;;
  esac
  options+=("$option")
done
mkdir -p "$out/performance" "$out/reference"
data=$PWD/$out/performance/figures.json

measure() {
  ./test.sh --install
  scripts/install-test-tools.sh --consul
  scripts/install-test-tools.sh --cloud
  { type -P mvn && type -P javac; } >/dev/null ||
    echo "the JVM peers will be missing; as root, run: apt-get install maven default-jdk-headless"
  benches/peers/build
  cargo bench --locked --package store-benches --all-features --bench stores --no-run
  # A fleet behind the proxy needs more than the usual 1,024 file descriptors.
  ulimit -n "$(ulimit -Hn)"
  # On a disk, a store that syncs would measure the disk and little else.
  if [ -w /dev/shm ]; then
    directory=$(mktemp -d /dev/shm/leasehold.XXXXXX)
    trap 'rm -rf "$directory"' EXIT
    # Some servers run as other users.
    chmod 755 "$directory"
    export TMPDIR=$directory
  fi
  cargo bench --quiet --locked --package store-benches --all-features --bench stores -- --peers --data "$data" "${options[@]}"
}

[ "$measures" = 0 ] || measure
python3 -B scripts/performance/page.py "$data" "$out/reference/performance.md"
