//! [`Scenario`]: what a seed chooses before the run begins.
//!
//! | Part | Choices |
//! |---|---|
//! | Store | The memory store, with or without a queue or sessions; a quorum of three or five; `lock-cas`, with or without watches and a server clock; two of them during a move |
//! | Processes | Two to five hosts, each with its own `Locks`, clock and link. Round trips take up to a twentieth of the TTL, and clocks drift within the margin. |
//! | Settings | A TTL from 1 s to the default of 30 s. The call timeout, margin, wait limit and member timeout are set or left at their defaults. |
//! | Lock options | `ttl`, `wait`, `lock_delay`, `hold_at_least`, `at_most`, `fixed`, `as_holder` and `detect_abandonment` |
//! | Workloads | Locks, readers, up to 16 permits, conversions, sets, elections, the forms of `run`, `shutdown`, jobs, moves, overload, and leases that outlast a quorum's faults |
//!
//! It also chooses one kind of faults:
//!
//! | Kind | Faults |
//! |---|---|
//! | None | |
//! | One | The n-th call is delayed, lost, refused, or applied without a reply. After an error, reconnecting may take an eighth of the TTL. |
//! | A lone incident | One brief crash, close, pause, partition, outage or eviction, or the same one twice in a row |
//! | Many, for a while | Calls and replies are lost, delayed, refused and repeated. Processes crash, close, pause and are cut off for up to two TTLs. Servers have outages, and quorum members lose their data. An operator breaks leases and evicts waiters. |
//! | Lasting | In addition, one process or a minority of a quorum never works again. |
//! | Staged | The workload causes its own faults. |

use std::fmt;
use std::num::NonZeroU32;
use std::time::Duration;

use lock_conformance::Random;
use lock_core::{Guarantees, Locks, Offer, Share, WaitStyle};

use crate::faults::SingleFault;
use crate::hostility::Hostility;

/// The first pause at a full server, or after a failed watch.
pub(crate) const FIRST_SLOW_BACKOFF: Duration = Duration::from_millis(375);
/// How long a holder leaves a member alone that lacks its lease, because an operator may be breaking the lock.
pub(crate) const REJOIN_DELAY: Duration = Duration::from_secs(1);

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
    /// A store of the conformance suite's `Factory`, in real time.
    Real,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct HostPlan {
    /// The longest time that a message takes on a healthy link.
    pub(crate) latency: Duration,
    /// The share of the calls that are disturbed until the faults end.
    pub(crate) fault_percent: u64,
    /// Whether a [`SingleFault`] can strike it.
    pub(crate) is_exposed: bool,
}

impl HostPlan {
    /// A nearby host whose link has no faults.
    pub(crate) const RELIABLE: HostPlan =
        HostPlan { latency: Duration::from_millis(1), fault_percent: 0, is_exposed: false };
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
    /// A process never reaches the store again, but keeps trying.
    Isolation,
    /// A minority of a quorum never answers again.
    MinorityFailure,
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
    /// The guarantees of a real store.
    pub(crate) real: Option<Guarantees>,
    pub(crate) ttl: Duration,
    pub(crate) settings: Settings,
    pub(crate) hosts: Vec<HostPlan>,
    /// The shares that callers request.
    pub(crate) shares: &'static [Share],
    /// The size of the semaphore of which callers take several permits.
    pub(crate) semaphore_size: u32,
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
    /// How long the faults have an effect after their end, if that is known to be less than the recovery time.
    aftermath: Option<Duration>,
    /// If there is one, there are no other faults, and `faults_end` is zero.
    pub(crate) single_fault: Option<SingleFault>,
    /// True if its seed is a fixed one, so that a rule may rely on what is only very likely.
    pub(crate) has_fixed_seed: bool,
    /// The links of a race, which never recover.
    pub(crate) hostility: Option<Hostility>,
}

/// The settings of every handle. `None` leaves the product's default.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Settings {
    pub(crate) call_timeout: Option<Duration>,
    pub(crate) member_timeout: Option<Duration>,
    pub(crate) margin: Option<Duration>,
    pub(crate) wait: Option<Duration>,
}

pub(crate) const DEFAULT_TTL: Duration = Duration::from_secs(30);
/// How long a writer of `lock-cas` may lose races before it requests priority.
const CAS_BACKOFF: Duration = Duration::from_secs(1);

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

    /// True if the server may expire nothing, so that the next waiter must remove what a fault has left.
    pub(crate) fn expires_lazily(self) -> bool {
        self.is_cas() || self == StoreKind::Real
    }

    pub(crate) fn has_sessions(self) -> bool {
        matches!(self, StoreKind::Sessions | StoreKind::PolledSessions | StoreKind::IdleSessions)
    }
}

