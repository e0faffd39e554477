//! An in-memory backend whose writes can be lost, late or duplicated.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use lock_cas::{
    Backend, CasConfig, CasStore, MAX_TOKENS_PER_WRITE, PRUNING_PAGE_RECORDS, Page, Read, Rival, Stamp, Stored, Update,
};
use lock_conformance::Random;
use lock_core::kit::locked;
use lock_core::{Clock, Effect, Error, ErrorKind, HolderInfo, PollInterval, Result, StoreHints, async_trait};
use tokio::sync::Notify;
use tokio::time::Instant;

const CLOCK_RESOLUTION: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum WriteFault {
    LostRequest,
    /// The caller gets an error, and the write stays in `State::late`.
    Late,
    /// The write is sent twice, and the caller gets the second reply.
    Duplicated,
    /// The write is applied, and the server answers with a temporary error.
    AppliedWithError,
    /// The write gets no reply.
    Silent,
    /// The write is refused with this kind of error.
    Refused(ErrorKind),
    /// The write has no fault.
    Spared,
    /// The write is applied after this time even if its caller has left. Until then, other writes conflict.
    Slow(Duration),
}

#[derive(Clone, Debug)]
pub(crate) struct Memory {
    state: Arc<Mutex<State>>,
    changes: Arc<Notify>,
    /// The server's clock at one instant. From there it follows tokio's, which a test can pause.
    origin: (SystemTime, Instant),
    /// The time that each call of this handle spends in the network.
    round_trip: Duration,
    /// The server has a clock and notifies waiters.
    is_full_featured: bool,
    is_restricted: bool,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    pub(crate) records: BTreeMap<String, (u64, String)>,
    pub(crate) rival: Option<(String, Rival)>,
    pub(crate) ignores_conditions: bool,
    pub(crate) refuses_replacements: bool,
    /// Access to queue records and priority records is refused.
    pub(crate) denies_auxiliary_reads: bool,
    pub(crate) denies_auxiliary_writes: bool,
    /// Writes of this key are refused.
    pub(crate) denied_key: Option<&'static str>,
    pub(crate) denies_deletions: bool,
    pub(crate) lists_bodies: bool,
    has_slow_write: bool,
    /// Every write conflicts until the connections have been reset this many more times.
    pub(crate) stuck_servers: usize,
    /// A write checks its condition, waits for this long, and then stores the body.
    pub(crate) write_gap: Option<Duration>,
    /// Only creates have that gap.
    pub(crate) has_atomic_replacements: bool,
    /// The time that each call takes.
    pub(crate) latency: Duration,
    /// If set, the server handles one call at a time.
    pub(crate) cpu: Option<Cpu>,
    pub(crate) clock_step: Duration,
    /// Every call fails with this error until this time.
    pub(crate) outage: Option<(Error, Instant)>,
    /// The faults of the next writes, in order.
    pub(crate) planned_faults: VecDeque<WriteFault>,
    /// After the planned faults, one write in four gets one of these.
    pub(crate) random_faults: Option<(Random, &'static [WriteFault])>,
    pub(crate) late: VecDeque<(String, Option<u64>, String)>,
    pub(crate) reads: usize,
    pub(crate) writes: usize,
    pub(crate) deletions: usize,
    pub(crate) watches: usize,
    /// The size of the bodies that were read and written.
    pub(crate) bytes: usize,
    pub(crate) resets: usize,
    revision: u64,
}

/// A call takes about `call_time`, and as long again for each 5 kB of its record.
#[derive(Debug)]
pub(crate) struct Cpu {
    call_time: Duration,
    busy_until: Instant,
    random: Random,
}

impl Cpu {
    pub(crate) fn new(call_time: Duration, random: Random) -> Cpu {
        Cpu { call_time, busy_until: Instant::now(), random }
    }

    /// Queues a call, and returns the time at which it is done.
    fn enqueue(&mut self, bytes: usize) -> Instant {
        let mean = self.call_time + self.call_time * bytes as u32 / 5_000;
        let time = mean / 2 + self.random.duration_below(mean);
        self.busy_until = self.busy_until.max(Instant::now()) + time;
        self.busy_until
    }
}

impl State {
    pub(crate) fn apply(&mut self, key: &str, before: Option<u64>, body: &str) -> Option<u64> {
        if self.records.get(key).map(|record| record.0) != before && !self.ignores_conditions {
            return None;
        }
        if self.refuses_replacements && before.is_some() {
            return None;
        }
        Some(self.store(key, body))
    }

    fn store(&mut self, key: &str, body: &str) -> u64 {
        self.revision += 1;
        self.records.insert(key.to_owned(), (self.revision, body.to_owned()));
        self.revision
    }

    fn size_of(&self, key: &str) -> usize {
        self.records.get(key).map_or(0, |(_, body)| portable_size(body))
    }

