#!/usr/bin/env python3
"""Checks the documentation's links, and that its Rust snippets are compiled.

- Relative links and #anchors in tracked Markdown files resolve.
- Each docs/ page that another tracked file mentions exists, with its anchor.
- src/manual.rs names the README and each page under docs/ that has a Rust snippet.
- docs/SUMMARY.md lists each page under docs/, except the changelog of earlier releases.
- A crate's README links to no file outside its package.
- The READMEs of examples/ and tests/ link to each entry of their directory.

usage: check-links.py [UNPACKED_PACKAGE... | --book DIRECTORY]

With arguments, it checks only the READMEs of those packages, or the links and images of the built book.
"""

import re
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from urllib.parse import unquote

ROOT = Path(__file__).resolve().parent.parent
SUMMARY = ROOT / "docs/SUMMARY.md"
# These files mention the pages of their own release.
FROZEN = "tests/compat/"
CODE_BLOCK = re.compile(r"^ *```.*?^ *```", re.MULTILINE | re.DOTALL)
LINK = re.compile(r"\]\(([^)\s]+)|^\[[^\]]+\]: +(\S+)", re.MULTILINE)
MENTION = re.compile(r"(?<![\w-])docs/[\w/-]+\.md(?:#[\w-]+)?")


@cache
def read(file: Path) -> str:
    return file.read_text(encoding="utf-8", errors="replace")


@cache
def anchors(page: Path) -> set[str]:
    """The anchors that GitHub gives to the page's headings."""
    headings = re.findall(r"^#+ +(.*)", CODE_BLOCK.sub("", read(page)), re.MULTILINE)
    texts = (re.sub(r"\]\([^)]*\)", "", heading).strip().lower() for heading in headings)
    slugs = Counter(re.sub(r"[^\w -]", "", text).replace(" ", "-") for text in texts)
    return {f"{slug}-{n}" if n else slug for slug, count in slugs.items() for n in range(count)}


def resolves(link: str, base: Path, source: Path) -> bool:
    path, _, anchor = unquote(link).partition("#")
    target = base / path if path else source
    return target.exists() and (not anchor or target.suffix != ".md" or anchor in anchors(target))


def relative_links(text: str) -> Iterator[str]:
    prose = re.sub(r"`[^`\n]*`", "", CODE_BLOCK.sub("", text))
    for inline, reference in LINK.findall(prose):
        link = inline or reference
        if not re.match(r"[a-z]+:", link):
            yield link


def package_problems(package: Path) -> Iterator[str]:
    readme = package / "README.md"
    for link in relative_links(read(readme)):
        is_inside = (package / link).resolve().is_relative_to(package.resolve())
        if not is_inside or not resolves(link, package, readme):
            yield f"{package.name}/README.md: {link} is not in the package"


def problems(name: str, manual: str) -> Iterator[str]:
    file = ROOT / name
    text = read(file)
    for mention in MENTION.findall(text):
        if not resolves(mention, ROOT, file):
            yield f"{mention} does not exist"
    if file.suffix != ".md":
        return
    for link in relative_links(text):
        if not resolves(link, file.parent, file):
            yield f"broken link {link}"
    is_manual = name == "README.md" or name.startswith("docs/")
    if is_manual and "```rust" in text and f'"../{name}"' not in manual:
        yield "has Rust snippets; add it to src/manual.rs"
    is_chapter = name.startswith("docs/") and file != SUMMARY
    if is_chapter and name.removeprefix("docs/") not in relative_links(read(SUMMARY)):
        yield "is not in the book; add it to docs/SUMMARY.md"


def index_problems(directory: str, tracked: list[str]) -> Iterator[str]:
    entries = {name.split("/")[1] for name in tracked if name.startswith(f"{directory}/")}
    linked = {link.split("/")[0] for link in relative_links(read(ROOT / directory / "README.md"))}
    for entry in sorted(entries - linked - {"README.md"}):
        yield f"{directory}/README.md: add a row that links to {entry}"


def repository_problems() -> Iterator[str]:
    tracked = subprocess.check_output(["git", "ls-files", "-z"], cwd=ROOT, text=True).split("\0")
    manual = read(ROOT / "src/manual.rs")
    for name in tracked:
        if (ROOT / name).is_file() and not name.startswith(FROZEN):
            yield from (f"{name}: {problem}" for problem in problems(name, manual))
    for readme in [*ROOT.glob("lock-*/README.md"), *ROOT.glob("tools/lock-*/README.md")]:
        yield from package_problems(readme.parent)
    for directory in ["examples", "tests"]:
        yield from index_problems(directory, tracked)


def book_problems(book: Path) -> Iterator[str]:
    """Checks the HTML, because mdBook has its own rules for paths and anchors."""
    if not (book / "index.html").exists():
        yield f"{book} has no index.html; run scripts/build-book.sh"
    for page in book.rglob("*.html"):
        for link in re.findall(r'<(?:a|img) [^>]*?(?:href|src)="(?![a-z]+:)([^"]+)"', read(page)):
            path, _, anchor = unquote(link).partition("#")
            target = page.parent / path if path else page
            if not target.is_file() or (anchor and f'id="{anchor}"' not in read(target)):
                yield f"{page}: broken link {link}"


def main() -> int:
    if len(sys.argv) == 3 and sys.argv[1] == "--book":
        found = set(book_problems(Path(sys.argv[2])))
    elif packages := sys.argv[1:]:
        found = {problem for package in packages for problem in package_problems(Path(package))}
    else:
        found = set(repository_problems())
    for line in sorted(found):
        print(line, file=sys.stderr)
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
