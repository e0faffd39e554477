#!/usr/bin/env bash
# count.sh LINUX_COMMAND WINDOWS_PROGRAM: both increment one file under one lock, on a temporary Redis and then on a
# temporary PostgreSQL. No increment may be lost. check-wine.sh builds the programs, and sets Wine's variables.
set -euo pipefail

readonly LINUX_COMMAND=$1 WINDOWS_PROGRAM=$2 LINUX_TURNS=50

fail() { echo "count.sh: $*" >&2; exit 1; }

free_port() { python3 -c 'import socket; print(socket.create_server(("127.0.0.1", 0)).getsockname()[1])'; }

wait_until() {
  local deadline=$((SECONDS + 120))
  until "$@" >/dev/null 2>&1; do
    ((SECONDS < deadline)) || fail "this still fails after two minutes: $*"
    sleep 0.1
  done
}

count_on() {
  local url="$1?connect_timeout=30s&response_timeout=30s" windows turns
  rm -f stop windows-turns
  echo 0 >counter
  timeout 300 "$WINE" "$WINDOWS_PROGRAM" "$url" &
  windows=$!
  # The Windows program starts first and stops last, so it competes for every turn.
  wait_until test -e windows-turns
  for _ in $(seq $LINUX_TURNS); do
    # shellcheck disable=SC2016 # The inner shell expands it.
    "$LINUX_COMMAND" -q --store "$url" run --wait 1m counter -- sh -c 'n=$(cat counter); sleep 0.02; echo $((n + 1)) >counter'
  done
  touch stop
  wait $windows
  turns=$(<windows-turns)
  echo "${url%%:*}: $turns turns under Wine and $LINUX_TURNS on Linux counted to $(<counter)"
  [ "$(<counter)" = $((turns + LINUX_TURNS)) ] || fail "increments were lost"
}

work=$(mktemp -d)
trap 'jobs -pr | xargs -r kill || :; wait; rm -rf "$work"' EXIT
cd "$work"

port=$(free_port)
redis-server --bind 127.0.0.1 --port "$port" --loglevel warning &
wait_until redis-cli -h 127.0.0.1 -p "$port" ping
count_on "redis://127.0.0.1:$port"

servers=(/usr/lib/postgresql/*/bin/postgres)
bin=$(dirname "${servers[-1]}")
as_owner=()
# PostgreSQL refuses to run as root.
if [ "$(id -u)" = 0 ]; then
  chown postgres .
  as_owner=(setpriv --reuid postgres --regid postgres --clear-groups)
fi
"${as_owner[@]}" "$bin/initdb" --no-sync --auth trust --username app data >/dev/null
port=$(free_port)
"${as_owner[@]}" "$bin/postgres" -D data -h 127.0.0.1 -p "$port" -k "$work" &
wait_until "$bin/pg_isready" -U app -d postgres -h 127.0.0.1 -p "$port"
"$LINUX_COMMAND" init "postgres://app@127.0.0.1:$port/postgres"
count_on "postgres://app@127.0.0.1:$port/postgres"
