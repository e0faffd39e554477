#!/usr/bin/env bash
# Builds the `leasehold` commands that tests/releases.txt selects, unless they are cached, and prints the
# directory that holds them as COMMIT/leasehold. The compatibility tests of the full tier read that
# directory from LEASEHOLD_RELEASES.
set -euo pipefail

repository=$(cd "$(dirname "$0")/.." && pwd)
releases=${XDG_CACHE_HOME:-$HOME/.cache}/leasehold/releases
# Kept after a failure, so that the next run resumes.
build=$releases/build

mkdir -p "$releases"
exec 9>"$releases/lock"
flock 9

mapfile -t rows < <(grep '^[0-9]' "$repository/tests/releases.txt" | tac)
for row in "${rows[@]}"; do
    read -r version commit features <<<"$row"
    if [ "$row" = "${rows[0]}" ]; then
        features=all-stores,torture
    fi
    [ -n "$features" ] || continue
    [ -x "$releases/$commit/leasehold" ] && continue
    if ! git -C "$repository" cat-file -e "$commit^{commit}" 2>/dev/null; then
        echo "commit $commit is not in $repository; use a full clone, or run: git fetch --unshallow" >&2
        exit 1
    fi
    echo "building the command of $version" >&2
    rm -rf "$build/source"
    mkdir -p "$build/source" "$releases/$commit"
    # The commits share one target directory. With the commit's file times instead of -m, Cargo
    # would take another commit's artifacts for fresh.
    git -C "$repository" archive "$commit" | tar -x -m -C "$build/source"
    (
        cd "$build/source"
        cargo build --locked --package lock-cli --features "$features" --target-dir "$build/target" \
            --config 'profile.dev.debug=false' --config 'profile.dev.incremental=false' \
            --config 'profile.dev.opt-level=0' --config 'profile.dev.package."*".opt-level=0' >&2
    )
    mv "$build/target/debug/leasehold" "$releases/$commit/leasehold"
done

rm -rf "$build"
echo "$releases"
