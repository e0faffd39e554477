#!/usr/bin/env bash
# Installs the current server releases that the full tier tests beside Debian's. `lock_testkit::Release` finds them.
# With --cloud, installs only Kubernetes and MinIO, and with --mongodb or --nats only that server.
set -euo pipefail

fail() { printf 'test.sh: %s\n' "$*" >&2; exit 1; }

# PostgreSQL does not run as root, and its user cannot read root's home.
if [ "$(id -u)" = 0 ]; then cache=/var/cache; else cache=${XDG_CACHE_HOME:-$HOME/.cache}; fi
servers=$cache/leasehold/servers

from_conda() {
  command -v micromamba >/dev/null ||
    fail "this server comes from conda-forge; install micromamba and put it on the PATH"
  micromamba create --quiet --yes --prefix "$directory" --override-channels --channel conda-forge "$@"
}

# There is no lock file, so a date fixes the versions of the dependencies.
from_npm() {
  npm install --global --prefix "$directory" --before 2027-01-01 --ignore-scripts --no-audit --no-fund "$1"
}

# conda-forge has only etcd 3.4.
build_etcd() {
  mkdir -p "$directory/source"
  cd "$directory/source"
  cat >main.go <<'GO'
package main

import (
	"os"

	"go.etcd.io/etcd/server/v3/etcdmain"
)

func main() { etcdmain.Main(os.Args) }
GO
  go mod init etcd
  go get "go.etcd.io/etcd/server/v3@v$1"
  CGO_ENABLED=0 GOGC=400 go build -mod=mod -buildvcs=false -gcflags='all=-N -l -dwarf=false' -ldflags='-s -w' -o ../bin/etcd .
}

# Debian's is too old, and conda-forge has none. The benchmarks use it too, so it is optimised.
build_nats() {
  GOBIN=$directory/bin CGO_ENABLED=0 GOGC=400 go install -ldflags='-s -w' "github.com/nats-io/nats-server/v2@v$1"
}

fetch_zookeeper() {
  local dependency group artifact version
  mkdir -p "$directory"
  cd "$directory"
  {
    echo '<project><modelVersion>4.0.0</modelVersion><groupId>test</groupId><artifactId>zookeeper</artifactId>'
    echo '<version>1</version><dependencies>'
    # The server needs the last two, but does not declare them for run time.
    for dependency in "org.apache.zookeeper:zookeeper:$1" io.dropwizard.metrics:metrics-core:4.1.12.1 \
      org.xerial.snappy:snappy-java:1.1.10.5; do
      IFS=: read -r group artifact version <<<"$dependency"
      echo "<dependency><groupId>$group</groupId><artifactId>$artifact</artifactId><version>$version</version></dependency>"
    done
    echo '</dependencies></project>'
  } >pom.xml
  mvn --quiet --batch-mode -DoutputDirectory=jars dependency:copy-dependencies
}

install() {
  local directory=$servers/$1
  [ ! -e "$directory/installed" ] || return 0
  echo "installing $1 into $servers (once)"
  rm -rf "$directory"
  mkdir -p "$servers"
  # `set -e` has no effect inside a condition, so the status is tested afterwards.
  set +e
  (set -e && "${@:2}") >"$directory.log" 2>&1
  local status=$?
  set -e
  [ $status = 0 ] || fail "$1 could not be installed: $(tail -n 5 "$directory.log")"
  touch "$directory/installed"
}

selection=${1:---full}
is_selected() { [ "$selection" = "$1" ] || [ "$selection" = --full ]; }

if is_selected --nats; then install nats-2.15 build_nats 2.15.3; fi
if is_selected --mongodb; then install mongodb-8 from_conda mongodb=8; fi
if is_selected --cloud; then
  install kubernetes-1.34 from_conda kubernetes-server=1.34
  install minio-2025 from_conda minio-server=2025
fi
is_selected --full || exit 0
install azurite-3.35 from_npm azurite@3.35.0
install valkey-9 from_conda valkey-server=9
install redis-8 from_conda redis-server=8
install kvrocks-2.14 from_conda kvrocks=2.14
install postgres-18 from_conda postgresql=18
install mysql-8.4 from_conda mysql-server=8.4 mysql-client=8.4
install mysql-9 from_conda mysql-server=9 mysql-client=9
install zk-3.9 fetch_zookeeper 3.9.6
install etcd-3.7 build_etcd 3.7.4
# The oldest versions that the stores accept.
install mongodb-5.0 from_conda mongodb=5.0
install nats-2.10 build_nats 2.10.23
