#!/usr/bin/env bash
# Rehearses a release outside the checkout: publishes the crates as a dry run, builds the release archive from their
# packages, and installs the command from a git URL, with and without Cargo.lock. Each command must run a lock.
# With the newest dependencies, our crates must have no warning.
# The packages are of the working tree, and the git URL is of HEAD. LEASEHOLD_INSTALL_TARGET_DIR sets the build directory.
set -euo pipefail
cd "$(dirname "$0")/.."

repository=$PWD
CARGO_TARGET_DIR=$(realpath -m "${LEASEHOLD_INSTALL_TARGET_DIR:-${CARGO_TARGET_DIR:-target}/install}")
export CARGO_TARGET_DIR CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=false
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

fail() { echo "$*" >&2; exit 1; }

# run_lock NAME: uses the command that is installed under $work/NAME.
run_lock() {
  local root=$work/$1 status=0
  local leasehold=(/usr/bin/env -i HOME="$root" LEASEHOLD_STORE="sqlite:$root/locks.db" "$root/bin/leasehold")
  "${leasehold[@]}" run demo -- "${leasehold[@]}" run --try demo -- /bin/true 2>"$root/log" || status=$?
  [ $status = 75 ] || fail "a held lock gave exit code $status, not 75: $(cat "$root/log")"
  "${leasehold[@]}" run --try demo -- /bin/echo "$1: the installed command runs a lock"
}

# Cargo would verify each package with a separate build. One build below verifies them all.
rm -rf "$CARGO_TARGET_DIR/package"
cargo publish --dry-run --workspace --quiet --locked --allow-dirty --no-verify

# The crates are not published, so a workspace patches them in, with the dependency versions of the checkout.
crates=(leasehold lock-* tools/lock-*)
crates=("${crates[@]#tools/}")
mkdir "$work/crates"
cd "$work/crates"
cp "$repository/Cargo.lock" .
printf '[workspace]\nresolver = "3"\nmembers = ["leasehold", "lock-*"]\n\n[patch.crates-io]\n' >Cargo.toml
for crate in "${crates[@]}"; do
  # The subdirectory depends on Cargo's version.
  package=$(find "$CARGO_TARGET_DIR/package" -name "$crate-[0-9]*.crate" -print -quit)
  [ -n "$package" ] || fail "cargo publish left no package of $crate in $CARGO_TARGET_DIR/package"
  mkdir "$crate"
  tar -x -m --strip-components=1 -C "$crate" -f "$package"
  echo "$crate = { path = \"$crate\" }" >>Cargo.toml
done
cargo update --quiet --workspace
"$repository/scripts/check-links.py" "${crates[@]}"

# The script builds the workspace that contains it.
mkdir scripts
cp "$repository/scripts/build-archive.py" scripts
archive=$(scripts/build-archive.py --output "$work" --profile dev --workspace --quiet)
echo "${#crates[@]} packaged crates build with all features"

mkdir "$work/archive"
cd "$work/archive"
tar -x --strip-components=1 -f "$archive"
run_lock archive
for file in man/man1/leasehold{,-run,-serve,-torture}.1 bash-completion/completions/leasehold.bash \
  zsh/site-functions/_leasehold fish/vendor_completions.d/leasehold.fish doc/leasehold/LICENSE-{APACHE,MIT}; do
  [ -s "share/$file" ] || fail "the archive lacks share/$file"
done
for text in '^tokio ' '^etcd-client ' 'Copyright .* Tokio Contributors' 'developed at'; do
  grep -q "$text" share/doc/leasehold/THIRD-PARTY-NOTICES || fail "the third-party notices lack \"$text\""
done

commit=$(git -C "$repository" rev-parse HEAD)
cargo install --quiet --locked --debug --root "$work/git" --git "file://$repository" --rev "$commit" lock-cli
run_lock git

# A user of the library gets the newest dependencies too, so this build has every store.
cargo install --quiet --debug --all-features --root "$work/newest" --git "file://$repository" --rev "$commit" lock-cli
run_lock newest

# Cargo shows a user the warnings of a path dependency, but not those of a registry's crates.
# Unlike RUSTFLAGS, the wrapper applies only to our crates.
git clone --quiet "$repository" "$work/clone"
cd "$work/clone"
git checkout --quiet "$commit"
rm Cargo.lock
printf '#!/bin/sh\nexec "$@" --deny warnings\n' >"$work/deny-warnings"
chmod +x "$work/deny-warnings"
RUSTC_WORKSPACE_WRAPPER=$work/deny-warnings cargo check --quiet --all-features --package leasehold --package lock-cli ||
  fail "with the newest dependencies, our crates have a warning or an error"
echo "no warning with the newest dependencies"
