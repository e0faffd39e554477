//! The features, and the workloads that are measured on them.

use crate::store::{Client, LEASEHOLD, Program, Store};

/// The names of a burst.
pub(super) const MANY: usize = 1_000;
/// The permits of a semaphore, unless the shape gives them.
const PERMITS: usize = 3;
/// These stores keep a name's holders in one record, which has room for about [`MAX_HOLDERS_IN_RECORD`].
const ONE_RECORD_STORES: &[&str] = &["mongodb", "nats", "kubernetes"];
const MAX_HOLDERS_IN_RECORD: usize = 350;

#[derive(Clone, Copy)]
pub(super) struct Feature {
    /// Its name in the workers' protocol.
    pub(super) name: &'static str,
    /// Its name on the page.
    pub(super) title: &'static str,
    /// The permits of a semaphore, or the names of a set.
    pub(super) size: usize,
    /// The arguments of the command, in which `NAME` stands for the lock, `FILE` for a fence file and `LEASEHOLD` for
    /// the command itself.
    pub(super) command: Option<&'static str>,
    /// The peers that have it.
    peers: &'static [&'static str],
}

/// How a feature is called.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    /// One call of the async API.
    One,
    Blocking,
    Command,
    /// Simultaneous calls for [`MANY`] names.
    Burst,
    /// Simultaneous calls for all permits of one name.
    OneName,
    /// One call for a set of names.
    Set,
    /// One call for a set of names, of which another process holds all but the last.
    OneFree,
    /// Another process releases what it holds as `holder`, and all waiters fit.
    Handover {
        holder: &'static str,
        holders: usize,
        waiters: usize,
    },
    /// Tasks that acquire, work and release in a loop.
    Busy {
        tasks: usize,
        names: usize,
    },
}

impl Shape {
    pub(super) fn name(self) -> &'static str {
        match self {
            Shape::One => "one",
            Shape::Blocking => "blocking",
            Shape::Command => "command",
            Shape::Burst => "burst",
            Shape::OneName => "one-name",
            Shape::Set => "set",
            Shape::OneFree => "one-free",
            Shape::Handover { .. } => "handover",
            Shape::Busy { .. } => "busy",
        }
    }
}

#[derive(Clone, Copy)]
pub(super) struct Workload {
    pub(super) feature: Feature,
    pub(super) shape: Shape,
}

impl Workload {
    const fn new(feature: Feature, shape: Shape, size: usize, title: &'static str) -> Workload {
        Workload { feature: Feature { size, title, ..feature }, shape }
    }

    pub(super) fn exists_on(self, store: &Store) -> bool {
        let needs_read_write_lock = [READ.name, WRITE.name, TRY_READ.name].contains(&self.feature.name);
        if needs_read_write_lock && store.name == "consul" {
            return false;
        }
        match self.shape {
            Shape::Command => self.feature.command.is_some(),
            Shape::OneName => has_room_for(store, self.feature.size),
            Shape::Handover { waiters, .. } => has_room_for(store, waiters),
            _ if self.feature.name == SERVER_FENCE.name => {
                self.shape != Shape::Blocking && ["postgres", "mysql", "redis"].contains(&store.name)
            }
            _ => true,
        }
    }

    pub(super) fn includes(self, client: Client) -> bool {
        if client.name == LEASEHOLD.name {
            return true;
        }
        let is_baseline = client.program == Program::Baseline;
        match self.shape {
            // Only the command has these two.
            Shape::Command if [LIST.name, JOBS.name].contains(&self.feature.name) => is_baseline,
            Shape::Blocking | Shape::Command => false,
            // Go's locks of one session do not exclude each other.
            Shape::Busy { .. } if client.name == ETCD => false,
            _ => is_baseline || self.feature.peers.contains(&client.name),
        }
    }
}

fn has_room_for(store: &Store, holders: usize) -> bool {
    holders <= MAX_HOLDERS_IN_RECORD || !ONE_RECORD_STORES.contains(&store.name)
}

const ETCD: &str = "etcd-concurrency";
const JVM_PEERS: &[&str] = &["redisson", "curator"];
const PEERS: &[&str] = &["redisson", "curator", ETCD];

impl Feature {
    const fn new(name: &'static str, title: &'static str) -> Feature {
        Feature { name, title, size: 1, command: None, peers: &[] }
    }

    const fn size(self, size: usize) -> Feature {
        Feature { size, ..self }
    }

    const fn command(self, arguments: &'static str) -> Feature {
        Feature { command: Some(arguments), ..self }
    }

    const fn peers(self, peers: &'static [&'static str]) -> Feature {
        Feature { peers, ..self }
    }
}