impl Scenario {
    pub(crate) fn choose(real: Option<Guarantees>, random: &mut Random) -> Scenario {
        // Drawn from a separate generator, so that it does not shift the choices of workloads that ignore it.
        let semaphore_size = Random::new(random.clone().next_u64()).one_of(&[3, 4, 5, 8, 16]);
        let is_large = random.one_in(if real.is_some() { 32 } else { 48 });
        let store = if real.is_some() { StoreKind::Real } else { StoreKind::choose(is_large, random) };
        // The polls and timeouts of `lock-cas` and of real stores are measured in seconds.
        let is_slow = store.is_cas() || real.is_some();
        let shortest_ttl = real.and_then(|real| real.limits.shortest_ttl).unwrap_or_default();
        let ttl = Duration::from_secs(if is_slow { 4 } else { 1 }).max(shortest_ttl);
        let call_timeout = if is_slow { None } else { Some(ttl / 4) };
        let host_count = if is_large { 3 + random.below(3) } else { 2 + random.below(2) };
        let mut scenario = Scenario {
            store,
            second_store: None,
            real,
            settings: Settings { call_timeout, ..Settings::default() },
            single_fault: None,
            has_fixed_seed: false,
            hostility: None,
            ttl,
            hosts: place_hosts(store, host_count, random),
            shares: LOCKS,
            semaphore_size,
            pace: ttl / if is_large { random.one_of(&[30, 15]) } else { random.one_of(&[20, 3, 1, 1]) },
            is_large,
            impatient_percent: random.one_of(&[0, 50, 100]),
            // A session of the memory store is measured on the store's clock, so its clients must share that clock.
            has_drift: real.is_none() && !store.has_sessions() && random.one_in(3),
            incidents: Vec::new(),
            faults_end: Duration::ZERO,
            aftermath: None,
        };
        match random.below(4) {
            0 if scenario.offers(Offer::Read) => scenario.shares = READERS_AND_WRITERS,
            1 if scenario.offers(Offer::Permits) => scenario.shares = PERMITS,
            _ => {}
        }
        if !random.one_in(if is_large { 2 } else { 5 }) {
            scenario.choose_faults(scenario.busy_time(), random);
        }
        scenario
    }

    /// Draws the TTL, the settings and the kind of faults, for workloads that can run with any.
    pub(crate) fn vary(&mut self, random: &mut Random) {
        let has_single_fault = !self.is_large && random.one_in(if self.is_real() { 3 } else { 2 });
        if self.is_real() {
            self.pace = self.pace.min(self.ttl / 6);
            if has_single_fault {
                // An expiry must take clearly longer than a repair.
                self.ttl *= 2;
            }
        } else if !self.is_large {
            self.choose_times(has_single_fault, random);
        }
        if !self.is_real() && random.one_in(4) {
            self.settings.margin = Some(self.ttl / 10);
        }

        if has_single_fault {
            self.remove_faults();
            for host in &mut self.hosts {
                host.is_exposed = true;
            }
            self.single_fault = Some(SingleFault::choose(self.ttl, self.store.is_cas(), random));
            return;
        }
        if !self.is_real() && !self.is_large && random.one_in(6) {
            return self.choose_lone_incident(random);
        }
        self.spread_faults(self.busy_time(), random);
        if random.one_in(3) {
            self.add_lasting_fault(random);
        } else if random.one_in(4) {
            self.settings.wait = Some(self.time_limit());
        }
    }

    pub(crate) fn remove_faults(&mut self) {
        self.incidents.clear();
        self.faults_end = Duration::ZERO;
        self.single_fault = None;
        for host in &mut self.hosts {
            *host = HostPlan { latency: host.latency, ..HostPlan::RELIABLE };
        }
    }

    fn choose_times(&mut self, has_single_fault: bool, random: &mut Random) {
        // With a long TTL, a wait for an expiry stands out. It is rarer on stores whose waiters poll all the time.
        let seconds: &[u64] = match self.store {
            StoreKind::Quorum { .. } => &[1, 1, 1, 1, 1, 4, 4, 8],
            StoreKind::Cas { .. } => &[4, 4, 4, 12, 30],
            _ if has_single_fault => &[1, 4, 4, 30, 30],
            _ => &[1, 1, 4, 30],
        };
        let ttl = Duration::from_secs(random.one_of(seconds));
        if !self.store.is_quorum() && !self.store.is_cas() && random.one_in(2) {
            self.pace = self.pace.mul_f64(ttl.div_duration_f64(self.ttl));
        }
        self.ttl = ttl;
        if !self.store.is_cas() {
            self.settings.call_timeout = random.one_of(&[None, self.settings.call_timeout, Some(ttl / 4)]);
        }
        if self.store.is_quorum() && random.one_in(2) {
            self.settings.member_timeout = Some(Duration::from_millis(80));
        }
    }

