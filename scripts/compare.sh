#!/usr/bin/env bash
# Benchmarks every store beside its bare client and other locks, and generates docs/reference/performance.md.
# After a change to a hot path, run it for that store with a baseline. Publish changed figures from an idle machine.
#
#   scripts/compare.sh                      all rates; about 30 minutes, or more with a baseline
#   scripts/compare.sh --idle               the calls of idle processes instead; about 10 minutes
#   scripts/compare.sh --features           every feature on ten stores instead, with a table of times and failed calls
#   scripts/compare.sh --minutes 90         allow more than 60; what has not started by the limit is left out
#   scripts/compare.sh --page               only regenerate the page from the figures in docs/performance
#   scripts/compare.sh --store redis,etcd   only these stores
#   scripts/compare.sh --only serial,fleet  only these workloads, of serial, names, fleet, command, overload, held and crash
#   scripts/compare.sh --alone              only leasehold and its baseline
#   scripts/compare.sh --trial              one short turn with little warm-up, to check that everything works
#
# The published page comes from whole runs, so the last four, and a run with a baseline, write to target/performance instead.
#
# `cargo bench -p store-benches --all-features --no-run` prints the path of a benchmark executable.
# Its command is the nearest file called `leasehold` in the directories above it.
#   LEASEHOLD_BENCH_BASELINE  an earlier build's executable, measured as one more client.
#                             The summary lists the workloads that have become slower.
#   LEASEHOLD_BENCH_PROGRAM   the executable to run; nothing is then installed or built
#   LEASEHOLD_BENCH_PEERS     the directory of the built peers, if not target/peers
#   TMPDIR                    where the servers keep their data, by default /var/tmp; it should be on a disk
set -euo pipefail
for variable in LEASEHOLD_BENCH_BASELINE LEASEHOLD_BENCH_PROGRAM LEASEHOLD_BENCH_PEERS; do
  if [ -n "${!variable:-}" ]; then
    path=$(realpath -e "${!variable}")
    export "$variable=$path"
  fi
done
cd "$(dirname "$0")/.."

out=docs
[ -z "${LEASEHOLD_BENCH_BASELINE:-}" ] || out=target/performance
measures=1
figures=figures.json
options=()
for option in "$@"; do
  case $option in
    -h | --help) sed -n '2,23s/^# \{0,1\}//p' scripts/compare.sh && exit ;;
    --page) measures=0 out=docs && continue ;;
    --idle) figures=idle.json ;;
    --features) figures=features.json ;;
    --minutes | [0-9]*) ;;
    *) out=target/performance ;;
  esac
  options+=("$option")
done
mkdir -p "$out/performance" "$out/reference"
data=$PWD/$out/performance/$figures

status=0
if [ "$measures" = 1 ]; then
  benchmark=("${LEASEHOLD_BENCH_PROGRAM:-}" --bench)
  if [ -z "${LEASEHOLD_BENCH_PROGRAM:-}" ]; then
    ./test.sh --install
    scripts/install-test-tools.sh --consul
    scripts/install-test-tools.sh --cloud
    scripts/install-test-tools.sh --nats
    scripts/install-test-tools.sh --mongodb
    { type -P mvn && type -P javac; } >/dev/null ||
      echo "the JVM peers will be missing; install JDK 25 and Maven 3.10"
    [ -n "${LEASEHOLD_BENCH_PEERS:-}" ] || benches/peers/build
    cargo build --locked --release --package lock-cli --features consul,etcd,kubernetes,mongodb,mysql,nats,postgres,redis,zk
    cargo bench --locked --package store-benches --all-features --bench stores --no-run
    benchmark=(cargo bench --quiet --locked --package store-benches --all-features --bench stores --)
  fi
  # A fleet behind the proxy needs more than the usual 1,024 file descriptors.
  ulimit -n "$(ulimit -Hn)"
  started=$(mktemp)
  trap 'rm -f "$started"' EXIT
  # /tmp is often in memory, where a sync costs nothing.
  TMPDIR=${TMPDIR:-/var/tmp} "${benchmark[@]}" --peers --data "$data" "${options[@]}" || status=$?
  # A run that failed halfway still gets its page, but an earlier run's figures do not.
  [ "$data" -nt "$started" ] || exit "$status"
fi
python3 -B scripts/performance/page.py "$out"
exit "$status"
