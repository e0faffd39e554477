#!/usr/bin/env bash
# Tries the README's commands where nothing is but Debian, a C compiler, git, Rust and Python: in a bare root of Debian 12.
#
#   scripts/fresh-machine.sh             the README's commands, on a clone of the last commit; before a release
#   scripts/fresh-machine.sh --service   only from a clone to a program of one's own that locks; about 2 minutes
#   scripts/fresh-machine.sh --install   only that test.sh installs what every tier needs, without Rust
#   scripts/fresh-machine.sh --image     the steps of docs/deploy/Dockerfile, without Docker; FEATURES is its argument
#
# It needs root, and Debian's debootstrap, which it installs. Certificates, Rust, Python, Go, the JDK and Maven are
# those of this machine. The root is below LEASEHOLD_FRESH_ROOT (default: target/fresh-root), and removed at the end
# unless LEASEHOLD_KEEP_ROOT is set.
set -euo pipefail
cd "$(dirname "$0")/.."

fail() { printf 'fresh-machine: %s\n' "$*" >&2; exit 1; }

# Mounts belong to a namespace of their own: they are gone when this ends, however it ends.
if [ "${1:-}" != --in-namespace ]; then
  [ "$(id -u)" = 0 ] || fail "this needs root"
  exec unshare --mount --propagation private "$0" --in-namespace "$@"
fi
shift
what=${1:-all}
case $what in
  all | --service | --install | --image) ;;
  *) fail "\"$what\" is not accepted: give --service, --install, --image, or nothing" ;;
esac

root=${LEASEHOLD_FRESH_ROOT:-target/fresh-root}
mkdir -p "$root"
root=$(cd "$root" && pwd)
log=$root.log
started=$SECONDS

remove() {
  [ -z "${LEASEHOLD_KEEP_ROOT:-}" ] || return 0
  local mounted
  while read -r mounted; do
    umount --lazy "$mounted" || fail "$mounted is still mounted, and $root was not removed"
  done < <(awk -v root="$root/" 'index($2 "/", root) == 1 { print $2 }' /proc/self/mounts | tac)
  rm -rf --one-file-system "$root"
}

step() {
  local name=$1 start=$SECONDS
  shift
  printf '%-60s' "$name"
  if "$@" >"$log" 2>&1 </dev/null; then
    printf 'ok, %s s\n' "$((SECONDS - start))"
  else
    printf 'FAILED, %s s\n' "$((SECONDS - start))"
    tail -n 80 "$log"
    fail "$name failed; all of it is in $log"
  fi
}

# Runs a command in the root, with nothing of this machine's environment but what names a proxy or certificates.
inside() {
  local kept=() name
  for name in $(compgen -e | grep -iE '^(https?_proxy|no_proxy|SSL_CERT_FILE|SSL_CERT_DIR|CARGO_[A-Z_]*|GO[A-Z]*PROXY|GOFLAGS|GONOSUMDB)$' || true); do
    kept+=("$name=${!name}")
  done
  chroot "$root" /usr/bin/env -i HOME=/root TERM=dumb LANG=C.UTF-8 \
    PATH=/opt/rust/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin "${kept[@]}" \
    /bin/bash -c "cd /root/leasehold && $1"
}

