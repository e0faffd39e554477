#!/usr/bin/env bash
# Installs the servers and tools of the standard tier. With --full, also those of the full tier. With --build, only
# those that compile every crate. With --cloud, only those of the Kubernetes and S3 stores. With --consul, only Consul.
# With --nats or --mongodb, only those of that store. With --first, only those of plain `./test.sh`.
# With --wine, only those of check-wine.sh. Rust, Python, Go, the JDK and Maven must be there already.
set -euo pipefail
cd "$(dirname "$0")/.."

fail() { printf 'test.sh: %s\n' "$*" >&2; exit 1; }

# Each entry is a command or a file pattern, and the Debian package that has it. Where Debian splits a server, the
# package is the one that does not start a service.
needed_to_build=(
  cc:gcc
  protoc:protobuf-compiler
  /usr/include/google/protobuf/descriptor.proto:libprotobuf-dev
)
needed_by_first_tier=(
  "${needed_to_build[@]}"
  flock:util-linux
  unshare:util-linux
  setpriv:util-linux
  mount:mount
  kill:procps
  timeout:coreutils
  strace:strace
  redis-server:redis-server
  redis-cli:redis-tools
  etcd:etcd-server
  etcdctl:etcd-client
  '/usr/lib/postgresql/*/bin/postgres:postgresql'
  psql:postgresql-client
  java:default-jre-headless
  /usr/share/java/zookeeper.jar:libzookeeper-java
  /usr/share/java/netty-codec.jar:libnetty-java
  /usr/share/java/slf4j-nop.jar:libslf4j-java
)
needed=(
  "${needed_by_first_tier[@]}"
  faketime:faketime
  mkfs.ext4:e2fsprogs
  openssl:openssl
  redis-sentinel:redis-sentinel
  pgbouncer:pgbouncer
  mariadbd:mariadb-server-core
  mariadb-install-db:mariadb-server-core
  mariadb:mariadb-client-core
)
needed_by_cloud=(
  curl:curl
  openssl:openssl
  etcd:etcd-server
)
needed_by_mongodb=(
  /usr/lib/python3/dist-packages/pymongo:python3-pymongo
)
needed_by_wine=(
  "${needed_to_build[@]}"
  x86_64-w64-mingw32-gcc:gcc-mingw-w64-x86-64-win32
  /usr/lib/wine/wine64:wine64
  redis-server:redis-server
  '/usr/lib/postgresql/*/bin/postgres:postgresql'
)
needed_by_full=(
  "${needed_by_mongodb[@]}"
  curl:curl
  promtool:prometheus
  /usr/sbin/haproxy:haproxy
  /usr/sbin/pgpool:pgpool2
  /usr/sbin/ip:iproute2
  /usr/sbin/nft:nftables
  chromium:chromium
  chromedriver:chromium-driver
  systemd-analyze:systemd
  valgrind:valgrind
  sqlite3:sqlite3
  cron:cron
  git:git
  node:nodejs
  npm:npm
  pkg-config:pkg-config
  /usr/include/sqlite3.h:libsqlite3-dev
  /usr/include/openssl/ssl.h:libssl-dev
  /usr/lib/galera/libgalera_smm.so:galera-4
  # Other clients, which must exclude our locks.
  /usr/share/java/curator-recipes.jar:libcurator-recipes-java
  /usr/lib/python3/dist-packages/redis:python3-redis
  /usr/lib/python3/dist-packages/kazoo:python3-kazoo
  /usr/lib/python3/dist-packages/yaml:python3-yaml
)

case $* in
  "") ;;
  --build) needed=("${needed_to_build[@]}") ;;
  --first) needed=("${needed_by_first_tier[@]}") ;;
  --cloud) needed=("${needed_by_cloud[@]}") ;;
  --consul) needed=() ;;
  --nats) needed=(curl:curl) ;;
  --mongodb) needed=("${needed_by_mongodb[@]}") ;;
  --wine) needed=("${needed_by_wine[@]}") ;;
  --full) needed+=("${needed_by_full[@]}") ;;
  *) fail "unknown argument \"$*\" for --install; give --first, --full, --consul, --mongodb, --nats, --cloud or nothing" ;;
esac

is_present() {
  case $1 in
    /*) compgen -G "$1" >/dev/null ;;
    # `type -P` ignores builtins such as `kill`.
    *) type -P "$1" >/dev/null ;;
  esac
}

install_packages() {
  local packages=() sudo=() entry
  for entry in "${needed[@]}"; do
    is_present "${entry%:*}" || packages+=("${entry##*:}")
  done
  [ ${#packages[@]} -gt 0 ] || return 0
  command -v apt-get >/dev/null || fail "install the equivalents of these Debian packages: ${packages[*]}"
  if [ "$(id -u)" != 0 ]; then
    sudo -n true 2>/dev/null || fail "packages are missing; as root, run: apt-get install ${packages[*]}"
    sudo=(sudo -n)
  fi
  echo "installing ${packages[*]}"
  "${sudo[@]}" apt-get -qq update >/dev/null
  "${sudo[@]}" env DEBIAN_FRONTEND=noninteractive apt-get -qq -y --no-install-recommends install "${packages[@]}" >/dev/null
}

# Debian has no Consul, so it is built once into the user's cache, where lock-testkit looks for it.
build_consul() {
  local version folder build
  version=$(sed -n 's|^require github.com/hashicorp/consul v||p' scripts/consul/go.mod)
  folder=${XDG_CACHE_HOME:-$HOME/.cache}/leasehold/consul-$version
  if command -v consul >/dev/null || [ -x "$folder/consul" ]; then return; fi
  echo "building Consul $version (once, a few minutes)"
  mkdir -p "$folder"
  # Go updates go.mod and go.sum, so it works on a copy.
  build=$(mktemp -d "$folder/build.XXXXXX")
  cp -R scripts/consul/. "$build"
  # Skipping optimisation and debug information shortens the build.
  if ! (cd "$build" && CGO_ENABLED=0 GOGC=400 go build -mod=mod -buildvcs=false -gcflags='all=-N -l -dwarf=false' \
    -ldflags='-s -w' -o consul github.com/hashicorp/consul) >"$folder/build.log" 2>&1; then
    tail -n 20 "$folder/build.log" >&2
    fail "Consul could not be built; see $folder/build.log"
  fi
  mv "$build/consul" "$folder/consul"
  rm -rf "$build"
}

# Debian's Python, Go, JDK and Maven are too old.
python3 -c 'import sys; sys.exit(sys.version_info < (3, 15))' 2>/dev/null || fail "the scripts need Python 3.15; install it as python3"
case $* in --consul | --nats | --full) is_present go || fail "Go is missing; install Go 1.27" ;; esac
case $* in --full) is_present javac || fail "javac is missing; install JDK 25" ;; esac
case $* in --full) is_present mvn || fail "Maven is missing; install Maven 3.10" ;; esac
install_packages
case $* in --consul | --full) build_consul ;; esac
case $* in --full | --cloud | --mongodb | --nats) scripts/install-current-servers.sh "$1" ;; esac
