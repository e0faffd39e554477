//! [`Bucket`]: a server with conditional writes. [`RemoteBucket`]: the backend of `lock-cas` that calls it over a link.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use lock_cas::{Backend, MAX_TOKENS_PER_WRITE, Read, Stamp, Stored, Update};
use lock_core::kit::locked;
use lock_core::{Clock, Moment, Result, async_trait};
use tokio::sync::Notify;

use crate::link::Link;
use crate::timeline::{RarePath, START_DATE};

#[derive(Debug)]
pub(super) struct Bucket {
    /// `None` if replies have no date.
    clock: Option<ServerClock>,
    state: Mutex<State>,
    changes: Notify,
}

#[derive(Debug)]
struct ServerClock {
    clock: Clock,
    start: Moment,
}

#[derive(Debug, Default)]
struct State {
    records: BTreeMap<String, Record>,
    revision: u64,
}

#[derive(Debug)]
struct Record {
    version: u64,
    body: String,
}

impl Bucket {
    pub(super) fn new(clock: Option<Clock>) -> Bucket {
        let clock = clock.map(|clock| ServerClock { start: clock.now(), clock });
        Bucket { clock, state: Mutex::default(), changes: Notify::new() }
    }

    fn stamp(&self) -> Stamp {
        let date = self.clock.as_ref().map(|ServerClock { clock, start }| {
            // Whole seconds, as in HTTP.
            SystemTime::UNIX_EPOCH + START_DATE + Duration::from_secs(clock.now().since(*start).as_secs())
        });
        Stamp { date, token_floor: locked(&self.state).revision * MAX_TOKENS_PER_WRITE }
    }

    fn version(&self, key: &str) -> Option<u64> {
        locked(&self.state).records.get(key).map(|record| record.version)
    }

    fn read(&self, key: &str) -> Read<u64> {
        let stored = |record: &Record| Stored::new(record.version, Some(record.body.clone()));
        let stored = locked(&self.state).records.get(key).map(stored);
        Read { stored, stamp: self.stamp() }
    }

    fn write(&self, key: String, before: Option<u64>, body: String) -> Option<(u64, Stamp)> {
        if self.version(&key) != before {
            return None;
        }
        let mut state = locked(&self.state);
        state.revision += 1;
        let version = state.revision;
        state.records.insert(key, Record { version, body });
        drop(state);
        self.changes.notify_waiters();
        Some((version, self.stamp()))
    }

    async fn changed(&self, key: &str, version: u64) -> Result<()> {
        loop {
            let change = self.changes.notified();
            if self.version(key) != Some(version) {
                return Ok(());
            }
            change.await;
        }
    }
}

#[derive(Debug)]
pub(super) struct RemoteBucket {
    pub(super) bucket: Arc<Bucket>,
    pub(super) link: Link,
}

impl RemoteBucket {
    /// Recognizes the rare paths of the protocol by what they write.
    fn note_rare_write(&self, key: &str, body: &str) {
        let timeline = &self.link.process.timeline;
        if key.starts_with("lh-priority.") {
            timeline.reach(RarePath::PriorityRequested);
        } else if key.starts_with("lh-queue.") && body.contains("\"call\"") {
            let is_roll_call = body.contains("\"is_roll_call\"");
            timeline.reach(if is_roll_call { RarePath::RollCall } else { RarePath::TicketCalled });
        }
    }

    async fn call<T: Send + 'static>(
        &self,
        verb: &'static str,
        operation: impl FnOnce(&Bucket) -> T + Clone + Send + Sync + 'static,
    ) -> Result<T> {
        self.link
            .call(verb, &|| {
                let bucket = self.bucket.clone();
                let operation = operation.clone();
                Box::pin(async move { Ok(operation(&bucket)) })
            })
            .await
    }
}

#[async_trait]
impl Backend for RemoteBucket {
    type Version = u64;

    async fn read(&self, key: &str) -> Result<Read<u64>> {
        let key = key.to_owned();
        self.call("read", move |bucket| bucket.read(&key)).await
    }

    async fn write(&self, key: &str, before: Option<&u64>, update: &Update) -> Result<Option<(u64, Stamp)>> {
        self.note_rare_write(key, &update.body);
        let key = key.to_owned();
        let before = before.copied();
        let body = update.body.clone();
        let written = self.call("write", move |bucket| bucket.write(key, before, body)).await?;
        if written.is_none() {
            let process = &self.link.process;
            process.timeline.note_call(process.id, "conflict");
            process.timeline.reach(RarePath::WriteConflict);
        }
        Ok(written)
    }

    async fn keys(&self) -> Result<Vec<String>> {
        self.call("keys", |bucket| locked(&bucket.state).records.keys().cloned().collect()).await
    }

    async fn changed(&self, key: &str, version: &u64) -> Result<()> {
        self.link.watch(self.bucket.changed(key, *version)).await
    }
}