bootstrap() {
  remove
  command -v debootstrap >/dev/null || { apt-get -qq update && apt-get -qq -y --no-install-recommends install debootstrap; }
  debootstrap --variant=minbase --include=gcc,libc6-dev,git,ca-certificates bookworm "$root"
  cp /etc/resolv.conf /etc/hosts "$root/etc/"
  # Whatever this machine trusts beyond Debian.
  cp -rL /usr/local/share/ca-certificates/. "$root/usr/local/share/ca-certificates/" 2>/dev/null || true
  cat /etc/ssl/certs/ca-certificates.crt >"$root/etc/ssl/certs/ca-certificates.crt"
  cp /etc/apt/apt.conf.d/*artifact* "$root/etc/apt/apt.conf.d/" 2>/dev/null || true
  # A plain image has none, and each machine its own.
  rm -f "$root/etc/machine-id" "$root/var/lib/dbus/machine-id"
  # Some tests run `unshare --mount`, which needs a root that is a mount point.
  mount --bind "$root" "$root"
  mount -t proc proc "$root/proc"
  mount --rbind /dev "$root/dev"
  mount --rbind /sys "$root/sys"
  mount -t tmpfs tmpfs "$root/run"
  mkdir -p "$root/root/.config"
  cp -r "$HOME/.config/go" "$root/root/.config/" 2>/dev/null || true
}

clone() {
  git clone --quiet --no-hardlinks . "$root/root/leasehold"
  git -C "$root/root/leasehold" log -1 --format='%h %s'
}

# lend NAME DIRECTORY [PROGRAM]: mounts a toolchain of this machine at /opt/NAME, and puts that program on the PATH.
lend() {
  mkdir -p "$root/opt/$1" &&
    mount --bind "$2" "$root/opt/$1" &&
    mount -o remount,bind,ro "$root/opt/$1" &&
    { [ -z "${3:-}" ] || ln -s "/opt/$1/bin/$3" "$root/usr/local/bin/$3"; }
}

lend_python() {
  lend python "$(python3 -c 'import sys; print(sys.base_prefix)')" python3 &&
    echo /opt/python/lib >"$root/etc/ld.so.conf.d/python.conf" &&
    chroot "$root" /sbin/ldconfig
}

# The first block of this language in the README.
block() { awk -v from="\`\`\`$1" 'on && /^```$/ { exit } on { print } $0 == from { on = 1 }' README.md; }

# A new program beside the clone, with the dependencies and the code that the README has.
service() {
  inside "cargo new --vcs none ../report"
  block toml | grep -v '^\[dependencies\]$' >>"$root/root/report/Cargo.toml"
  block rust >"$root/root/report/src/main.rs"
  inside "cd ../report && cargo run"
}

# Every program that the tests start is there, also one that Debian usually has and a bare root has not.
programs() {
  local program missing=()
  while read -r program; do
    chroot "$root" /bin/bash -c "command -v '$program'" >/dev/null || missing+=("$program")
  done < <(git grep -hoE 'Command::new\("[a-zA-Z0-9_./-]+"\)' -- '*.rs' ':!lock-cli/src/cli' | sed 's/.*("\(.*\)")/\1/' |
    grep -vE '^(cargo|rustc|/missing/|\.)' | sort -u)
  [ ${#missing[@]} -eq 0 ] || { echo "the tests start ${missing[*]}, which test.sh does not install"; return 1; }
}

# The commands that the Dockerfile runs. The toolchain is read-only here, and must have the target already.
build_image() {
  ln -s /root/leasehold "$root/source"
  local commands
  commands=$(awk '/^RUN /{ on = 1; sub(/^RUN /, "") } on { print } on && !/\\$/ { on = 0 }' docs/deploy/Dockerfile)
  inside "set -e
    rustup() { [ -d \"\$(rustc --print sysroot)/lib/rustlib/\$3\" ]; }
    FEATURES=${FEATURES:-redis}
    $commands"
}

# The image has two files. There the command holds a lock in Redis around itself, as a user without rights.
use_image() {
  local image=$root/image port=$((20000 + RANDOM % 10000))
  mkdir -p "$image/proc" "$image/dev" "$image/etc/ssl/certs"
  cp "$root/etc/ssl/certs/ca-certificates.crt" "$image/etc/ssl/certs/"
  cp "$root/built/bin/leasehold" "$image/"
  # What every container has.
  mount -t proc proc "$image/proc"
  touch "$image/dev/null"
  mount --bind /dev/null "$image/dev/null"
  inside "apt-get install --yes --no-install-recommends redis-server"
  inside "redis-server --daemonize yes --port $port"
  until inside "redis-cli -p $port ping"; do sleep 0.1; done
  local seen status=0
  seen=$(chroot --userspec=65532:65532 "$image" \
    /leasehold run --store "redis://127.0.0.1:$port" image -- /leasehold list --store "redis://127.0.0.1:$port") || status=$?
  inside "redis-cli -p $port shutdown nosave"
  printf '%s\n' "$seen"
  [ "$status" = 0 ] && [[ $seen == image* ]]
}

trap remove EXIT
step "a bare root of Debian 12" bootstrap
step "a clone" clone
step "the Python of this machine" lend_python
if [ "$what" = --install ]; then
  step "the Go of this machine" lend go "$(go env GOROOT)" go
  step "the JDK of this machine" lend jdk "$(dirname "$(realpath "$(type -P javac)")")/.." javac
  step "the Maven of this machine" lend maven "$(dirname "$(realpath "$(type -P mvn)")")/.." mvn
  step "./test.sh --install --full" inside "./test.sh --install --full"
  step "every program that tests start is there" programs
else
  step "the Rust toolchain of this machine" lend rust "$(rustc --print sysroot)"
  if [ "$what" = --image ]; then
    step "the commands of docs/deploy/Dockerfile" build_image
    step "a lock held from the image, by a user without rights" use_image
    tail -n 1 "$log"
    exit 0
  fi
  step "a program of one's own, as the README has it" service
  tail -n 1 "$log"
  [ "$what" = all ] || exit 0
  commands=$(block console | grep '^\$ ' | cut -c 3-) || fail "the README's first console block has no command"
  while read -r command; do
    step "$command" inside "$command"
    tail -n 2 "$log"
  done <<<"$commands"
  step ./test.sh inside ./test.sh
  tail -n 2 "$log"
fi
printf 'ok, in %s s\n' "$((SECONDS - started))"
