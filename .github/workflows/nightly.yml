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
    strategy:
      fail-fast: false
      matrix:
        # `PARTS` in scripts/schedule.py
        part: [tests, load, releases, platforms]
    steps:
      - uses: actions/checkout@v4
        with:
          # The compatibility tests build the last release.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-go@v6
        with:
          go-version-file: scripts/porcupine/go.mod
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - name: Install Maven 3.10 with the runner's older one
        working-directory: ${{ runner.temp }}
        run: |
          mvn --quiet --batch-mode dependency:copy -Dartifact=org.apache.maven:apache-maven:3.10.3:tar.gz:bin -DoutputDirectory=.
          tar --extract --file apache-maven-3.10.3-bin.tar.gz
          echo "$PWD/apache-maven-3.10.3/bin" >>"$GITHUB_PATH"
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: ./.github/actions/rust
      - uses: Swatinem/rust-cache@v2
        with:
          # Consul, the other servers, old toolchains and the released commands.
          cache-directories: ~/.cache/leasehold
          key: ${{ matrix.part }}
      # Some tests mount file systems and create namespaces.
      - run: sudo --preserve-env env "PATH=$PATH" ./test.sh --full --part ${{ matrix.part }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: torture-${{ matrix.part }}
          path: target/tmp/torture
          if-no-files-found: ignore
      # The cache is saved without root.
      - run: sudo chown --recursive "$USER" target ~/.cargo ~/.cache
