#!/usr/bin/env python3
"""An mdBook preprocessor that makes the repository's links work in the book.

The manual links to the README, to examples and to deployment files, which a repository browser shows but mdBook does
not. Each of those becomes a page, and the README becomes the first.
"""

import json
import os
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Chapter = dict[str, Any]

ROOT = Path(__file__).resolve().parent.parent
DOCS = ROOT / "docs"
README = ROOT / "README.md"
# Code is matched too, so that a link inside it is left alone.
CODE_OR_LINK = re.compile(r"^ *```.*?^ *```|`[^`\n]*`|\]\((?P<link>[^)\s]+)\)", re.MULTILINE | re.DOTALL)
IMAGES = {".png", ".svg"}


def book_path(file: Path) -> Path:
    if file == README:
        return Path("index.md")
    if file.is_relative_to(DOCS) and file.suffix in {".md", *IMAGES}:
        return file.relative_to(DOCS)
    name = str(file.relative_to(ROOT)).removesuffix(".md")
    return Path("files", f"{name}.md")


def markdown(file: Path) -> str:
    title = f"# `{file.relative_to(ROOT)}`\n\n"
    if file.is_dir():
        # Only files are listed, because a subdirectory may hold build output.
        names = sorted(entry.name for entry in file.iterdir() if entry.is_file())
        return title + "".join(f"- [`{name}`]({file.name}/{name})\n" for name in names)
    text = file.read_text(encoding="utf-8")
    if file.suffix == ".md":
        return text
    return f"{title}````{file.suffix[1:] or 'text'}\n{text.rstrip()}\n````\n"


def rewrite_links(text: str, source: Path, targets: set[Path]) -> str:
    """Points each relative link at its page in the book, and adds the linked files to `targets`."""

    def rewrite(match: re.Match[str]) -> str:
        link = match["link"]
        if link is None or re.match(r"#|[a-z]+:", link):
            return match[0]
        path, separator, anchor = link.partition("#")
        target = (source.parent / path).resolve()
        if not target.exists() or not target.is_relative_to(ROOT):
            sys.exit(f"{source.relative_to(ROOT)}: broken link {link}")
        if target.suffix not in IMAGES:
            targets.add(target)
        return f"]({os.path.relpath(book_path(target), book_path(source).parent)}{separator}{anchor})"

    return CODE_OR_LINK.sub(rewrite, text)


def chapters(items: list[Any]) -> Iterator[Chapter]:
    for item in items:
        if isinstance(item, dict) and "Chapter" in item:
            yield item["Chapter"]
            yield from chapters(item["Chapter"]["sub_items"])


def new_item(name: str, path: Path, content: str, number: list[int] | None = None) -> dict[str, Chapter]:
    chapter: Chapter = {"name": name, "content": content, "number": number, "sub_items": [], "parent_names": []}
    return {"Chapter": chapter | {"path": str(path), "source_path": str(path)}}


def appendix(pages: dict[Path, str], number: int) -> dict[str, Chapter]:
    item = new_item("Linked files", Path("linked-files.md"), "# Linked files\n\n", [number])
    for position, (file, content) in enumerate(sorted(pages.items()), start=1):
        name = str(file.relative_to(ROOT))
        item["Chapter"]["content"] += f"- [`{name}`]({book_path(file)})\n"
        item["Chapter"]["sub_items"].append(new_item(name, book_path(file), content, [number, position]))
    return item


def add_linked_files(items: list[Any]) -> None:
    targets = {README}
    listed = set()
    for chapter in chapters(items):
        source = DOCS / chapter["source_path"]
        chapter["content"] = rewrite_links(chapter["content"], source, targets)
        listed.add(source)

    # An added page can link to further files.
    added: dict[Path, str] = {}
    while missing := targets - listed - added.keys():
        for file in missing:
            added[file] = markdown(file)
            if file.suffix == ".md" or file.is_dir():
                added[file] = rewrite_links(added[file], file, targets)

    items.insert(0, new_item("Introduction", book_path(README), added.pop(README)))
    items += ["Separator", appendix(added, number=len(items))]


def main() -> None:
    # mdBook first asks whether a renderer is supported, which exit code 0 confirms.
    if sys.argv[1:2] == ["supports"]:
        return
    _context, book = json.load(sys.stdin.buffer)
    add_linked_files(book["items"])
    json.dump(book, sys.stdout)


if __name__ == "__main__":
    main()