    fn next_fault(&mut self) -> Option<WriteFault> {
        self.planned_faults.pop_front().or_else(|| {
            let (random, faults) = self.random_faults.as_mut()?;
            faults.get(random.below(4 * faults.len() as u64) as usize).copied()
        })
    }
}

impl Memory {
    pub(crate) fn new(is_full_featured: bool) -> Memory {
        Memory {
            state: Arc::default(),
            changes: Arc::default(),
            // The clock starts on a tick, or a seeded test would depend on when it is run.
            origin: (last_tick(SystemTime::now()), Instant::now()),
            round_trip: Duration::ZERO,
            is_full_featured,
            is_restricted: false,
        }
    }

    /// Returns a handle to the same server with this round trip.
    pub(crate) fn at_distance(&self, round_trip: Duration) -> Memory {
        Memory { round_trip, ..self.clone() }
    }

    /// Returns a handle to the same server without access to queue records and priority records.
    pub(crate) fn restricted(&self) -> Memory {
        Memory { is_restricted: true, ..self.clone() }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        locked(&self.state)
    }

    pub(crate) async fn open(&self) -> Result<CasStore<Memory>> {
        CasStore::open(self.clone(), self.config(), &Clock::system()).await
    }

    pub(crate) fn config(&self) -> CasConfig {
        let mut config = CasConfig::new("test");
        config.poll_interval = PollInterval::new(Duration::from_millis(5), Duration::from_millis(50));
        (config.is_notified, config.clock_resolution, config.clock_skew) =
            (self.is_full_featured, CLOCK_RESOLUTION, CLOCK_RESOLUTION);
        config
    }

    async fn wait_for_cpu(&self, key: &str) {
        let bytes = self.state().size_of(key);
        let done = self.state().cpu.as_mut().map(|cpu| cpu.enqueue(bytes));
        if let Some(done) = done {
            tokio::time::sleep_until(done).await;
        }
    }

    async fn arrive(&self, key: &str) -> Result<()> {
        self.wait_for_cpu(key).await;
        let latency = self.state().latency;
        if latency.is_zero() {
            tokio::task::yield_now().await;
        } else {
            tokio::time::sleep(latency).await;
        }
        let outage = self.state().outage.clone().filter(|(_, until)| Instant::now() < *until);
        outage.map_or(Ok(()), |(error, _)| Err(error))
    }

    async fn write_in_two_steps(
        &self,
        key: &str,
        before: Option<u64>,
        body: &str,
        gap: Duration,
    ) -> Option<(u64, Stamp)> {
        if self.state().records.get(key).map(|record| record.0) != before {
            return None;
        }
        tokio::time::sleep(gap).await;
        let mut state = self.state();
        Some((state.store(key, body), self.stamp(&state)))
    }

    async fn write_slowly(
        self,
        key: String,
        before: Option<u64>,
        body: String,
        delay: Duration,
    ) -> Option<(u64, Stamp)> {
        tokio::time::sleep(delay).await;
        let mut state = self.state();
        state.has_slow_write = false;
        let version = state.apply(&key, before, &body)?;
        Some((version, self.stamp(&state)))
    }

    async fn over_network<T>(&self, call: impl Future<Output = T>) -> T {
        if self.round_trip.is_zero() {
            return call.await;
        }
        tokio::time::sleep(self.round_trip / 2).await;
        let reply = call.await;
        tokio::time::sleep(self.round_trip / 2).await;
        reply
    }

    async fn serve_read(&self, key: &str) -> Result<Read<u64>> {
        self.state().reads += 1;
        self.arrive(key).await?;
        let mut state = self.state();
        check_access(key, self.is_restricted || state.denies_auxiliary_reads)?;
        state.bytes += state.size_of(key);
        Ok(self.stored(&state, key))
    }

    fn stored(&self, state: &State, key: &str) -> Read<u64> {
        let stored = state.records.get(key).map(|(version, body)| {
            let mut stored = Stored::new(*version, Some(body.clone()));
            stored.rival = state.rival.clone().filter(|rival| rival.0 == key).map(|rival| rival.1);
            stored
        });
        Read { stored, stamp: self.stamp(state) }
    }

    async fn serve_write(&self, key: &str, before: Option<&u64>, update: &Update) -> Result<Option<(u64, Stamp)>> {
        self.state().writes += 1;
        self.state().bytes += portable_size(&update.body);
        self.arrive(key).await?;
        check_access(key, self.is_restricted || self.state().denies_auxiliary_writes)?;
        if self.state().denied_key == Some(key) {
            return Err(Error::refused(ErrorKind::Denied, "forbidden"));
        }
        if self.state().has_slow_write || self.state().stuck_servers > 0 {
            return Ok(None);
        }
        let (before, gap) = (before.copied(), self.state().write_gap);
        let is_atomic = before.is_some() && self.state().has_atomic_replacements;
        if let Some(gap) = gap.filter(|_| !is_atomic) {
            return Ok(self.write_in_two_steps(key, before, &update.body, gap).await);
        }
        let fault = self.state().next_fault().filter(|fault| *fault != WriteFault::Spared);
        if let Some(WriteFault::Refused(kind)) = fault {
            return Err(Error::refused(kind, "refused"));
        }
        if fault == Some(WriteFault::Silent) {
            return std::future::pending().await;
        }
        if let Some(WriteFault::Slow(delay)) = fault {
            self.state().has_slow_write = true;
            let write = self.clone().write_slowly(key.to_owned(), before, update.body.clone(), delay);
            return Ok(tokio::spawn(write).await.unwrap());
        }
        let (mut state, mut version) = (self.state(), None);
        match fault {
            Some(WriteFault::LostRequest) => {}
            Some(WriteFault::Late) => state.late.push_back((key.to_owned(), before, update.body.clone())),
            _ => version = state.apply(key, before, &update.body),
        }
        self.changes.notify_waiters();
        match fault {
            None => Ok(version.map(|version| (version, self.stamp(&state)))),
            Some(WriteFault::Duplicated) => Ok(None),
            Some(WriteFault::AppliedWithError) => Err(Error::new(ErrorKind::Unavailable, Effect::Unknown, "500")),
            Some(_) => Err(Error::new(ErrorKind::TimedOut, Effect::Unknown, "the write timed out")),
        }
    }

