#!/usr/bin/env bash
# Measures every store beside its bare client and beside other locks, and makes docs/reference/performance.md of the figures.
#
#   scripts/compare.sh                      all; about 20 minutes on a quiet machine, after what has to be built
#   scripts/compare.sh --store redis,etcd   only these stores
#   scripts/compare.sh --only serial,crash  only these parts
#   scripts/compare.sh --page               only the page, of the figures that are there
#   scripts/compare.sh --trial ...          shows in a few minutes that all works; its page goes to target/performance
#
# What is not measured again keeps its figures. A peer that cannot be built or started is named in the page, with the
# reason.
set -euo pipefail
cd "$(dirname "$0")/.."

# What the peers need beside what test.sh installs, and the Debian package that has it.
needed=(node:nodejs npm:npm mvn:maven javac:default-jdk-headless go:golang-go python3:python3-venv)

out=docs
measures=1
options=()
for option in "$@"; do
  case $option in
    --page) measures=0 ;;
    --trial) out=target/performance && options+=(--trial) ;;
    *) options+=("$option") ;;
  esac
done
mkdir -p "$out/performance" target/peers
data=$PWD/$out/performance/figures.json

measure() {
  local missing=() pair
  for pair in "${needed[@]}"; do
    type -P "${pair%%:*}" >/dev/null || missing+=("${pair##*:}")
  done
  [ ${#missing[@]} -eq 0 ] || echo "some peers will be missing: as root, run apt-get install ${missing[*]}"
  ./test.sh --install --full
  benches/peers/build
  # On a disk, a store that syncs would show what the disk costs, and little else.
  if [ -w /dev/shm ]; then
    folder=$(mktemp -d /dev/shm/leasehold.XXXXXX)
    trap 'rm -rf "$folder"' EXIT
    # Some servers run as users of their own.
    chmod 755 "$folder"
    export TMPDIR=$folder
  fi
  cargo bench --quiet --locked --package store-benches -- --peers --data "$data" "${options[@]}"
}

[ "$measures" = 0 ] || measure
[ -e "$data" ] || { echo "there are no figures yet: run scripts/compare.sh without --page" >&2; exit 1; }
python=target/peers/page/bin/python
[ -x "$python" ] || python3 -m venv target/peers/page
"$python" -m pip install --quiet --disable-pip-version-check -r scripts/performance/requirements.txt
"$python" -B scripts/performance/page.py "$data" "$out"
