//! [`Bucket`]: a server with conditional writes. [`RemoteBucket`]: the backend of `lock-cas` that calls it over a link.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use lock_cas::{Backend, MAX_TOKENS_PER_WRITE, Read, Stamp, Stored, Update};
use lock_core::kit::locked;
use lock_core::{Clock, Holder, LockName, Moment, Result, Share, Space, async_trait};
use serde::Deserialize;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::stored_lease::StoredLease;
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
    /// The entries of each name's record.
    entries: BTreeMap<(Space, LockName), Vec<Entry>>,
    /// When each beat was first stored. A client that sees it unchanged for its TTL may take the lock.
    beats: BTreeMap<u64, Instant>,
}

/// The part of the stored format that decides who holds a name.
#[derive(Deserialize)]
struct Holders {
    name: LockName,
    space: Space,
    entries: Vec<Entry>,
}

#[derive(Debug, Deserialize)]
struct Entry {
    kind: String,
    holder: Holder,
    share: Share,
    token: Option<u64>,
    beat: u64,
    ttl_ms: u64,
    /// Milliseconds since 1970 on the server's clock.
    ends_at: Option<u64>,
}

impl State {
    fn note_holders(&mut self, key: &str, body: &str) {
        let is_hashed_name = key.starts_with("lh-l-") || key.starts_with("lh-p-");
        if key.starts_with("lh-") && !is_hashed_name {
            return;
        }
        let holders: Holders = serde_json::from_str(body).unwrap();
        for entry in &holders.entries {
            self.beats.entry(entry.beat).or_insert_with(Instant::now);
        }
        self.entries.insert((holders.space, holders.name), holders.entries);
    }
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

    /// Reads a lease. It ends as soon as any client could prove that, by observation or by the server's clock.
    pub(super) fn lease(&self, name: &LockName, space: Space, holder: Holder) -> Option<StoredLease> {
        let state = locked(&self.state);
        let entries = state.entries.get(&(space, name.clone()))?;
        let entry = entries.iter().find(|entry| entry.holder == holder && entry.kind == "lease")?;
        let mut remaining = Duration::from_millis(entry.ttl_ms).saturating_sub(state.beats[&entry.beat].elapsed());
        if let Some(ServerClock { clock, start }) = &self.clock
            && let Some(ends_at) = entry.ends_at
        {
            let date = START_DATE + clock.now().since(*start);
            remaining = remaining.min(Duration::from_millis(ends_at).saturating_sub(date));
        }
        Some(StoredLease { token: entry.token, share: entry.share, remaining: Some(remaining) })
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
        state.note_holders(&key, &body);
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
            timeline.note_priority_request();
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
        let is_queue = key.starts_with("lh-queue.");
        let key = key.to_owned();
        let before = before.copied();
        let body = update.body.clone();
        let process = &self.link.process;
        process.timeline.note_call(process.id, format_args!("{key} after version {before:?}: {body}"));
        let written = self.call("write", move |bucket| bucket.write(key, before, body)).await?;
        if is_queue {
            process.timeline.note_queue_write(process.id, written.is_some());
        }
        if written.is_none() {
            process.timeline.note_call(process.id, format_args!("conflict"));
            process.note_conflict();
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
