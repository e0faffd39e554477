#!/usr/bin/env python3
"""Holds the structure of every target of the workspace: libraries, programs, tests, examples and benchmarks.

No target has an import cycle between its files or its top-level modules. lock-core and the stores keep their layers, and
no store imports lock-core's `client/`.

    scripts/check-structure.py            every crate of the workspace
    scripts/check-structure.py CRATE ...  only these folders

A file depends on the file that defines what it imports: imports are resolved through re-exports, so that a flat list of
names in `lib.rs` hides nothing. Declaring a module is no dependency, and neither is what only unit tests import.
"""

import collections
import functools
import glob
import json
import os
import re
import subprocess
import sys
import textwrap
from collections.abc import Iterator
from pathlib import Path

type Module = tuple[str, ...]

# What each folder of a store must not import; ARCHITECTURE.md describes the layers.
FORBIDDEN = {
    "layout": {"client", "protocol", "admin", "store"},
    "client": {"protocol", "admin", "store"},
    "protocol": {"admin", "store"},
    "admin": {"store"},
}

# The modules of lock-core and of two of its folders, lowest first. Each may import only earlier ones of its list.
CORE_LAYERS = {
    (): ("types", "support", "contract", "quorum", "open", "kit", "memory", "client", "internal"),
    ("support",): ("block_on", "erased", "runtime", "observe", "input", "retry"),
    ("client",): ("engine", "locks", "jobs", "moving", "connect", "fence", "blocking", "testing"),
}
CORE_ROOT = "lock-core/src/lib.rs"

# Every other `lock-*` folder has a store, or code that stores share.
NOT_STORES = {"lock-core", "lock-cli", "lock-fence"}

# A module with its attributes. rustfmt puts the closing brace of an inline one at the indentation of its `mod`.
MODULE = re.compile(
    r"""^(?P<indent>[ ]*)(?P<attributes>(?:\#\[[^\]]*\]\s*)*)(?:pub(?:\([^)]*\))?[ ])?mod[ ](?P<name>\w+)
        (?:;|[ ]\{\}|[ ]\{\n(?P<body>.*?)^(?P=indent)\})""",
    re.M | re.S | re.X,
)


def expand(tree):
    """The paths of one `use` tree, each with the name that it gets."""
    tree = re.sub(r"\s+", " ", tree.strip())
    brace = tree.find("{")
    if brace < 0:
        path, _, alias = tree.partition(" as ")
        path = path.removeprefix("::").removesuffix("::self")
        return [(path, alias or path.split("::")[-1])]
    parts, depth, part = [], 0, ""
    for char in tree[brace + 1 : tree.rfind("}")]:
        depth += (char == "{") - (char == "}")
        if char == "," and depth == 0:
            parts.append(part)
            part = ""
        else:
            part += char
    return [path for part in parts + [part] if part.strip() for path in expand(tree[:brace] + part.strip())]


def imports(text: str) -> list[tuple[str, str]]:
    """The paths of all `use` declarations, each with the name that it gets."""
    return [entry for tree in re.findall(r"\buse\s+([\w\s:{},*]+);", text) for entry in expand(tree)]


