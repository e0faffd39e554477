#!/usr/bin/env bash
# Fails if the public API of a library crate breaks a program written against 13a0f63 or a later release.
set -euo pipefail
cd "$(dirname "$0")/.."

# Newest first, because older ones have fewer crates.
releases=(1a4237d 7f04ea4 d0b672a a936a44 c64a118 13a0f63)
# Must read the rustdoc JSON format of the toolchain in use.
tool_version=0.51.0
first_crates=(leasehold lock-core lock-conformance lock-consul lock-etcd lock-fence lock-mysql lock-postgres lock-redis
  lock-sqlite lock-testkit lock-torture lock-zk)
# lock-sql is internal, without a stable API.
cloud_crates=(lock-cas lock-kubernetes lock-object-store)
crates=("${first_crates[@]}" "${cloud_crates[@]}" lock-nats)

tools=${XDG_CACHE_HOME:-$HOME/.cache}/leasehold/tools
tool=$tools/bin/cargo-semver-checks
if [ "$("$tool" --version 2>/dev/null)" != "cargo-semver-checks $tool_version" ]; then
  echo "Installing cargo-semver-checks $tool_version into $tools"
  # The tool's own manifest optimises its dependencies even in a debug build, which makes it far slower to install.
  env -u CARGO_TARGET_DIR CARGO_PROFILE_DEV_DEBUG=false CARGO_INCREMENTAL=0 \
    cargo install --quiet --locked --debug --config 'profile.dev.package."*".opt-level=0' --root "$tools" \
    "cargo-semver-checks@$tool_version"
fi

# All commits build in the workspace's target directory, so they share their dependencies' artifacts.
CARGO_TARGET_DIR=$(realpath -m "${CARGO_TARGET_DIR:-target}")
export CARGO_TARGET_DIR
out=$CARGO_TARGET_DIR/semver
mkdir -p "$out"

# JSON output is unstable. Enabling it for rustdoc alone keeps cargo from rebuilding the dependencies.
# `semver_checks` unhides the released parts of lock_core::kit that the docs omit, so that they are still checked.
cat >"$out/rustdoc" <<'WRAPPER'
#!/bin/sh
RUSTC_BOOTSTRAP=1 exec rustdoc -Zunstable-options --output-format=json --document-private-items \
  --document-hidden-items --cap-lints=allow --cfg semver_checks "$@"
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

status=0
document "$out/current" --locked
source=$(mktemp -d)
trap 'rm -rf "$source"' EXIT
for release in "${releases[@]}"; do
  baseline=$out/$release-$(rustc --version | cut -d' ' -f2)
  [ "$release" != d0b672a ] || crates=("${first_crates[@]}" "${cloud_crates[@]}")
  [ "$release" != 13a0f63 ] || crates=("${first_crates[@]}")
  if [ ! -f "$baseline/${crates[-1]}.json" ]; then
    mkdir "$source/$release"
    git archive "$release" | tar -x -C "$source/$release"
    # With the same version, cargo would take the artifacts of one commit for those of another. The dependencies'
    # artifacts are shared only under the same profile.
    sed -i "s/^version = \"\(.*\)\"$/version = \"\1+$release\"/" "$source/$release/Cargo.toml"
    (cd "$source/$release" && CARGO_PROFILE_DEV_DEBUG=false document "$baseline")
  fi
  for crate in "${crates[@]}"; do
    echo "$crate, against $release"
    "$tool" semver-checks --release-type minor \
      --baseline-rustdoc "$baseline/$crate.json" --current-rustdoc "$out/current/$crate.json" || status=1
  done
done
exit "$status"
