//! The stores, and which clients and workloads are measured on each.

use crate::deployment::{self, Deployment};

pub(crate) struct Store {
    pub(crate) name: &'static str,
    /// Its name on the page.
    pub(crate) title: &'static str,
    pub(crate) start: fn() -> Deployment,
    pub(crate) parts: &'static [Part],
    /// leasehold comes first.
    pub(crate) clients: &'static [Client],
}

impl Store {
    /// The main stores have every workload, and more and longer turns.
    pub(crate) fn is_main(&self) -> bool {
        self.parts == Part::ALL
    }
}

/// A workload.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Part {
    Serial,
    Names,
    Fleet,
    Command,
    Overload,
    Crash,
    Held,
}

impl Part {
    /// `Held` is the last on its server, because it leaves its locks there. `Crash` gets a new server.
    pub(crate) const ALL: &[Part] =
        &[Part::Serial, Part::Names, Part::Fleet, Part::Command, Part::Overload, Part::Held, Part::Crash];
    /// Without those that only the main stores have.
    const COMMON: &[Part] = &[Part::Serial, Part::Names, Part::Fleet, Part::Held, Part::Crash];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Part::Serial => "serial",
            Part::Names => "names",
            Part::Fleet => "fleet",
            Part::Command => "command",
            Part::Overload => "overload",
            Part::Crash => "crash",
            Part::Held => "held",
        }
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Client {
    /// The name that its worker is started with.
    pub(crate) name: &'static str,
    /// Its name on the page.
    pub(crate) title: &'static str,
    pub(crate) program: Program,
    /// Whether it takes part in the workloads without contention.
    pub(crate) cycles: bool,
    pub(crate) fleets: Fleets,
}

/// The program that has a client's worker.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Program {
    This,
    Baseline,
    /// A native program that `benches/peers/start` starts.
    Peer,
    /// Like `Peer`, but one warm JVM hosts all members of a fleet.
    Jvm,
}

/// The fleets that a client is measured in.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fleets {
    None,
    /// Only 16 processes.
    Small,
    All,
}

impl Client {
    const fn new(program: Program, name: &'static str, title: &'static str) -> Client {
        Client { name, title, program, cycles: true, fleets: Fleets::None }
    }

    const fn fleets(self, fleets: Fleets) -> Client {
        Client { fleets, ..self }
    }

    const fn only_in_fleets(self) -> Client {
        Client { cycles: false, fleets: Fleets::All, ..self }
    }
}

const fn builtin(name: &'static str, title: &'static str) -> Client {
    Client::new(Program::This, name, title)
}

pub(crate) const LEASEHOLD: Client = builtin("leasehold", "leasehold").fleets(Fleets::All);
pub(crate) const BASELINE: Client = Client::new(Program::Baseline, "baseline", "baseline").fleets(Fleets::All);
const ADVISORY_LOCK: Client = builtin("pg-advisory-lock", "`pg_advisory_lock`");
const GET_LOCK: Client = builtin("get-lock", "`GET_LOCK`").only_in_fleets();

/// In the order of the run and of the page. The main stores come first, so that a time limit does not cut them.
pub(crate) const STORES: &[Store] = &[
    Store {
        name: "postgres",
        title: "PostgreSQL",
        start: deployment::postgres,
        parts: Part::ALL,
        clients: &[LEASEHOLD, builtin("bare-postgres", "bare upsert, update"), ADVISORY_LOCK.only_in_fleets()],
    },
    Store {
        name: "redis",
        title: "Redis",
        start: deployment::redis,
        parts: Part::ALL,
        clients: &[
            LEASEHOLD,
            builtin("bare-redis", "bare `SET NX PX`, compare-and-delete"),
            Client::new(Program::Jvm, "redisson-fair", "Redisson's fair lock").only_in_fleets(),
            Client::new(Program::Jvm, "redisson", "Redisson's default lock").fleets(Fleets::Small),
            Client::new(Program::Peer, "rslock", "rslock").fleets(Fleets::Small),
            Client::new(Program::Peer, "redsync", "redsync").fleets(Fleets::Small),
        ],
    },
    Store {
        name: "etcd",
        title: "etcd",
        start: deployment::etcd,
        parts: Part::ALL,
        clients: &[
            LEASEHOLD,
            builtin("bare-etcd", "bare put-if-absent, delete"),
            builtin("lock-rpc", "Lock RPC").fleets(Fleets::All),
            Client::new(Program::Peer, "etcd-concurrency", "Go's `concurrency.Mutex`"),
        ],
    },
    Store {
        name: "zk",
        title: "ZooKeeper",
        start: deployment::zk,
        parts: Part::ALL,
        clients: &[
            LEASEHOLD,
            builtin("bare-zk", "bare create, delete"),
            builtin("zookeeper-client", "zookeeper-client's lock"),
            Client::new(Program::Jvm, "curator", "Curator").fleets(Fleets::All),
        ],
    },
    Store {
        name: "mysql",
        title: "MariaDB",
        start: deployment::mysql,
        parts: Part::COMMON,
        clients: &[LEASEHOLD, builtin("bare-mysql", "two bare updates"), GET_LOCK],
    },
    Store {
        name: "mysql-advisory",
        title: "MariaDB, advisory mode",
        start: deployment::mysql_advisory,
        parts: &[Part::Fleet],
        clients: &[LEASEHOLD, GET_LOCK.fleets(Fleets::Small)],
    },
    Store {
        name: "consul",
        title: "Consul",
        start: deployment::consul,
        parts: Part::COMMON,
        clients: &[LEASEHOLD, builtin("bare-consul", "bare acquire, delete")],
    },
    Store {
        name: "mongodb",
        title: "MongoDB",
        start: deployment::mongodb,
        parts: &[Part::Serial, Part::Fleet],
        clients: &[LEASEHOLD, builtin("bare-mongodb", "bare findAndModify")],
    },
    Store {
        name: "nats",
        title: "NATS",
        start: deployment::nats,
        parts: &[Part::Serial, Part::Fleet],
        clients: &[LEASEHOLD, builtin("bare-nats", "bare create, delete")],
    },
    Store {
        name: "kubernetes",
        title: "Kubernetes",
        start: deployment::kubernetes,
        parts: &[Part::Serial, Part::Fleet],
        clients: &[LEASEHOLD, builtin("bare-kubernetes", "one GET and two PUTs, through the store's client")],
    },
    Store {
        name: "s3",
        title: "S3 (MinIO)",
        start: deployment::s3,
        parts: &[Part::Serial, Part::Fleet],
        clients: &[LEASEHOLD, builtin("bare-s3", "one GET and two PUTs, through the store's client")],
    },
    Store {
        name: "sqlite",
        title: "SQLite",
        start: deployment::sqlite,
        parts: Part::COMMON,
        clients: &[LEASEHOLD, builtin("bare-sqlite", "two bare transactions")],
    },
    Store {
        name: "advisory",
        title: "PostgreSQL, advisory mode",
        start: deployment::advisory,
        parts: Part::COMMON,
        clients: &[LEASEHOLD.fleets(Fleets::Small), ADVISORY_LOCK.fleets(Fleets::Small)],
    },
    Store {
        name: "memory",
        title: "In memory",
        start: deployment::memory,
        parts: &[Part::Serial, Part::Names, Part::Held],
        clients: &[LEASEHOLD],
    },
];
