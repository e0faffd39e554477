//! An in-memory backend whose writes can be lost, late or duplicated.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use lock_cas::{Backend, CasConfig, CasStore, MAX_TOKENS_PER_WRITE, Read, Rival, Stamp, Stored, Update};
use lock_conformance::Random;
use lock_core::kit::locked;
use lock_core::{Clock, Effect, Error, ErrorKind, PollInterval, Result, async_trait};
use tokio::sync::watch;

const CLOCK_RESOLUTION: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Mishap {
    LostRequest,
    LostReply,
    /// The caller gets an error, and the write stays in `State::late`.
    Late,
    /// The write is sent twice, and the caller gets the second reply.
    Duplicated,
}

#[derive(Clone, Debug)]
pub(crate) struct Memory {
    state: Arc<Mutex<State>>,
    changes: watch::Sender<()>,
    /// The server has a clock and notifies waiters.
    is_rich: bool,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    pub(crate) records: BTreeMap<String, (u64, String)>,
    pub(crate) rival: Option<(String, Rival)>,
    pub(crate) ignores_conditions: bool,
    /// What happens to the next writes.
    pub(crate) planned: VecDeque<Mishap>,
    /// After those, one write in four meets one of these.
    pub(crate) drawn: Option<(Random, &'static [Mishap])>,
    pub(crate) late: VecDeque<(String, Option<u64>, String)>,
    pub(crate) reads: usize,
    pub(crate) writes: usize,
    revision: u64,
}

impl State {
    pub(crate) fn apply(&mut self, key: &str, before: Option<u64>, body: &str) -> Option<u64> {
        if self.records.get(key).map(|record| record.0) != before && !self.ignores_conditions {
            return None;
        }
        self.revision += 1;
        self.records.insert(key.to_owned(), (self.revision, body.to_owned()));
        Some(self.revision)
    }

    fn mishap(&mut self) -> Option<Mishap> {
        self.planned.pop_front().or_else(|| {
            let (random, mishaps) = self.drawn.as_mut()?;
            mishaps.get(random.below(4 * mishaps.len() as u64) as usize).copied()
        })
    }
}

impl Memory {
    pub(crate) fn new(is_rich: bool) -> Memory {
        Memory { state: Arc::default(), changes: watch::Sender::new(()), is_rich }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        locked(&self.state)
    }

    pub(crate) async fn open(&self) -> Result<CasStore<Memory>> {
        let mut config = CasConfig::new("test");
        config.poll_interval = PollInterval::new(Duration::from_millis(5), Duration::from_millis(50));
        (config.is_notified, config.clock_resolution, config.clock_skew) =
            (self.is_rich, CLOCK_RESOLUTION, CLOCK_RESOLUTION);
        CasStore::open(self.clone(), config, &Clock::system()).await
    }

    fn stamp(&self, state: &State) -> Stamp {
        let now = SystemTime::now();
        let excess = now.duration_since(SystemTime::UNIX_EPOCH).unwrap().as_nanos() % CLOCK_RESOLUTION.as_nanos();
        let date = self.is_rich.then(|| now - Duration::from_nanos(excess as u64));
        Stamp { date, token_floor: state.revision * MAX_TOKENS_PER_WRITE }
    }
}

#[async_trait]
impl Backend for Memory {
    type Version = u64;

    async fn read(&self, key: &str) -> Result<Read<u64>> {
        tokio::task::yield_now().await;
        let mut state = self.state();
        state.reads += 1;
        let stored = state.records.get(key).map(|(version, body)| {
            let mut stored = Stored::new(*version, Some(body.clone()));
            stored.rival = state.rival.clone().filter(|rival| rival.0 == key).map(|rival| rival.1);
            stored
        });
        Ok(Read { stored, stamp: self.stamp(&state) })
    }

    async fn write(&self, key: &str, before: Option<&u64>, update: &Update) -> Result<Option<(u64, Stamp)>> {
        tokio::task::yield_now().await;
        let (mut state, before) = (self.state(), before.copied());
        state.writes += 1;
        let mishap = state.mishap();
        let mut version = None;
        match mishap {
            Some(Mishap::LostRequest) => {}
            Some(Mishap::Late) => state.late.push_back((key.to_owned(), before, update.body.clone())),
            _ => version = state.apply(key, before, &update.body),
        }
        self.changes.send_replace(());
        match mishap {
            None => Ok(version.map(|version| (version, self.stamp(&state)))),
            Some(Mishap::Duplicated) => Ok(None),
            Some(_) => Err(Error::new(ErrorKind::TimedOut, Effect::Unknown, "the write timed out")),
        }
    }

    async fn keys(&self) -> Result<Vec<String>> {
        Ok(self.state().records.keys().cloned().collect())
    }

    async fn delete(&self, key: &str, version: &u64) -> Result<bool> {
        let records = &mut self.state().records;
        Ok(records.get(key).is_some_and(|record| record.0 == *version) && records.remove(key).is_some())
    }

    async fn changed(&self, key: &str, version: &u64) -> Result<()> {
        let mut changes = self.changes.subscribe();
        while self.state().records.get(key).is_some_and(|record| record.0 == *version) {
            changes.changed().await.unwrap();
        }
        Ok(())
    }
}
