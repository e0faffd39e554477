#!/usr/bin/env bash
# Builds the `leasehold` command of the last release in tests/releases.txt, unless it is cached, and prints the
# directory that holds it as COMMIT/leasehold. The compatibility tests of the full tier read that directory from
# LEASEHOLD_RELEASES.
set -euo pipefail

repository=$(cd "$(dirname "$0")/.." && pwd)
releases=${XDG_CACHE_HOME:-$HOME/.cache}/leasehold/releases
# Kept after a failure, so that the next run resumes.
build=$releases/build

mkdir -p "$releases"
exec 9>"$releases/lock"
flock 9

read -r version commit < <(grep '^[0-9]' "$repository/tests/releases.txt" | tail -n 1)
if [ ! -x "$releases/$commit/leasehold" ]; then
    if ! git -C "$repository" cat-file -e "$commit^{commit}" 2>/dev/null; then
        echo "commit $commit is not in $repository; use a full clone, or run: git fetch --unshallow" >&2
        exit 1
    fi
    echo "building the command of $version" >&2
    rm -rf "$build/source"
    mkdir -p "$build/source" "$releases/$commit"
    # A failed build may have left another commit's artifacts. With the commit's file times instead of -m, Cargo
    # would take those for fresh.
    git -C "$repository" archive "$commit" | tar -x -m -C "$build/source"
    (
        cd "$build/source"
        cargo build --locked --package lock-cli --features all-stores,torture --target-dir "$build/target" \
            --config 'profile.dev.debug=false' --config 'profile.dev.incremental=false' \
            --config 'profile.dev.opt-level=0' --config 'profile.dev.package."*".opt-level=0' >&2
    )
    mv "$build/target/debug/leasehold" "$releases/$commit/leasehold"
fi

rm -rf "$build"
echo "$releases"