    /// Replaces the faults with one brief incident, or two in a row. No message is late, so recovery must be quick.
    fn choose_lone_incident(&mut self, random: &mut Random) {
        use IncidentKind::{Close, Crash, Evict, Outage, Partition, Pause};

        self.remove_faults();
        let kind = random.one_of(&[Close, Crash, Evict, Outage, Outage, Partition, Pause]);
        let host = random.below(self.hosts.len() as u64) as usize;
        let length = self.ttl / random.one_of(&[8, 32]);
        for _ in 0..random.one_of(&[1, 2]) {
            let start = self.faults_end + random.duration_below(self.busy_time() / 2);
            self.faults_end = start + length;
            self.incidents.push(Incident { kind, host, start, end: self.faults_end });
        }
        // With its options, a lease lasts for up to one and a half TTLs.
        let expiry = self.ttl * 3 / 2;
        let backoff = 4 * length + FIRST_SLOW_BACKOFF;
        self.aftermath = match kind {
            Close | Evict => Some(Duration::ZERO),
            Crash => Some(expiry),
            // A lease stays on a member that has missed its release.
            _ if self.store.is_quorum() => None,
            Outage | Pause => Some(backoff),
            // A release is not repeated after a whole TTL.
            _ if self.call_timeout() >= self.ttl => None,
            // A lost reply is noticed at its timeout, and a lost notification at the next poll.
            _ => Some(backoff + (self.call_timeout() * 5 / 4).max(expiry / 3)),
        };
    }

    fn add_lasting_fault(&mut self, random: &mut Random) {
        let mut kind = IncidentKind::Isolation;
        if self.store.is_quorum() && !random.one_in(4) {
            kind = IncidentKind::MinorityFailure;
            // Together they could leave no majority, and a ballot may now wait for a member's timeout.
            self.incidents.retain(|incident| incident.kind != IncidentKind::DataLoss);
            self.settings.call_timeout = None;
        }
        let start = random.duration_below(self.busy_time() / 2);
        let end = start + self.pace;
        self.incidents.push(Incident { kind, host: 0, start, end });
        self.faults_end = self.faults_end.max(end);
    }

    /// About how long the callers of most workloads are busy.
    fn busy_time(&self) -> Duration {
        self.pace * if self.is_large { 20 } else { 3 }
    }

    pub(crate) fn is_real(&self) -> bool {
        self.real.is_some()
    }

    pub(crate) fn is_race(&self) -> bool {
        self.hostility.is_some()
    }

    pub(crate) fn offers(&self, offer: Offer) -> bool {
        match self.real {
            Some(real) => real.offers.contains(offer.into()),
            None => !self.store.is_quorum() || matches!(offer, Offer::Read | Offer::Linger),
        }
    }

    pub(crate) fn has_run_records(&self) -> bool {
        self.real.map_or(!self.store.is_quorum(), |real| real.run_records)
    }

    /// True if waiters are served in order. An entry on an idle session lapses, and two stores have two queues.
    pub(crate) fn is_ordered(&self) -> bool {
        use StoreKind::{Cas, Queued, Sessions, TwoStepQueue};
        match self.real {
            Some(real) => real.waiting == WaitStyle::Queued,
            None => self.second_store.is_none() && matches!(self.store, Queued | TwoStepQueue | Sessions | Cas { .. }),
        }
    }

    /// True in a move between a store with a queue and one without.
    pub(crate) fn mixes_queueing_and_polling(&self) -> bool {
        let polls = |store| matches!(store, StoreKind::Polled | StoreKind::PolledSessions | StoreKind::Quorum { .. });
        self.second_store.is_some_and(|second| polls(second) != polls(self.store))
    }

    /// True in a move between two servers without a clock. A waiter observes a hold in one, and then in the other.
    pub(crate) fn observes_holds_twice(&self) -> bool {
        let has_no_clock = |store| matches!(store, StoreKind::Cas { has_clock: false, .. });
        has_no_clock(self.store) && self.second_store.is_some_and(has_no_clock)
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
        self.settings.call_timeout.unwrap_or(Locks::DEFAULT_CALL_TIMEOUT)
    }

    /// True if one unanswered call can use up most of a lease or a session.
    pub(crate) fn has_short_ttl(&self) -> bool {
        self.ttl < 2 * self.call_timeout()
    }