    fn stamp(&self, state: &State) -> Stamp {
        let now = self.origin.0 + self.origin.1.elapsed() + state.clock_step;
        let date = self.is_full_featured.then(|| last_tick(now));
        Stamp { date, token_floor: state.revision * MAX_TOKENS_PER_WRITE }
    }
}

/// The size that a body would have with a fixed host name and process ID. Sizes decide the simulated timing, so a
/// seeded test would otherwise differ between machines.
fn portable_size(body: &str) -> usize {
    const FIXED: &str = r#""host":"vm","pid":1234"#;
    static ACTUAL: LazyLock<String> = LazyLock::new(|| {
        let info = HolderInfo::of_this_process("");
        format!(r#""host":{:?},"pid":{}"#, info.host, info.pid)
    });
    let holders = body.matches(ACTUAL.as_str()).count();
    body.len() - holders * ACTUAL.len() + holders * FIXED.len()
}

fn check_access(key: &str, denies_auxiliary: bool) -> Result<()> {
    if denies_auxiliary && (key.starts_with("lh-queue.") || key.starts_with("lh-priority.")) {
        return Err(Error::refused(ErrorKind::Denied, "forbidden"));
    }
    Ok(())
}

#[async_trait]
impl Backend for Memory {
    type Version = u64;

    async fn read(&self, key: &str) -> Result<Read<u64>> {
        self.over_network(self.serve_read(key)).await
    }

    async fn write(&self, key: &str, before: Option<&u64>, update: &Update) -> Result<Option<(u64, Stamp)>> {
        self.over_network(self.serve_write(key, before, update)).await
    }

    async fn keys(&self) -> Result<Vec<String>> {
        Ok(self.state().records.keys().cloned().collect())
    }

    async fn read_all(&self) -> Result<Option<Vec<(String, Read<u64>)>>> {
        let state = self.state();
        if !state.lists_bodies {
            return Ok(None);
        }
        Ok(Some(state.records.keys().map(|key| (key.clone(), self.stored(&state, key))).collect()))
    }

    async fn pruning_page(&self, after: Option<String>, _idle: Duration) -> Result<Page<u64>> {
        let list = async {
            let state = self.state();
            let keys = state.records.keys().filter(|key| Some(*key) > after.as_ref()).take(PRUNING_PAGE_RECORDS);
            let records: Vec<_> = keys.map(|key| (key.clone(), self.stored(&state, key))).collect();
            let next = records.last().map(|(key, _)| key.clone());
            Ok(Page::of_records(records, next))
        };
        self.over_network(list).await
    }

    async fn delete(&self, key: &str, version: &u64) -> Result<bool> {
        let delete = async {
            let mut state = self.state();
            state.deletions += 1;
            if state.denies_deletions {
                return Err(Error::refused(ErrorKind::Denied, "forbidden"));
            }
            let records = &mut state.records;
            Ok(records.get(key).is_some_and(|record| record.0 == *version) && records.remove(key).is_some())
        };
        self.over_network(delete).await
    }

    fn hints(&self) -> StoreHints {
        let mut hints = StoreHints::default();
        hints.bounds_diagnosis = true;
        hints
    }

    fn reset_connections(&self) {
        let mut state = self.state();
        state.resets += 1;
        state.stuck_servers = state.stuck_servers.saturating_sub(1);
    }

    async fn changed(&self, key: &str, version: &u64) -> Result<()> {
        self.state().watches += 1;
        let watch = async {
            loop {
                let changed = self.changes.notified();
                if self.state().records.get(key).is_none_or(|record| record.0 != *version) {
                    return Ok(());
                }
                changed.await;
            }
        };
        self.over_network(watch).await
    }
}

/// Rounds a time down to the resolution of the server's clock.
fn last_tick(time: SystemTime) -> SystemTime {
    let excess = time.duration_since(SystemTime::UNIX_EPOCH).unwrap().as_nanos() % CLOCK_RESOLUTION.as_nanos();
    time - Duration::from_nanos(excess as u64)
}
