#!/usr/bin/env bash
# Lists where the documented API of the library crates breaks a program written against the last release.
# Fails if there is a break, and Cargo would take the new version for compatible.
set -euo pipefail
cd "$(dirname "$0")/.."

read -r version commit < <(grep '^[0-9]' tests/releases.txt | tail -n 1)
# Must read the rustdoc JSON format of the toolchain in use.
tool_version=0.52.0
# lock-sql is internal, and lock-testkit serves only our tests. Neither has a stable API.
crates=(leasehold lock-cas lock-conformance lock-consul lock-core lock-etcd lock-fence lock-kubernetes lock-mongodb
  lock-mysql lock-nats lock-object-store lock-postgres lock-redis lock-simulator lock-sqlite lock-torture lock-zk)

tools=${XDG_CACHE_HOME:-$HOME/.cache}/leasehold/tools
tool=$tools/bin/cargo-semver-checks
if [ "$("$tool" --version 2>/dev/null)" != "cargo-semver-checks $tool_version" ]; then
  echo "Installing cargo-semver-checks $tool_version into $tools"
  # The tool's own manifest optimises its dependencies even in a debug build, which makes it far slower to install.
  env -u CARGO_TARGET_DIR CARGO_PROFILE_DEV_DEBUG=false CARGO_INCREMENTAL=0 \
    cargo install --quiet --locked --debug --config 'profile.dev.package."*".opt-level=0' --root "$tools" \
    "cargo-semver-checks@$tool_version"
fi

# Both commits build in the workspace's target directory, so they share their dependencies' artifacts.
CARGO_TARGET_DIR=$(realpath -m "${CARGO_TARGET_DIR:-target}")
export CARGO_TARGET_DIR
out=$CARGO_TARGET_DIR/semver
mkdir -p "$out"

# JSON output is unstable. Enabling it for rustdoc alone keeps cargo from rebuilding the dependencies.
cat >"$out/rustdoc" <<'WRAPPER'
#!/bin/sh
RUSTC_BOOTSTRAP=1 exec rustdoc -Zunstable-options --output-format=json --document-private-items \
  --document-hidden-items --cap-lints=allow "$@"
WRAPPER
chmod +x "$out/rustdoc"

# document DESTINATION [CARGO OPTION...]: writes the JSON of each crate of the workspace in the current directory.
document() {
  local destination=$1 crate
  shift
  RUSTDOC=$out/rustdoc cargo doc --quiet --no-deps --lib --all-features "${crates[@]/#/--package=}" "$@"
  mkdir -p "$destination"
  for crate in "${crates[@]}"; do
    mv "$CARGO_TARGET_DIR/doc/${crate//-/_}.json" "$destination/$crate.json"
  done
}

document "$out/current" --locked
baseline=$out/$commit-$(rustc --version | cut -d' ' -f2)
if [ ! -f "$baseline/${crates[-1]}.json" ]; then
  source=$(mktemp -d)
  trap 'rm -rf "$source"' EXIT
  git archive "$commit" | tar -x -C "$source"
  # With the same version, cargo would take the artifacts of one commit for those of another. The dependencies'
  # artifacts are shared only under the same profile.
  sed -i "s/^version = \"\(.*\)\"$/version = \"\1+$commit\"/" "$source/Cargo.toml"
  (cd "$source" && CARGO_PROFILE_DEV_DEBUG=false document "$baseline")
fi

has_breaks=
for crate in "${crates[@]}"; do
  echo "$crate, against $version"
  # For a new major version the tool would check nothing.
  if ! "$tool" semver-checks --release-type minor --baseline-rustdoc "$baseline/$crate.json" \
    --current-rustdoc "$out/current/$crate.json" 2>&1 | tee "$out/report"; then
    # Any other failure means that the crate was not checked.
    grep -q 'semver requires new' "$out/report" || exit 1
    has_breaks=1
  fi
done
[ -n "$has_breaks" ] || exit 0

current=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)
if [ "${current%.*}" = "${version%.*}" ]; then
  echo "$current breaks the API of $version; restore it, or raise the version's second number" >&2
  exit 1
fi
echo "Each break above needs a step in CHANGELOG.md."