pub(super) const LOCK: Feature = Feature::new("lock", "Plain lock").command("run NAME -- true").peers(PEERS);
pub(super) const SEMAPHORE: Feature =
    Feature::new("semaphore", "Semaphore").size(PERMITS).command("run --slots 3 NAME -- true").peers(JVM_PEERS);
/// Its names were used before. Those of the other features are new to the store.
pub(super) const KNOWN_SEMAPHORE: Feature =
    Feature::new("known-semaphore", "Semaphore, known name").size(PERMITS).peers(JVM_PEERS);
const READ: Feature = Feature::new("read", "Reader").command("run --read NAME -- true").peers(JVM_PEERS);
const WRITE: Feature = Feature::new("write", "Writer").command("run --write NAME -- true").peers(JVM_PEERS);
const ALL: Feature =
    Feature::new("all", "`all` of 2").size(2).command("run NAME-0 --also NAME-1 -- true").peers(JVM_PEERS);
const ANY_OF: Feature = Feature::new("any-of", "`any_of` 2").size(2).command("run NAME-0 --or NAME-1 -- true");
const ELECTION: Feature =
    Feature::new("election", "Election").command("elect --value leader NAME -- true").peers(&["curator", ETCD]);
pub(super) const JOB: Feature = Feature::new("job", "Job").command("run --once-for once NAME -- true");
const SERVER_FENCE: Feature = Feature::new("server-fence", "Lock and SQL or Redis fence");

/// Each is measured in all of [`FREE_SHAPES`].
pub(super) const FEATURES: &[Feature] = &[
    LOCK,
    SEMAPHORE,
    KNOWN_SEMAPHORE,
    READ,
    WRITE,
    ALL,
    ANY_OF,
    ELECTION,
    Feature::new("hold", "Minimum hold").command("run --hold-at-least 10m NAME -- true"),
    Feature::new("abandonment", "`detect_abandonment`").command("run --on-abandoned warn NAME -- true"),
    JOB,
    Feature::new("file-fence", "Lock and file fence").command("run NAME -- LEASEHOLD fence run --file FILE -- true"),
    SERVER_FENCE,
];
pub(super) const FREE_SHAPES: [Shape; 4] = [Shape::One, Shape::Blocking, Shape::Command, Shape::Burst];

const TRY_READ: Feature = Feature::new("try-read", "Try for a reader");

/// A waiting call repeats a request that has timed out, so only tries show every failure. They are measured only at the
/// longest round trip.
pub(super) const TRIES: &[Workload] = &[
    Workload { feature: Feature::new("try-lock", "Try for a plain lock"), shape: Shape::Burst },
    Workload { feature: TRY_READ, shape: Shape::Burst },
    Workload { feature: Feature::new("try-semaphore", "Try for a permit").size(PERMITS), shape: Shape::Burst },
];

const STATUS: Feature = Feature::new("status", "Status of a job").command("status NAME");
pub(super) const LIST: Feature = Feature::new("list", "`list --json` of 1,000").command("list --json");
const JOBS: Feature = Feature::new("jobs", "`jobs --json` of 1,000").command("jobs --json");

/// They read [`MANY`] names, of which each is held and has a job's record.
pub(super) const REPORTS: &[Workload] = &[
    Workload { feature: STATUS, shape: Shape::One },
    Workload { feature: STATUS, shape: Shape::Blocking },
    Workload { feature: STATUS, shape: Shape::Command },
    Workload { feature: STATUS, shape: Shape::Burst },
    Workload { feature: LIST, shape: Shape::Command },
    Workload { feature: JOBS, shape: Shape::Command },
];

const fn handover(holder: &'static str, holders: usize, waiters: usize) -> Shape {
    Shape::Handover { holder, holders, waiters }
}

/// They are measured only at the longest round trip.
pub(super) const SHARED: &[Workload] = &[
    Workload::new(ALL, Shape::Set, 100, "`all` of 100"),
    Workload::new(ANY_OF, Shape::OneFree, 16, "`any_of` 16, one free"),
    Workload::new(LOCK, handover("lock", 1, 1), 1, "Handover of a plain lock"),
    Workload::new(ELECTION, handover("election", 1, 1), 1, "Handover to the next leader"),
    Workload::new(READ, handover("write", 1, 500), 1, "A writer to 500 readers"),
    Workload::new(SEMAPHORE, handover("semaphore", 32, 32), 32, "32 permits to 32 waiters"),
    Workload::new(LOCK, Shape::Busy { tasks: 128, names: 32 }, 1, "128 tasks on 32 plain locks"),
    Workload::new(SEMAPHORE, Shape::Busy { tasks: 128, names: 1 }, 32, "128 tasks on 32 permits"),
    Workload::new(SEMAPHORE, Shape::OneName, 200, "200 permits of one name"),
    Workload::new(SEMAPHORE, Shape::OneName, MANY, "1,000 permits of one name"),
];
