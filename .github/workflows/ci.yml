name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  linux:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
          # The comparison builds the last release.
          fetch-depth: 0
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-go@v6
        with:
          go-version-file: scripts/porcupine/go.mod
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: ./.github/actions/rust
      - uses: Swatinem/rust-cache@v2
        with:
          # Consul, the other servers, old toolchains and the released commands.
          cache-directories: ~/.cache/leasehold
      - run: .ci/run

  # The packaging step reads the cargo commands of the next two jobs, so keep each on one line.
  macos:
    runs-on: macos-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: ./.github/actions/rust
      - uses: Swatinem/rust-cache@v2
      - run: cargo test --locked -p lock-core -p lock-sqlite --lib --test integration --test conformance
      - run: cargo check --locked --examples --features blocking,http,metrics,postgres,sqlite,sqlx-pool,test-util
      - run: cargo run --locked -p lock-cli -- run --store sqlite:demo.db demo -- echo "I hold the lock"

  windows:
    runs-on: windows-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: ./.github/actions/rust
      - uses: Swatinem/rust-cache@v2
      - run: cargo test --locked -p lock-core -p lock-sqlite --lib --test integration --test conformance
      - run: cargo check --locked --examples --features blocking,http,metrics,postgres,sqlite,sqlx-pool,test-util
