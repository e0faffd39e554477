name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    strategy:
      matrix:
        include:
          - { runner: ubuntu-24.04, target: x86_64-unknown-linux-musl }
          - { runner: ubuntu-24.04-arm, target: aarch64-unknown-linux-musl }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    env:
      TARGET: ${{ matrix.target }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: sudo apt-get update && sudo apt-get install --yes musl-tools protobuf-compiler libprotobuf-dev
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: ./.github/actions/rust
      - run: rustup target add "$TARGET"
      - run: scripts/build-archive.py --output . --target "$TARGET"
        env:
          TARGET_CC: musl-gcc
      - name: Check the archive
        run: |
          name=leasehold-$GITHUB_REF_NAME-$TARGET
          tar --extract --file "$name.tar.gz"
          program=$name/bin/leasehold
          file "$program" | grep -E 'static(ally|-pie) linked'
          "$program" --version | grep -Fx "leasehold ${GITHUB_REF_NAME#v}"
          "$program" run --store sqlite:smoke.db smoke -- true
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.target }}
          path: leasehold-*.tar.gz

  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          merge-multiple: true
      - run: sha256sum leasehold-*.tar.gz >SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes 'See CHANGELOG.md.' leasehold-*.tar.gz SHA256SUMS
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
