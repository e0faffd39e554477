#!/usr/bin/env bash
# Checks what leasehold's features enable in crates that an application shares with it. Nothing is compiled.
set -euo pipefail
cd "$(dirname "$0")/.."

# Prints each crate of a build as `NAME`, and each of its features as `NAME/FEATURE`. Takes options of `cargo tree`.
enabled() {
  cargo tree --quiet --edges normal,build --prefix none --format '{p}|{f}' "$@" | awk -F'|' '{
    split($1, package, " "); print package[1]
    sub(/ \(\*\)$/, "", $2); count = split($2, features, ",")
    for (i = 1; i <= count; i++) print package[1] "/" features[i]
  }' | sort -u
}
with() { enabled --locked --package leasehold --no-default-features --features "$1"; }

status=0
wrong() { echo "features: ${*//$'\n'/ }" >&2; status=1; }
# forbid FEATURES PATTERN
forbid() {
  local tree found
  tree=$(with "$1")
  if found=$(grep -Ex "$2" <<<"$tree"); then wrong "$1 enables $found"; fi
}

# Everything that changes how the application's own TLS or SQLite behaves.
ring='ring|rustls/ring'
aws='aws-lc-rs|rustls/aws_lc_rs'
overrides='redis/.*tls.*|sqlx-core/.*native-roots|tonic/tls-.*-roots|sqlx-mysql/rsa|libsqlite3-sys/bundled|k8s-openapi'
overrides+='|mongodb/(.*tls.*|bson-.)|serde_json/preserve_order'
choices="$ring|$aws|$overrides|webpki-roots|sqlx-core/_tls-.*"

base=$(sed -n 's/^\([a-z0-9]*-base\) = .*/\1/p' Cargo.toml | paste -sd,),sqlx-pool,redis-connection,etcd-client,http,object-store
forbid "$base" "$choices"
forbid mongodb mongodb/bson-3
forbid redis,redis-connection 'redis/.*tls.*'
forbid "$base,tls-ring" "$aws|$overrides"
forbid "$base,tls-aws-lc-rs" "$ring|$overrides"

# Released programs rely on these, through a feature of leasehold or a store crate's default features.
while read -r feature crate expected; do
  for tree in "$(with "$feature")" "$(enabled --locked --package "$crate")"; do
    for item in $expected; do
      grep -qx "$item" <<<"$tree" || wrong "$feature or $crate no longer enables $item"
    done
  done
done <<'LIST'
azure lock-object-store rustls/ring
consul lock-consul rustls/ring
etcd lock-etcd rustls/ring etcd-client/tls etcd-client/tls-roots
kubernetes lock-kubernetes rustls/ring kube-client/rustls-tls
mongodb lock-mongodb mongodb/rustls-tls mongodb/dns-resolver
mysql lock-mysql rustls/ring sqlx/tls-rustls-ring-native-roots sqlx/mysql-rsa
nats lock-nats rustls/ring
postgres lock-postgres rustls/ring sqlx/tls-rustls-ring-native-roots
redis lock-redis rustls/ring
s3 lock-object-store rustls/ring object_store/ring
sqlite lock-sqlite rusqlite/bundled
zk lock-zk rustls/ring zookeeper-client/tls
LIST
# Those programs choose the API version in this release of k8s-openapi.
[ "$(cargo tree --quiet --locked --package leasehold --features kubernetes --edges normal --invert k8s-openapi --depth 0 |
  cut -d. -f1,2)" = "k8s-openapi v0.29" ] || wrong "kubernetes no longer uses k8s-openapi 0.29"

# Each host application resolves with leasehold, which makes no choice in a crate that the application already has.
for manifest in tests/hosts/*/Cargo.toml; do
  grep -q '^\[workspace\]' "$manifest" || continue
  cp Cargo.lock "$(dirname "$manifest")"
  before=$(enabled --manifest-path "$manifest" --no-default-features)
  after=$(enabled --manifest-path "$manifest")
  for item in $(comm -13 <(echo "$before") <(echo "$after") | grep -Ex "$choices" | grep /); do
    if grep -qx "${item%/*}" <<<"$before"; then wrong "leasehold enables $item in $manifest"; fi
  done
done

[ "$status" = 0 ] && echo "features: as they should be"
exit "$status"
