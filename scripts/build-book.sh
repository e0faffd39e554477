#!/usr/bin/env bash
# Builds the manual as a searchable book in target/book, and checks its links. Installs mdBook if needed.
set -euo pipefail
cd "$(dirname "$0")/.."

command -v python3 >/dev/null || { echo "the book needs Python 3.15; install it as python3" >&2; exit 1; }

tools=$PWD/target/book-tools
PATH=$tools/bin:$PATH
if [[ $(mdbook --version 2>/dev/null) != 'mdbook v0.5.'* ]]; then
  # Compiling it takes minutes, so a prebuilt one is tried first.
  if ! micromamba create --quiet --yes --prefix "$tools" --override-channels --channel conda-forge mdbook=0.5 >/dev/null 2>&1; then
    echo "micromamba is missing or could not install mdBook; compiling it instead" >&2
    cargo install --locked mdbook --version '~0.5' --root "$tools"
  fi
fi

mdbook build
scripts/check-links.py --book target/book
echo "Open $PWD/target/book/index.html"
