#!/usr/bin/env bash
# Installs what the tests need (on Debian and Ubuntu) and runs them. docs/internals/testing.md describes the tiers.
#
#   ./test.sh                     the core, the command's main paths, and Redis, Redlock, etcd, ZooKeeper, PostgreSQL and SQLite
#   ./test.sh --all-stores        the standard tier, which CI runs: also the other stores, all regression tests and the manual
#   ./test.sh STORE               the standard tier for one store
#   ./test.sh --full [STORE]      also load tests, more seeds, models, mutants and every deployment variant
#   ./test.sh --full --part PART  only one part: tests, load or releases; or platforms, the packaging step
#   ./test.sh --install [--full]  only install
#   ./test.sh -p CRATE [FILTER]   only the tests of this crate that have FILTER in their name
set -euo pipefail
cd "$(dirname "$0")"

fail() { printf 'test.sh: %s\n' "$*" >&2; exit 1; }

case ${1:-} in
  -h | --help) sed -n '2,10s/^# \{0,1\}//p' "$0" && exit ;;
  --install) exec scripts/install-test-tools.sh "${@:2}" ;;
esac
[ "$(uname -s)" = Linux ] || fail "the servers' tests need Linux; elsewhere, run: cargo test -p lock-core -p lock-sqlite --lib --test integration --test conformance"
command -v cargo >/dev/null || fail "Rust is missing; install it from https://rustup.rs"

# The user's settings for the command must not reach the tests.
unset LEASEHOLD_STORE LEASEHOLD_CONFIG LEASEHOLD_PROFILE LEASEHOLD_MOVE_FROM LEASEHOLD_LOG LEASEHOLD_DEADLINE
unset LEASEHOLD_NAME LEASEHOLD_HOLDER LEASEHOLD_TOKEN LEASEHOLD_REALM LEASEHOLD_SEQUENCER LEASEHOLD_HELD LEASEHOLD_PERIOD
unset LEASEHOLD_WEAK_REALMS

# As in .cargo/config.toml, because the runner starts the programs without cargo.
export LEASEHOLD_TEST_LONG_ENTRY_SECONDS=60
# Incremental data slows a first build and takes gigabytes. Set CARGO_INCREMENTAL=1 while you edit and test.
export CARGO_INCREMENTAL=${CARGO_INCREMENTAL:-0}

case " $* " in
  "  ") scripts/install-test-tools.sh --first ;;
  *" --full "*) scripts/install-test-tools.sh --full ;;
  *" --all-stores "* | *" lock-kubernetes "* | *" lock-object-store "* | *" leasehold "* | *" lock-cli "* | *" store-tests "*)
    scripts/install-test-tools.sh
    scripts/install-test-tools.sh --consul
    scripts/install-test-tools.sh --cloud
    scripts/install-test-tools.sh --nats
    scripts/install-test-tools.sh --mongodb
    ;;
  *" mongodb "* | *" lock-mongodb "*)
    scripts/install-test-tools.sh
    scripts/install-test-tools.sh --mongodb
    ;;
  *" nats "* | *" lock-nats "*)
    scripts/install-test-tools.sh
    scripts/install-test-tools.sh --nats
    ;;
  *" consul "* | *" lock-consul "*)
    scripts/install-test-tools.sh
    scripts/install-test-tools.sh --consul
    ;;
  *) scripts/install-test-tools.sh ;;
esac
exec python3 -B scripts/run-tests.py "$@"
