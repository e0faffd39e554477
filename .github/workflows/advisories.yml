name: Advisories

# Separate from CI, because a new advisory can appear without any change to the code.
on:
  schedule:
    - cron: "17 5 * * *"
  push:
    paths: [Cargo.lock, deny.toml]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: ./.github/actions/rust
      - run: cargo install --locked cargo-deny --version '~0.22'
      - run: cargo deny check advisories
