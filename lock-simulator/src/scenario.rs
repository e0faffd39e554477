//! [`Scenario`]: what a seed chooses before the run begins.

use std::fmt;
use std::num::NonZeroU32;
use std::time::Duration;

use lock_conformance::Random;
use lock_core::Share;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum StoreKind {
    /// The memory store, with a queue and a TTL per lease.
    Queued,
    /// As `Queued`, but a request writes its queue entry before it notices an eviction, as in the SQL stores.
    TwoStepQueue,
    /// The memory store without a queue.
    Polled,
    /// The memory store with sessions, as in etcd and ZooKeeper.
    Sessions,
    PolledSessions,
    /// As `Sessions`, but waiting does not renew a session, as in Consul.
    IdleSessions,
    Quorum {
        members: usize,
    },
    /// `lock-cas`, with watches as on Kubernetes or without them as on S3.
    Cas {
        is_notified: bool,
        has_clock: bool,
    },
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct HostPlan {
    /// The longest time that a message takes on a healthy link.
    pub(crate) latency: Duration,
    /// The share of the calls that are disturbed until the faults end.
    pub(crate) fault_percent: u64,
}

impl HostPlan {
    /// A nearby host whose link has no faults.
    pub(crate) const RELIABLE: HostPlan = HostPlan { latency: Duration::from_millis(1), fault_percent: 0 };
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum IncidentKind {
    Crash,
    Close,
    Pause,
    Partition,
    Outage,
    DataLoss,
    Break,
    Evict,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Incident {
    pub(crate) kind: IncidentKind,
    pub(crate) host: usize,
    pub(crate) start: Duration,
    pub(crate) end: Duration,
}

#[derive(Clone, Debug)]
pub(crate) struct Scenario {
    pub(crate) store: StoreKind,
    /// The other store of a move.
    pub(crate) second_store: Option<StoreKind>,
    pub(crate) ttl: Duration,
    pub(crate) hosts: Vec<HostPlan>,
    /// The shares that callers request.
    pub(crate) shares: &'static [Share],
    /// The scale of the callers' pauses, holds and wait limits.
    pub(crate) pace: Duration,
    /// Most scenarios are small, so that a seed is cheap.
    pub(crate) is_large: bool,
    /// The share of the callers that give up after a while.
    pub(crate) impatient_percent: u64,
    pub(crate) has_drift: bool,
    pub(crate) incidents: Vec<Incident>,
    /// No fault begins or lasts after this time. It is zero if there are none.
    pub(crate) faults_end: Duration,
}

pub(crate) const fn permit_of(permits: u32) -> Share {
    Share::Permit(NonZeroU32::new(permits).expect("a semaphore has a permit"))
}

const LOCKS: &[Share] = &[Share::Lock];
const READERS_AND_WRITERS: &[Share] = &[Share::Read, Share::Write, Share::Read, Share::Write, Share::Lock];
const PERMITS: &[Share] = &[permit_of(3), permit_of(1), permit_of(2), permit_of(1)];

impl StoreKind {
    /// Quorums and `lock-cas` cost three times as much as the others. `lock-cas` gets half of the large scenarios,
    /// because its clients compete for one record.
    fn choose(is_large: bool, random: &mut Random) -> StoreKind {
        if random.one_in(if is_large { 2 } else { 7 }) {
            return StoreKind::Cas { is_notified: random.one_in(2), has_clock: !random.one_in(8) };
        }
        match random.below(14) {
            0..2 => StoreKind::Queued,
            2..5 => StoreKind::TwoStepQueue,
            5..7 => StoreKind::Polled,
            7..9 => StoreKind::Sessions,
            9 => StoreKind::PolledSessions,
            10..12 => StoreKind::IdleSessions,
            _ => StoreKind::Quorum { members: random.one_of(&[3, 3, 3, 5]) },
        }
    }

    pub(crate) fn is_cas(self) -> bool {
        matches!(self, StoreKind::Cas { .. })
    }

    pub(crate) fn is_quorum(self) -> bool {
        matches!(self, StoreKind::Quorum { .. })
    }

    pub(crate) fn has_sessions(self) -> bool {
        matches!(self, StoreKind::Sessions | StoreKind::PolledSessions | StoreKind::IdleSessions)
    }

    /// True if waiters are served in order. An entry on an idle session lapses, and its waiter starts again.
    pub(crate) fn is_ordered(self) -> bool {
        matches!(self, StoreKind::Queued | StoreKind::TwoStepQueue | StoreKind::Sessions | StoreKind::Cas { .. })
    }
}

impl Scenario {
    pub(crate) fn choose(random: &mut Random) -> Scenario {
        let is_large = random.one_in(32);
        let store = StoreKind::choose(is_large, random);
        // The polls and timeouts of `lock-cas` are measured in seconds.
        let ttl = Duration::from_secs(if store.is_cas() { 4 } else { 1 });
        let host_count = if is_large { 3 + random.below(3) } else { 2 + random.below(2) };
        let shares = match random.below(4) {
            0 => READERS_AND_WRITERS,
            1 if !store.is_quorum() => PERMITS,
            _ => LOCKS,
        };
        let mut scenario = Scenario {
            store,
            second_store: None,
            ttl,
            hosts: place_hosts(store, host_count, random),
            shares,
            pace: ttl / if is_large { random.one_of(&[30, 15]) } else { random.one_of(&[20, 3, 1, 1]) },
            is_large,
            impatient_percent: random.one_of(&[0, 50, 100]),
            // A session of the memory store is measured on the store's clock, so its clients must share that clock.
            has_drift: !store.has_sessions() && random.one_in(3),
            incidents: Vec::new(),
            faults_end: Duration::ZERO,
        };
        if !random.one_in(if is_large { 2 } else { 5 }) {
            let busy_time = scenario.pace * if is_large { 20 } else { 3 };
            scenario.choose_faults(busy_time, random);
        }
        scenario
    }

    /// Adds a store to move to. It is `lock-cas` only if the first one is, because that needs longer timeouts.
    pub(crate) fn add_second_store(&mut self, random: &mut Random) {
        let mut kinds = vec![StoreKind::Queued, StoreKind::Queued, StoreKind::Polled];
        if !self.has_drift {
            kinds.push(StoreKind::Sessions);
        }
        if self.store.is_cas() {
            kinds.push(self.store);
        }
        self.second_store = Some(random.one_of(&kinds));
    }

    /// Chooses the faults again for a workload that is busy for this long. A scenario without faults stays so.
    pub(crate) fn spread_faults(&mut self, busy_time: Duration, random: &mut Random) {
        if self.has_faults() {
            self.incidents.clear();
            self.choose_faults(busy_time, random);
        }
    }

    fn choose_faults(&mut self, busy_time: Duration, random: &mut Random) {
        use IncidentKind::{Break, Close, Crash, DataLoss, Evict, Outage, Partition, Pause};

        self.faults_end = 2 * busy_time;
        if !random.one_in(3) {
            for host in &mut self.hosts {
                host.fault_percent = random.one_of(&[0, 5, 20, 40, 60]);
            }
        }
        let kinds: &[IncidentKind] = if self.store.is_quorum() {
            &[Crash, Close, Pause, Partition, Outage, Break, DataLoss, DataLoss, DataLoss]
        } else if self.store.is_cas() {
            // This server expires nothing, so its clients have more to do after a crash.
            &[Crash, Crash, Crash, Crash, Close, Pause, Pause, Partition, Outage, Break, Evict]
        } else {
            &[Crash, Close, Pause, Pause, Partition, Outage, Break, Evict]
        };
        for _ in 0..random.below(5) {
            let kind = random.one_of(kinds);
            let host = random.below(self.hosts.len() as u64) as usize;
            let start = random.duration_below(busy_time);
            let end = start + random.duration_below(2 * self.ttl);
            self.incidents.push(Incident { kind, host, start, end });
            self.faults_end = self.faults_end.max(end);
        }
    }

    pub(crate) fn has_faults(&self) -> bool {
        !self.faults_end.is_zero()
    }

    pub(crate) fn has_incident(&self, kind: IncidentKind) -> bool {
        self.incidents.iter().any(|incident| incident.kind == kind)
    }

    pub(crate) fn call_timeout(&self) -> Duration {
        if self.store.is_cas() { lock_core::Locks::DEFAULT_CALL_TIMEOUT } else { self.ttl / 4 }
    }

    /// The longest time for which a faulty link holds back a message.
    pub(crate) fn max_delay(&self) -> Duration {
        self.ttl * 3 / 2
    }

    pub(crate) fn slowest_round_trip(&self) -> Duration {
        2 * self.hosts.iter().map(|host| host.latency).max().unwrap()
    }

    /// How long a fault can have an effect: a call arrives late, its lease expires, and clients end their backoff.
    pub(crate) fn recovery_time(&self) -> Duration {
        let longest_backoff = match self.store {
            StoreKind::Cas { .. } => Duration::from_secs(10),
            _ => Duration::from_secs(6),
        };
        self.max_delay() + 2 * self.ttl + longest_backoff
    }

    /// The time from which the rules of progress apply.
    pub(crate) fn settled_at(&self) -> Duration {
        if self.has_faults() { self.faults_end + self.recovery_time() } else { Duration::ZERO }
    }
}

/// Places the hosts at any distances, or one far away and the others near the store.
///
/// Even the farthest is fast enough for the TTL: a round trip takes a twentieth of it.
fn place_hosts(store: StoreKind, count: u64, random: &mut Random) -> Vec<HostPlan> {
    let latencies = if store.is_cas() { [2, 3, 5, 10, 30, 100] } else { [1, 2, 2, 3, 8, 25] };
    let distant_host = random.one_in(2).then(|| random.below(count));
    let mut hosts = Vec::new();
    for host in 0..count {
        let choices = match distant_host {
            None => &latencies[..],
            Some(distant) if distant == host => &latencies[5..],
            Some(_) => &latencies[..4],
        };
        hosts.push(HostPlan { latency: Duration::from_millis(random.one_of(choices)), fault_percent: 0 });
    }
    hosts
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let latencies: Vec<_> = self.hosts.iter().map(|host| host.latency).collect();
        write!(f, "{:?}", self.store)?;
        if let Some(second_store) = self.second_store {
            write!(f, " and {second_store:?}")?;
        }
        write!(f, ", TTL {:?}, latencies {latencies:?}, settled at {:?}", self.ttl, self.settled_at())
    }
}
