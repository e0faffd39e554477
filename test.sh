#!/usr/bin/env bash
# Installs what the tests need (on Debian and Ubuntu) and runs them. CONTRIBUTING.md describes the tiers.
#
#   ./test.sh [STORE]             the standard tier, for one store or for all but Consul, Kubernetes and S3
#   ./test.sh --all-stores        also Consul, and the conformance suite on Kubernetes and S3
#   ./test.sh --full [STORE]      also load tests, histories, models, mutants and every deployment variant
#   ./test.sh --install [--full]  only install
#   ./test.sh -p CRATE ...        pass the arguments to `cargo test`
set -euo pipefail
cd "$(dirname "$0")"

fail() { printf 'test.sh: %s\n' "$*" >&2; exit 1; }

case ${1:-} in
  -h | --help) sed -n '2,8s/^# \?//p' "$0" && exit ;;
  --install) exec scripts/install-test-tools.sh "${@:2}" ;;
esac
[ "$(uname -s)" = Linux ] || fail "the servers' tests need Linux; run \`cargo test\` for the others"
command -v cargo >/dev/null || fail "Rust is missing; install it from https://rustup.rs"

# The user's settings for the command must not reach the tests.
unset LEASEHOLD_STORE LEASEHOLD_CONFIG LEASEHOLD_PROFILE LEASEHOLD_MOVE_FROM LEASEHOLD_LOG LEASEHOLD_DEADLINE
unset LEASEHOLD_NAME LEASEHOLD_HOLDER LEASEHOLD_TOKEN LEASEHOLD_REALM LEASEHOLD_SEQUENCER LEASEHOLD_HELD LEASEHOLD_PERIOD

case ${1:-} in
  --full)
    scripts/install-test-tools.sh --full
    LEASEHOLD_RELEASES=$(scripts/build-releases.sh)
    export LEASEHOLD_RELEASES
    ;;
  --all-stores)
    scripts/install-test-tools.sh
    scripts/install-test-tools.sh --consul
    scripts/install-test-tools.sh --cloud
    ;;
  consul)
    scripts/install-test-tools.sh
    scripts/install-test-tools.sh --consul
    ;;
  -*)
    scripts/install-test-tools.sh
    # Consul takes minutes to build, so it is installed only for packages that have tests on it.
    if [[ " $* " =~ consul|lock-cli|store-tests|--workspace|\ --all\  ]]; then scripts/install-test-tools.sh --consul; fi
    exec cargo test --all-features --locked "$@"
    ;;
  *) scripts/install-test-tools.sh ;;
esac
exec python3 -B scripts/run-tests.py "$@"
