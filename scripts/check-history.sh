#!/usr/bin/env bash
# Checks a file of `leasehold torture --history` with Porcupine, against our model in porcupine/model.go.
#
#   scripts/check-history.sh [--timeout 5m] FILE
#
# Exits with 0 if it accepts the history, with 1 if it rejects it, and with 2 without a verdict, as after a timeout.
set -euo pipefail
scripts=$(dirname "$0")

command -v go >/dev/null || { echo "Go is missing; install Go 1.27" >&2; exit 2; }
# `go run` would turn every failure into exit code 1.
built=$(mktemp -d) || exit 2
trap 'rm -rf "$built"' EXIT
(cd "$scripts/porcupine" && go build -mod=readonly -buildvcs=false -o "$built/check-history" .) || exit 2
"$built/check-history" "$@"
