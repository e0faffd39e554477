#!/usr/bin/env python3
"""Holds the structure of every crate: no import cycle between its files or its top-level modules, and the layers of
lock-core and of a store.

    scripts/check-structure.py            every crate of the workspace
    scripts/check-structure.py CRATE ...  only these folders

A file depends on the file that defines what it imports: imports are resolved through re-exports, so that a flat list of
names in `lib.rs` hides nothing. Declaring a module is no dependency, and neither is what only tests import.
"""

import collections
import glob
import os
import re
import sys
from collections.abc import Iterator
from pathlib import Path

# What each folder of a store must not import; ARCHITECTURE.md describes the layers.
FORBIDDEN = {
    "layout": {"client", "protocol", "admin", "store"},
    "client": {"protocol", "admin", "store"},
    "protocol": {"admin", "store"},
    "admin": {"store"},
}

# The top-level modules of lock-core, lowest first. Each may import only earlier ones.
CORE_LAYERS = ("types", "support", "contract", "quorum", "open", "kit", "memory", "client", "internal")


def expand(tree):
    """The paths of one `use` tree."""
    tree = re.sub(r"\s+", " ", tree.strip())
    brace = tree.find("{")
    if brace < 0:
        return [re.sub(r" as \w+", "", tree)]
    parts, depth, part = [], 0, ""
    for char in tree[brace + 1 : tree.rfind("}")]:
        depth += (char == "{") - (char == "}")
        if char == "," and depth == 0:
            parts.append(part)
            part = ""
        else:
            part += char
    return [path for part in parts + [part] if part.strip() for path in expand(tree[:brace] + part.strip())]


