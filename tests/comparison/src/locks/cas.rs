//! A backend for `lock-cas`: records in memory, behind a simulated network.
//!
//! The simulator's backend cannot serve here, because it changes with the version under test.

use std::collections::BTreeMap;
use std::future::pending;
use std::mem;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use leasehold::store::{Effect, async_trait};
use leasehold::testing::{Disturbance, Random};
use leasehold::{Error, ErrorKind, Result};
use lock_cas::{Backend, Read, Stamp, Stored, Update};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

#[derive(Debug, Default)]
struct Record {
    stored: Option<Stored<u64>>,
    changed: Arc<Notify>,
}

impl Record {
    fn version(&self) -> Option<&u64> {
        self.stored.as_ref().map(|stored| &stored.version)
    }
}

#[derive(Debug)]
pub(super) struct State {
    records: BTreeMap<String, Record>,
    random: Random,
    /// The time that a message takes in one direction. While it is `None`, calls are instant and are not counted.
    pub(super) latency: Option<Range<Duration>>,
    /// `Hang` or `Fail`.
    pub(super) outage: Option<Disturbance>,
    pub(super) loses_next_reply: bool,
    pub(super) calls: u64,
}

#[derive(Clone, Debug)]
pub(super) struct Server {
    state: Arc<Mutex<State>>,
    started: Instant,
    /// True for the connection that takes measurements, which bypasses the network.
    is_direct: bool,
}

impl Server {
    pub(super) fn new(random: Random) -> Server {
        let records = BTreeMap::new();
        let state = State { records, random, latency: None, outage: None, loses_next_reply: false, calls: 0 };
        Server { state: Arc::new(Mutex::new(state)), started: Instant::now(), is_direct: false }
    }

    pub(super) fn direct(&self) -> Server {
        Server { is_direct: true, ..self.clone() }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("the server has not panicked")
    }

    fn latency(&self) -> Option<Range<Duration>> {
        if self.is_direct { None } else { self.state().latency.clone() }
    }

    async fn travel(&self) {
        let Some(latency) = self.latency() else { return };
        let jitter = self.state().random.duration_below(latency.end - latency.start);
        sleep(latency.start + jitter).await;
    }

    /// Carries a call to the server.
    async fn send(&self) -> Result<()> {
        if self.latency().is_none() {
            return Ok(());
        }
        self.state().calls += 1;
        self.travel().await;
        let outage = self.state().outage;
        match outage {
            None => Ok(()),
            Some(Disturbance::Hang) => pending().await,
            Some(_) => Err(Error::new(ErrorKind::Unavailable, Effect::None, "connection refused")),
        }
    }

    fn stamp(&self) -> Stamp {
        let date = SystemTime::UNIX_EPOCH + Duration::from_secs(1_800_000_000 + self.started.elapsed().as_secs());
        Stamp { date: Some(date), token_floor: 0 }
    }

    fn replace(&self, key: &str, before: Option<&u64>, body: &str) -> Option<(u64, Stamp)> {
        let mut state = self.state();
        let record = state.records.entry(key.to_owned()).or_default();
        if record.version() != before {
            return None;
        }
        let version = before.map_or(1, |before| before + 1);
        record.stored = Some(Stored::new(version, Some(body.to_owned())));
        record.changed.notify_waiters();
        Some((version, self.stamp()))
    }
}

#[async_trait]
impl Backend for Server {
    type Version = u64;

    async fn read(&self, key: &str) -> Result<Read<u64>> {
        self.send().await?;
        let stored = self.state().records.get(key).and_then(|record| record.stored.clone());
        let stamp = self.stamp();
        self.travel().await;
        Ok(Read { stored, stamp })
    }

    async fn write(&self, key: &str, before: Option<&u64>, update: &Update) -> Result<Option<(u64, Stamp)>> {
        self.send().await?;
        let written = self.replace(key, before, &update.body);
        if written.is_some() && mem::take(&mut self.state().loses_next_reply) {
            return pending().await;
        }
        self.travel().await;
        Ok(written)
    }

    async fn keys(&self) -> Result<Vec<String>> {
        self.send().await?;
        let state = self.state();
        Ok(state.records.iter().filter(|(_, record)| record.stored.is_some()).map(|(key, _)| key.clone()).collect())
    }

    async fn changed(&self, key: &str, version: &u64) -> Result<()> {
        self.send().await?;
        let unchanged = self
            .state()
            .records
            .get(key)
            .filter(|record| record.version() == Some(version))
            .map(|record| record.changed.clone());
        // There is one thread, so no write can come between the check and the wait.
        if let Some(changed) = unchanged {
            changed.notified().await;
        }
        self.travel().await;
        Ok(())
    }
}