@functools.cache
class Target:
    def __init__(self, root):
        self.root = root
        self.files, self.text, self.items, self.exports = {}, {}, {}, collections.defaultdict(dict)
        # The module of the file that a module is written in. It differs only for an inline module.
        self.owners = {}
        self.read((), root, os.path.dirname(root))
        for module, text in self.text.items():
            for path, name in imports(text):
                target = self.absolute(path, module)
                if target:
                    self.exports[module][name] = target

    def read(self, module: Module, path: str, folder: str) -> None:
        """Adds the module in this file. The files of its submodules are in `folder`."""
        text = re.sub(r"(?<!:)//.*", "", Path(path).read_text(encoding="utf-8"))
        text = re.sub(r"\bpub\(in [^)]*\)", "pub", text)  # the path of a visibility is no import
        text = re.sub(r"#\[cfg\(test\)\]\s*(?:pub\S* )?use [^;]+;", "", text)
        self.add(module, module, path, text, folder)

    def add(self, module: Module, owner: Module, path: str, text: str, folder: str) -> None:
        # A module can have one form for each platform or feature. They count as one.
        self.files.setdefault(module, path)
        self.owners.setdefault(module, owner)
        self.text[module] = self.text.get(module, "") + MODULE.sub("", text)
        item = r"^(?:pub(?:\([^)]*\))? )?(?:async )?(?:const )?(?:struct|enum|trait|fn|type|const|static|macro_rules!) ?(\w+)"
        self.items[module] = set(re.findall(item, self.text[module], re.M))

        for declared in MODULE.finditer(text):
            name = declared["name"]
            if re.search(r"cfg\((?:all\()?test\b", declared["attributes"]):
                continue
            child = module + (name,)
            place = os.path.join(folder, name)
            stated = re.search(r'\bpath = "(.*)"', declared["attributes"])
            if stated:
                stated = os.path.normpath(os.path.join(os.path.dirname(path) if module == owner else folder, stated[1]))
            if not declared[0].endswith(";"):
                self.add(child, owner, path, textwrap.dedent(declared["body"] or ""), stated or place)
                continue
            # A path in `cfg_attr` only sometimes replaces the usual file.
            if "#[path" not in declared["attributes"]:
                self.read(child, f"{place}.rs" if os.path.exists(f"{place}.rs") else f"{place}/mod.rs", place)
            if stated:
                self.read(child, stated, os.path.dirname(stated))

    def paths(self, module: Module) -> list[str]:
        """The paths that a module imports or writes in its code. After `use a::b`, `b::c` counts as `a::b::c`."""
        text = self.text[module]
        names = {name: path for path, name in imports(text)}
        # A module's list of its own files' names is no import. A re-export from elsewhere is one.
        found = [path for path, _ in imports(re.sub(r"\bpub(?:\([^)]*\))? use\s+self::[^;]+;", "", text))]
        written = re.findall(r"(?<!\w::)\b\w+(?:::\w+)+", re.sub(r"\buse\s+[\w\s:{},*]+;", "", text))
        # Calling into a module that this one declares needs no import.
        found += [path for path in written if module + (path.split("::")[0],) not in self.files]
        for path in list(found):
            first, _, rest = path.partition("::")
            if rest and names.get(first, first) != first:
                found.append(f"{names[first]}::{rest}")
        return found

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

    @functools.cache
    def dependencies(self):
        found = collections.defaultdict(set)
        for module, owner in self.owners.items():
            for path in self.paths(module):
                target, item = self.defining(self.absolute(path, module) or ("?",))
                if self.owners[target] == owner or (target == () and item != "*" and item not in self.items[()]):
                    continue
                found[owner].add(self.owners[target])
        return found

    def top_level_dependencies(self) -> dict[tuple[str, ...], set[tuple[str, ...]]]:
        """The dependencies between top-level modules. Two folders can form a cycle although no files do."""
        found: dict[tuple[str, ...], set[tuple[str, ...]]] = collections.defaultdict(set)
        for module, imported in self.dependencies().items():
            if module:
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

    def core_layer_problems(self) -> Iterator[str]:
        """The violations of `CORE_LAYERS`."""
        for folder, layers in CORE_LAYERS.items():
            depth = len(folder)
            layer_of = {module: module[depth] for module in self.files if module[:depth] == folder and module != folder}
            for name in sorted(set(layer_of.values()) - set(layers)):
                yield f"{self.root}: {'::'.join(folder + (name,))} has no layer; add it to CORE_LAYERS and ARCHITECTURE.md"
            for module, layer in sorted(layer_of.items()):
                if layer not in layers:
                    continue
                higher = layers[layers.index(layer) + 1 :]
                for other in sorted(self.dependencies()[module]):
                    if layer_of.get(other) in higher:
                        yield f"{self.files[module]} must not import {self.files[other]}"
        for module in sorted(self.files):
            if module and any(self.absolute(path, module) == ("*",) for path in self.paths(module)):
                yield f"{self.files[module]} must not import all of {self.root}, which includes client/"

    def client_imports(self) -> Iterator[str]:
        """What a store imports from lock-core's `client/`, under whichever name the core exports it."""
        core = Target(CORE_ROOT)
        for module, file in sorted(self.files.items()):
            for path in sorted({path for path in self.paths(module) if path.startswith("lock_core::")}):
                defining, item = core.defining(tuple(path.split("::")[1:]))
                if defining[:1] == ("client",) or (item == "*" and defining in ((), ("internal",))):
                    yield f"{file} must not import {path}: a store uses nothing of lock-core/src/client"

    def problems(self):
        def shown(module):
            return "::".join(module) or Path(self.root).stem

        for component, edges in self.circles(self.dependencies()) or self.circles(self.top_level_dependencies()):
            arrows = [f"{shown(a)} -> {shown(b)}" for a in sorted(component) for b in sorted(edges[a]) if b in component]
            yield f"{self.root}: a circle: {', '.join(arrows)}"

        if self.root == CORE_ROOT:
            yield from self.core_layer_problems()
        library = re.fullmatch(r"(lock-[\w-]+)/src/lib\.rs", self.root)
        if not library or library[1] in NOT_STORES:
            return
        yield from self.client_imports()
        if ("protocol",) not in self.files:
            return
        for module, imported in sorted(self.dependencies().items()):
            for other in sorted(imported):
                if module and other and other[0] in FORBIDDEN.get(module[0], ()):
                    yield f"{self.root}: {shown(module)} must not import {shown(other)}"
        # An `impl` in another file would hide its imports from the checks above.
        for module, text in sorted(self.text.items()):
            for store in re.findall(r"^impl\b[^{]*?\b(\w+Store)(?:<\w+>)? \{", text, re.M):
                if store not in self.items[module]:
                    yield f"{self.root}: {shown(module)} has an impl of {store}, which belongs beside the type"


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


def target_roots(folders: list[str]) -> list[str]:
    """The first file of each target that Cargo knows in these crates, or in all."""
    command = ["cargo", "metadata", "--no-deps", "--offline", "--format-version", "1"]
    packages = json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout)["packages"]
    crates = {os.path.relpath(os.path.dirname(package["manifest_path"])): package["targets"] for package in packages}
    chosen = [os.path.normpath(folder) for folder in folders] or list(crates)
    for folder in chosen:
        if folder not in crates:
            sys.exit(f"{folder} is no crate of the workspace; name a folder such as lock-core")
    return sorted(os.path.relpath(target["src_path"]) for folder in chosen for target in crates[folder])


def main():
    os.chdir(os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))
    roots = target_roots(sys.argv[1:])
    problems = [problem for root in roots for problem in Target(root).problems()]
    problems.extend(undeclared_tests())
    print("\n".join(problems) or f"{len(roots)} targets: no import cycles, and no import against the layers")
    sys.exit(1 if problems else 0)


main()