class Crate:
    def __init__(self, folder):
        self.source = os.path.join(folder, "src")
        self.files, self.text, self.items, self.exports = {}, {}, {}, collections.defaultdict(dict)
        for directory, _, names in os.walk(self.source):
            for name in names:
                if name.endswith(".rs"):
                    self.read(os.path.join(directory, name))
        for module, text in self.text.items():
            for tree in re.findall(r"\bpub(?:\([^)]*\))? use\s+([^;]+);", text):
                for path in expand(tree):
                    target = self.absolute(path, module)
                    if target:
                        self.exports[module][target[-1]] = target

    def read(self, path):
        parts = os.path.relpath(path, self.source)[:-3].split("/")
        module = tuple(part for part in parts if part != "mod")
        if module in (("lib",), ("main",)):
            module = ()
        if "tests" in module:
            return
        with open(path, encoding="utf-8") as file:
            text = file.read()
        text = re.split(r"^#\[cfg\(test\)\]\s*mod \w+ \{", text, flags=re.M)[0]
        self.files[module] = path
        self.text[module] = re.sub(r"//.*", "", text)
        item = r"^(?:pub(?:\([^)]*\))? )?(?:async )?(?:const )?(?:struct|enum|trait|fn|type|const|static|macro_rules!) ?(\w+)"
        self.items[module] = set(re.findall(item, self.text[module], re.M))

    def absolute(self, path, module):
        """The path from the root of the crate; `None` for one of another crate."""
        parts = path.replace(" ", "").split("::")
        if parts[0] == "crate":
            return tuple(parts[1:])
        if parts[0] in ("self", "super"):
            base = list(module)
            while parts and parts[0] in ("self", "super"):
                if parts.pop(0) == "super":
                    base = base[:-1]
            return tuple(base + parts)
        return module + tuple(parts) if module + (parts[0],) in self.files else None

    def defining(self, path, depth=0):
        """The module that defines what is at `path`, and the item's name."""
        for length in range(len(path), -1, -1):
            if path[:length] in self.files:
                module, rest = path[:length], path[length:]
                target = self.exports[module].get(rest[0]) if rest else None
                if target and target != path and depth < 8:
                    return self.defining(target + rest[1:], depth + 1)
                return module, rest[0] if rest else None
        return None, None

    def dependencies(self):
        found = collections.defaultdict(set)
        for module, text in self.text.items():
            # A module's list of its own files' names is no import. A re-export from elsewhere is one.
            imports = re.sub(r"\bpub(?:\([^)]*\))? use\s+self::[^;]+;", "", text)
            paths = [path for tree in re.findall(r"\buse\s+([^;]+);", imports) for path in expand(tree)]
            paths += re.findall(r"\b(?:crate|super|self)(?:::\w+)+", re.sub(r"\buse\s+[^;]+;", "", text))
            for path in paths:
                target, item = self.defining(self.absolute(path, module) or ("?",))
                if target is None or target == module or (target == () and item not in self.items[()]):
                    continue
                found[module].add(target)
        return found

    def top_level_dependencies(self) -> dict[tuple[str, ...], set[tuple[str, ...]]]:
        """The dependencies between top-level modules. Two folders can form a cycle although no files do."""
        found: dict[tuple[str, ...], set[tuple[str, ...]]] = collections.defaultdict(set)
        for module, imported in self.dependencies().items():
            if module and not self.is_test_only(module):
                found[module[:1]].update(other[:1] for other in imported if other[:1] != module[:1])
        return found

    def circles(self, edges):
        """The strongly connected components of more than one module (Tarjan)."""
        index, low, stack, found = {}, {}, [], []

        def visit(node):
            index[node] = low[node] = len(index)
            stack.append(node)
            for other in edges[node]:
                if other not in index:
                    visit(other)
                    low[node] = min(low[node], low[other])
                elif other in stack:
                    low[node] = min(low[node], index[other])
            if low[node] == index[node]:
                component = stack[stack.index(node) :]
                del stack[stack.index(node) :]
                if len(component) > 1:
                    found.append((component, edges))

        for module in list(self.files):
            if module not in index:
                visit(module)
        return found

    def is_test_only(self, module: tuple[str, ...]) -> bool:
        """True if the module is declared under `#[cfg(test)]`."""
        declaration = rf"#\[cfg\(test\)\]\s*(?:#\[.*\]\s*)*mod {module[-1]};"
        return re.search(declaration, self.text.get(module[:-1], "")) is not None

    def core_layer_problems(self) -> Iterator[str]:
        """The violations of `CORE_LAYERS`."""
        rank = {name: index for index, name in enumerate(CORE_LAYERS)}
        for name in sorted({module[0] for module in self.files if module} - rank.keys()):
            yield f"{self.source}: {name} has no layer; add it to CORE_LAYERS and ARCHITECTURE.md"
        for module, imported in sorted(self.dependencies().items()):
            if not module or module[0] not in rank or self.is_test_only(module):
                continue
            for other in sorted(imported):
                if other and rank.get(other[0], -1) > rank[module[0]]:
                    yield f"{self.source}: {'::'.join(module)} must not import {'::'.join(other)}"

    def problems(self):
        def shown(module):
            return "::".join(module) or "lib"

        for component, edges in self.circles(self.dependencies()) or self.circles(self.top_level_dependencies()):
            arrows = [f"{shown(a)} -> {shown(b)}" for a in sorted(component) for b in sorted(edges[a]) if b in component]
            yield f"{self.source}: a circle: {', '.join(arrows)}"

        if os.path.normpath(self.source) == os.path.join("lock-core", "src"):
            yield from self.core_layer_problems()
        if ("protocol",) not in self.files:
            return
        for module, imported in sorted(self.dependencies().items()):
            for other in sorted(imported):
                if module and other and other[0] in FORBIDDEN.get(module[0], ()):
                    yield f"{self.source}: {shown(module)} must not import {shown(other)}"
        # An `impl` in another file would hide its imports from the checks above.
        for module, text in sorted(self.text.items()):
            for store in re.findall(r"^impl\b[^{]*?\b(\w+Store)(?:<\w+>)? \{", text, re.M):
                if store not in self.items[module]:
                    yield f"{self.source}: {shown(module)} has an impl of {store}, which belongs beside the type"


def undeclared_tests() -> Iterator[str]:
    """The test files that Cargo would skip in silence, in the crates that have one integration program."""
    for program in sorted(glob.glob("tests/main.rs") + glob.glob("*/tests/main.rs") + glob.glob("*/*/tests/main.rs")):
        directory = Path(program).parent
        modules = Path(program).read_text()
        manifest = (directory.parent / "Cargo.toml").read_text()
        names = [path.stem for path in directory.glob("*.rs") if path.stem != "main"]
        names += [path.parent.name for root in ("mod", "main") for path in directory.glob(f"*/{root}.rs")]
        for name in sorted(names):
            if f"mod {name};" not in modules and f'[[test]]\nname = "{name}"' not in manifest:
                yield f"{directory}/{name} is never compiled; add it to {program}"


def main():
    os.chdir(os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))
    folders = sys.argv[1:] or sorted(name for name in os.listdir(".") + glob.glob("tools/*") if os.path.exists(f"{name}/src/lib.rs") or os.path.exists(f"{name}/src/main.rs"))
    problems = [problem for folder in folders for problem in Crate(folder).problems()]
    problems.extend(undeclared_tests())
    print("\n".join(problems) or f"{len(folders)} crates: no import cycles, and no import against the layers")
    sys.exit(1 if problems else 0)


main()
