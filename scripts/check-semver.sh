#!/usr/bin/env bash
# Fails if the public API of a library crate breaks a program written against the last release.
set -euo pipefail
cd "$(dirname "$0")/.."

release=13a0f63
# Must read the rustdoc JSON format of the toolchain in use.
tool_version=0.51.0
crates=(leasehold lock-core lock-conformance lock-consul lock-etcd lock-fence lock-mysql lock-postgres lock-redis
  lock-sqlite lock-testkit lock-torture lock-zk)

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

baseline=$out/$release-$(rustc --version | cut -d' ' -f2)
if [ ! -f "$baseline/${crates[-1]}.json" ]; then
  source=$(mktemp -d)
  trap 'rm -rf "$source"' EXIT
  git archive "$release" | tar -x -C "$source"
  # With the same version, cargo would take the artifacts of one commit for those of the other. The dependencies'
  # artifacts are shared only under the same profile.
  sed -i 's/^version = "\(.*\)"$/version = "\1+released"/' "$source/Cargo.toml"
  (cd "$source" && CARGO_PROFILE_DEV_DEBUG=false document "$baseline")
fi
document "$out/current" --locked

status=0
for crate in "${crates[@]}"; do
  echo "$crate"
  "$tool" semver-checks --release-type minor \
    --baseline-rustdoc "$baseline/$crate.json" --current-rustdoc "$out/current/$crate.json" || status=1
done
exit "$status"
