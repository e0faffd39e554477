#!/usr/bin/env bash
# Installs the command from the packaged crates and from a git URL, outside the checkout, and runs a lock with each.
# The packages are of the working tree, and the git URL is of HEAD. LEASEHOLD_INSTALL_TARGET_DIR sets the build directory.
set -euo pipefail
cd "$(dirname "$0")/.."

repository=$PWD
CARGO_TARGET_DIR=$(realpath -m "${LEASEHOLD_INSTALL_TARGET_DIR:-${CARGO_TARGET_DIR:-target}/install}")
export CARGO_TARGET_DIR CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=false
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# install_and_run NAME [ARGUMENT OF CARGO INSTALL...]
install_and_run() {
  local root=$work/$1 status=0
  cargo install --quiet --locked --debug --root "$root" "${@:2}"
  local leasehold=(/usr/bin/env -i HOME="$root" "$root/bin/leasehold")
  "${leasehold[@]}" run demo -- "${leasehold[@]}" run --try demo -- /bin/true 2>"$root/log" || status=$?
  [ $status = 75 ] || { echo "a held lock gave exit code $status, not 75: $(cat "$root/log")" >&2; exit 1; }
  "${leasehold[@]}" run --try demo -- /bin/echo "the command installed from $1 runs a lock"
}

crates=(leasehold lock-*)
rm -rf "$CARGO_TARGET_DIR/package"
cargo package --quiet --locked --allow-dirty --no-verify "${crates[@]/#/--package=}"

# The crates are not published, so a workspace patches them in, with the dependency versions of the checkout.
mkdir "$work/crates"
cd "$work/crates"
cp "$repository/Cargo.lock" .
printf '[workspace]\nresolver = "3"\nmembers = ["leasehold", "lock-*"]\n\n[patch.crates-io]\n' >Cargo.toml
for crate in "${crates[@]}"; do
  mkdir "$crate"
  tar -x -m --strip-components=1 -C "$crate" -f "$CARGO_TARGET_DIR/package/$crate"-[0-9]*.crate
  echo "$crate = { path = \"$crate\" }" >>Cargo.toml
done
cargo update --quiet --workspace

install_and_run packages --path lock-cli
cargo check --quiet --locked --workspace --all-features
echo "${#crates[@]} packaged crates type-check with all features"

install_and_run git --git "file://$repository" --rev "$(git -C "$repository" rev-parse HEAD)" lock-cli
