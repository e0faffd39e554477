//! [`Memory`]: what a handle remembers about a record.

use std::collections::BTreeMap;
use std::time::Duration;

use lock_core::Moment;
use lock_core::internal::Backoff;

use super::priority::Priority;
use super::snapshot::Snapshot;
use crate::layout::record::Record;

/// How long observations of an unused name are kept. Forgetting them only delays a takeover.
const MAX_IDLE: Duration = Duration::from_secs(3600);

pub(super) struct Memory<V> {
    /// The result of the last transaction, if it succeeded.
    pub(super) last: Option<Snapshot<V>>,
    /// When each current beat was first seen.
    pub(super) first_seen: BTreeMap<u64, Moment>,
    /// The pauses of steps that yield to holders. It lasts until such a step gets through.
    pub(super) backoff: Option<Backoff>,
    pub(super) priority: Priority<V>,
    last_token: u64,
    last_token_seen: Moment,
}

impl<V: Clone> Memory<V> {
    pub(super) fn new(now: Moment) -> Memory<V> {
        Memory {
            last: None,
            first_seen: BTreeMap::new(),
            backoff: None,
            priority: Priority::new(),
            last_token: 0,
            last_token_seen: now,
        }
    }

    /// Notes the beats of a record and of its queue, whose replies arrived before `now`.
    pub(super) fn observe(&mut self, record: &Record, queue: Option<&Record>, now: Moment) {
        let beats = record.terms().chain(queue.into_iter().flat_map(Record::terms)).map(|term| term.beat);
        self.first_seen = beats.map(|beat| (beat, self.first_seen.get(&beat).copied().unwrap_or(now))).collect();
        if self.last_token != record.counter {
            self.last_token = record.counter;
            self.last_token_seen = now;
        }
    }

    /// How long this process has seen no new token.
    pub(super) fn quiet_for(&self, now: Moment) -> Duration {
        now.since(self.last_token_seen)
    }

    pub(super) fn is_useful(&self, now: Moment) -> bool {
        !self.first_seen.is_empty() && self.last.as_ref().is_some_and(|last| now.since(last.sent) < MAX_IDLE)
    }
}