    /// The memory store has one session per TTL, so a different TTL gives each process its own.
    pub(crate) fn ttl_of(&self, process: usize) -> Duration {
        if self.is_real() { self.ttl } else { self.ttl + Duration::from_millis(process as u64) }
    }

    /// The documented margin of a lease with this TTL.
    pub(crate) fn margin(&self, ttl: Duration) -> Duration {
        self.settings.margin.unwrap_or(ttl / 100 + Duration::from_millis(2))
    }

    /// How late a timer can be. In paused time it is only rounded up to a millisecond.
    pub(crate) fn timer_slack(&self) -> Duration {
        Duration::from_millis(if self.is_real() { 500 } else { 3 })
    }

    /// The longest time that one step of a healthy client takes, such as a renewal or a release.
    pub(crate) fn step_time(&self) -> Duration {
        let calls = 4 * self.slowest_round_trip() + self.timer_slack();
        let step = match self.store {
            // Writers of one record may conflict, and back off.
            StoreKind::Cas { .. } | StoreKind::Real => 3 * calls.min(Duration::from_millis(800)) + CAS_BACKOFF,
            // A ballot may wait for the timeout of a silent member.
            StoreKind::Quorum { .. } => calls + Duration::from_secs(1).min(self.ttl / 4),
            _ => calls,
        };
        self.store_count() * step
    }

    /// Like [`step_time`](Scenario::step_time), if no writer of `lock-cas` backs off.
    pub(crate) fn uncontended_step_time(&self) -> Duration {
        if self.store.is_cas() { self.step_time() - self.store_count() * CAS_BACKOFF } else { self.step_time() }
    }

    fn store_count(&self) -> u32 {
        if self.second_store.is_some() { 2 } else { 1 }
    }

    /// The longest time from the start of a release to the next grant.
    pub(crate) fn handover_time(&self) -> Duration {
        let calls = 4 * self.slowest_round_trip();
        let time_on = |store| match store {
            StoreKind::Queued | StoreKind::TwoStepQueue | StoreKind::Sessions => calls,
            // Waiters poll after each third of the TTL.
            StoreKind::Polled | StoreKind::PolledSessions | StoreKind::IdleSessions => calls + self.ttl / 2,
            // Votes can split several times in a row.
            StoreKind::Quorum { .. } => calls + Duration::from_secs(2),
            StoreKind::Real => self.step_time(),
            // The first waiter polls at least once a second, and a call can take several round trips.
            StoreKind::Cas { .. } => 3 * calls + Duration::from_secs(2),
        };
        time_on(self.store) + self.second_store.map(time_on).unwrap_or_default()
    }

    /// The time limit of a run. Most take less than twenty TTLs.
    pub(crate) fn time_limit(&self) -> Duration {
        if self.is_real() { Duration::from_secs(90) + 4 * self.ttl } else { 500 * self.ttl }
    }

    /// The longest time for which a faulty link holds back a message.
    pub(crate) fn max_delay(&self) -> Duration {
        if self.is_real() { self.ttl / 2 } else { self.ttl * 3 / 2 }
    }

    pub(crate) fn slowest_round_trip(&self) -> Duration {
        2 * self.hosts.iter().map(|host| host.latency).max().unwrap()
    }

    /// How long a fault can have an effect: a call arrives late, its lease expires, and clients end their backoff.
    pub(crate) fn recovery_time(&self) -> Duration {
        let longest_backoff = match self.store {
            StoreKind::Cas { .. } => Duration::from_secs(10),
            StoreKind::Real => self.call_timeout(),
            _ => Duration::from_secs(6) + 2 * self.call_timeout(),
        };
        self.max_delay() + 2 * self.ttl + longest_backoff
    }

    /// The time from which the rules of progress apply.
    pub(crate) fn settled_at(&self) -> Duration {
        if !self.has_faults() {
            return Duration::ZERO;
        }
        match self.aftermath {
            Some(time) => self.faults_end + time + self.step_time(),
            None => self.faults_end + self.recovery_time(),
        }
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
        hosts.push(HostPlan { latency: Duration::from_millis(random.one_of(choices)), ..HostPlan::RELIABLE });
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
        if let Some(fault) = self.single_fault {
            write!(f, ", {fault:?}")?;
        }
        if let Some(hostility) = &self.hostility {
            write!(f, ", {hostility:?}")?;
        }
        write!(f, ", {:?}", self.settings)?;
        write!(f, ", TTL {:?}, latencies {latencies:?}, settled at {:?}", self.ttl, self.settled_at())
    }
}
