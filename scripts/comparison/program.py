"""Builds tests/comparison against one version of the library, and runs it."""

import fcntl
import hashlib
import json
import os
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def read_releases() -> dict[str, str]:
    """The commit of each version, oldest first."""
    releases = {}
    for line in (ROOT / "tests/releases.txt").read_text().splitlines():
        if line and not line.startswith("#"):
            version, commit = line.split()
            releases[version] = commit
    return releases


RELEASES = read_releases()
LAST_RELEASE = list(RELEASES)[-1]

SOURCES = ROOT / "tests/comparison/src"
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "leasehold/comparison"
TARGET = Path(os.environ.get("CARGO_TARGET_DIR") or ROOT / "target").resolve() / "comparison"

BATCH_SIZE = 50
# A batch needs about a second. Only a task that spins, and so stops paused time, reaches this limit.
BATCH_TIMEOUT_SECONDS = 600

MANIFEST = """\
[package]
name = "comparison"
edition = "2024"

[[bin]]
name = "comparison"
path = {main}

[dependencies]
leasehold = {{ path = {leasehold}, features = ["test-util"] }}
lock-cas = {{ path = {lock_cas} }}
serde_json = "1"
tokio = {{ version = "1", features = ["macros", "rt", "sync", "test-util", "time"] }}

[profile.dev]
debug = false
debug-assertions = false
strip = true
package.serde_json.opt-level = 1
package.tokio.opt-level = 1

[workspace]
"""

Measures = dict[str, int]


class SetupError(Exception):
    """The comparison could not be made."""


def git(*arguments: str) -> subprocess.CompletedProcess[bytes]:
    return subprocess.run(["git", "-C", ROOT, *arguments], capture_output=True, check=False)


def resolve(version: str) -> str:
    """Returns the commit of a release number or a git revision."""
    found = git("rev-parse", "--verify", "--end-of-options", RELEASES.get(version, version) + "^{commit}")
    if found.returncode != 0:
        raise SetupError(f"cannot find {version!r}; name a release or a commit, or run: git fetch --unshallow")
    return found.stdout.decode().strip()


def digest(*parts: bytes) -> str:
    return hashlib.sha256(b"\0".join(parts)).hexdigest()[:16]


def unpack(commit: str) -> Path:
    library = CACHE / commit
    if not library.exists():
        with tempfile.TemporaryDirectory(dir=CACHE) as scratch:
            archive = git("archive", "--prefix=source/", commit).stdout
            subprocess.run(["tar", "-x", "-m", "-C", scratch], input=archive, check=True)
            Path(scratch, "source").rename(library)
    return library


def compile_against(library: Path, executable: Path) -> None:
    manifest = MANIFEST.format(
        main=json.dumps(str(SOURCES / "main.rs"), ensure_ascii=False),
        leasehold=json.dumps(str(library), ensure_ascii=False),
        lock_cas=json.dumps(str(library / "lock-cas"), ensure_ascii=False),
    )
    package = TARGET / "package"
    package.mkdir(parents=True, exist_ok=True)
    with (package / "lock").open("w") as lock:
        # Every build writes the same manifest and output file.
        fcntl.flock(lock, fcntl.LOCK_EX)
        (package / "Cargo.toml").write_text(manifest)
        shutil.copy(library / "Cargo.lock", package)
        command = ["cargo", "build", "--quiet", f"--target-dir={TARGET}"]
        if subprocess.run(command, cwd=package, check=False).returncode != 0:
            raise SetupError(f"tests/comparison does not build against {library}; see the errors above")
        partial = executable.with_suffix(".partial")
        shutil.copy(TARGET / "debug/comparison", partial)
        partial.replace(executable)


def build(commit: str | None) -> Path:
    """Returns the program for a commit, or for the working tree."""
    if commit is None:
        executable = TARGET / "working-tree"
        compile_against(ROOT, executable)
        return executable

    sources = [path.read_bytes() for path in sorted(SOURCES.rglob("*.rs"))]
    executable = CACHE / f"{commit}-{digest(MANIFEST.encode(), *sources)}"
    with (CACHE / f"{commit}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not executable.exists():
            compile_against(unpack(commit), executable)
    return executable


class Program:
    """The scenarios on one version. Results are cached by the executable's hash, because a seed repeats exactly."""

    def __init__(self, version: str | None) -> None:
        self.label = version or "the working tree"
        self.commit = resolve(version) if version else None
        CACHE.mkdir(parents=True, exist_ok=True)
        print(f"preparing {self.label}", file=sys.stderr)
        self.executable = build(self.commit)
        self.scenarios = set(self.execute("list", []))
        self.cache = self.executable.with_name(digest(self.executable.read_bytes()) + ".json")
        self.results: dict[str, Measures] = json.loads(self.cache.read_text()) if self.cache.exists() else {}

    def execute(self, command: str, requests: list[str]) -> list[str]:
        try:
            # The library reads some variables, which must not influence the result.
            return subprocess.run(
                [self.executable, command],
                input="".join(f"{request}\n" for request in requests).encode(),
                stdout=subprocess.PIPE,
                env={"TZ": "UTC"},
                timeout=BATCH_TIMEOUT_SECONDS,
                check=True,
            ).stdout.decode().splitlines()
        except (subprocess.CalledProcessError, subprocess.TimeoutExpired) as error:
            unanswered = requests[(error.stdout or b"").count(b"\n") :]
            raise SetupError(f"{self.label} did not finish {next(iter(unanswered), command)}: {error}") from error

    def run(self, scenarios: list[str], seed: int) -> dict[str, Measures]:
        missing = [f"{name} {seed}" for name in scenarios if f"{name} {seed}" not in self.results]
        cpus = os.cpu_count() or 1
        count = min(len(missing), max(cpus, len(missing) // BATCH_SIZE))
        batches = [missing[start::count] for start in range(count)]
        with ThreadPoolExecutor(cpus) as pool:
            for batch, lines in zip(batches, pool.map(lambda batch: self.execute("run", batch), batches), strict=True):
                self.results.update(zip(batch, map(json.loads, lines), strict=True))
        if missing:
            partial = self.cache.with_suffix(f".{os.getpid()}")
            partial.write_text(json.dumps(self.results))
            partial.replace(self.cache)
        return {name: self.results[f"{name} {seed}"] for name in scenarios}
