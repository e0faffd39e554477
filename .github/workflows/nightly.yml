name: Full tier

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  full:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v4
        with:
          # The compatibility tests build the released commits.
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: rustup update stable && rustup default stable
      - uses: Swatinem/rust-cache@v2
        with:
          # Consul, the other servers, old toolchains and the released commands.
          cache-directories: ~/.cache/leasehold
      - run: ./test.sh --full
