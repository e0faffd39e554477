"""How `./test.sh` runs each test program, and on which servers."""

from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Literal, get_args

# The nightly workflow has a job for each part.
Part = Literal["tests", "load", "releases", "platforms"]
PARTS = get_args(Part)
# This part mostly compiles, so it runs only when it is named.
PACKAGING_PART: Part = "platforms"


@dataclass(frozen=True)
class Schedule:
    # In the full tier, a program of the part "load" always runs alone.
    part: Part = "tests"
    # It loads the whole machine, or needs an idle one, in every tier.
    alone: bool = False
    # Its short leases race the machine. At most one such program per CPU runs at a time.
    real_time: bool = False
    # The tests that run at a time. Those of the full tier are heavier, unless they mostly wait.
    threads: int = 4
    full_threads: int = 2
    # The full tier repeats its standard tests on the other releases of its store's server.
    on_other_servers: bool = False
    # Or only these, which were written for such a release.
    tests_on_other_servers: tuple[str, ...] = ()
    # In the full tier, it runs from an optimised build.
    optimised: bool = False
    # In the full tier, it runs the last release's command, which takes long to build.
    released_commands: bool = False


LOAD = Schedule("load", alone=True)
SERIAL_LOAD = Schedule("load", alone=True, threads=1, full_threads=1)
PACKAGING = Schedule(PACKAGING_PART, alone=True)
# Conformance cases mostly wait for a TTL.
CONFORMANCE = Schedule(real_time=True, threads=10, full_threads=10, on_other_servers=True)

OLDEST_MONGODB_TESTS = (
    "collections::wired_tiger_is_not_probed_whatever_the_url_declares",
    "members::diagnosis_advises_a_ttl_and_the_name_of_the_set",
    "replica_set::leases_survive_a_frozen_primary_and_its_return",
)
OLDEST_NATS_TESTS = (
    "buckets::bucket_whose_first_message_is_the_realm_outlives_a_restart_once_it_was_opened",
    "buckets::guarantees_follow_the_settings_and_the_declaration",
    "buckets::lease_outlives_an_edit_between_restarts_and_doctor_predicts_the_realm",
)

# The first pattern that matches a program applies. Packages start in the order of this table, the slowest first, so that
# none is left running alone at the end.
PROGRAMS = {
    "*/conformance": CONFORMANCE,
    # Each call keeps the servers of Kubernetes, S3 and Azure busy for milliseconds.
    "*/*-conformance": Schedule("load", alone=True, real_time=True, threads=6, full_threads=6),
    # Its fleets and torture runs in the full tier keep dozens of processes busy, which starves other programs' short leases.
    "lock-cli/command": Schedule("load", full_threads=4),
    "lock-cli/compat": Schedule("releases", released_commands=True),
    "lock-cli/*crowd": SERIAL_LOAD,
    "lock-cli/distant": SERIAL_LOAD,
    "lock-cli/logins": Schedule(full_threads=6),
    "lock-zk/*": Schedule(),
    # Its clusters mostly wait, for several minutes each.
    "stores/failover": Schedule(full_threads=3),
    "stores/load": LOAD,
    # Its clients have the default timeouts, and each test starts its own servers, so more threads would disturb them.
    "stores/outages": Schedule(),
    "stores/replacing": LOAD,
    "stores/scenarios": Schedule(full_threads=4),
    "stores/semantics": Schedule(real_time=True, full_threads=4),
    "stores/simulator": LOAD,
    "lock-etcd/etcd": Schedule(full_threads=4),
    "lock-consul/*": Schedule(),
    "lock-sql/*": Schedule(),
    "lock-postgres/*": Schedule(),
    "doctests": Schedule(),
    "lock-simulator/*": Schedule(),
    "lock-redis/*": Schedule(),
    "lock-mysql/*": Schedule(),
    "lock-mongodb/mongodb": Schedule(tests_on_other_servers=OLDEST_MONGODB_TESTS),
    "lock-nats/nats": Schedule(tests_on_other_servers=OLDEST_NATS_TESTS),
    "lock-core/jobs": Schedule(optimised=True),
    "lock-conformance/memory": CONFORMANCE,
    "lock-conformance/mutants": CONFORMANCE,
    "lock-conformance/quorum": CONFORMANCE,
    "lock-conformance/*": Schedule(threads=10, full_threads=10),
    "models/places": LOAD,
    "models/search": LOAD,
    "cargo-test": LOAD,
    "cost": LOAD,
    "seeds": LOAD,
    "semver": Schedule("releases", alone=True),
    "leasehold/hosts": PACKAGING,
    "features": PACKAGING,
    "install": PACKAGING,
    "macos": PACKAGING,
    "tokio": PACKAGING,
    "windows": PACKAGING,
    "wine": PACKAGING,
}


@dataclass(frozen=True)
class Store:
    # The first tier that has its crate's tests.
    tier: Literal["first", "standard", "full"]
    # Other releases of its server; see `lock_testkit::Release`.
    other_servers: tuple[str, ...] = ()


STORES = {
    "azure": Store("full"),
    "consul": Store("standard"),
    "etcd": Store("first", ("etcd-3.7",)),
    "kubernetes": Store("full"),
    "mongodb": Store("standard", ("mongodb-5.0",)),
    "mysql": Store("standard", ("mysql-8.4", "mysql-9")),
    "nats": Store("standard", ("nats-2.10",)),
    "postgres": Store("first", ("postgres-18",)),
    "redis": Store("first", ("redis-8", "valkey-9")),
    "s3": Store("full"),
    "sqlite": Store("first"),
    "zk": Store("first", ("zk-3.9",)),
}


def schedule_of(program: str) -> Schedule:
    for pattern, schedule in PROGRAMS.items():
        if fnmatchcase(program, pattern):
            return schedule
    return Schedule()


def start_rank(package: str) -> int:
    packages = [pattern.split("/")[0] for pattern in PROGRAMS]
    return packages.index(package) if package in packages else len(packages)
