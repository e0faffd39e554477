name: Rust
description: Installs the workspace's rust-version, so that every build also checks that version.

runs:
  using: composite
  steps:
    - shell: bash
      run: rustup default "$(sed -n 's/^rust-version = "\(.*\)".*/\1/p' Cargo.toml)"
