#!/usr/bin/env bash
# Type-checks the library with no feature and with each feature alone, and the command without stores.
set -euo pipefail
cd "$(dirname "$0")/.."

check() {
  echo "${1:-no feature}"
  cargo check --quiet --locked --package leasehold --features "$1"
}

check ""
features=$(awk '/^\[/ { on = $0 == "[features]" } on && /^[a-z]/ { print $1 }' Cargo.toml)
for feature in $features; do
  case $feature in
    default | *-base | tls-*) ;;
    # These do nothing without a store.
    sqlx-pool) check sqlx-pool,postgres-base,mysql-base ;;
    etcd-client) check etcd-client,etcd-base ;;
    redis-connection) check redis-connection,redis-base ;;
    *) check "$feature" ;;
  esac
done
# `mongodb-base` needs an application's driver, so tests/hosts checks it.
check "$(sed -n 's/^\([a-z0-9]*-base\) = .*/\1/p' Cargo.toml | grep -vx mongodb-base | paste -sd,)"
cargo check --quiet --locked --package lock-cli --no-default-features
