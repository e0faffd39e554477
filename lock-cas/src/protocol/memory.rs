//! [`Memory`]: what a handle remembers about a record.

use std::collections::BTreeMap;
use std::time::Duration;

use lock_core::Moment;
use lock_core::kit::Backoff;

use super::priority::{Deferral, Priority};
use super::snapshot::Snapshot;
use crate::layout::record::Record;

/// How long observations of an unused name are kept. Forgetting them only delays a takeover.
const MAX_IDLE: Duration = Duration::from_secs(3600);

pub(super) struct Memory<V> {
    /// The result of the last transaction, if it succeeded.
    pub(super) last: Option<Snapshot<V>>,
    /// When each current beat was first seen.
    pub(super) first_seen: BTreeMap<u64, Moment>,
    /// The pauses of renewals and ordinary writes. It lasts until a transaction succeeds without yielding.
    pub(super) backoff: Option<Backoff>,
    pub(super) priority: Priority<V>,
    /// The wait of a transaction that has yielded. The next one continues it, so that later requests cannot starve it.
    pub(super) deferral: Option<Deferral>,
    /// The record's counter, and when this process first saw that value.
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
            deferral: None,
            last_token: 0,
            last_token_seen: now,
        }
    }

    /// Notes the beats of a record and of its queue, whose replies arrived before `now`.
    pub(super) fn observe(&mut self, record: &Record, queue: Option<&Record>, now: Moment) {
        // The map is rebuilt, so that beats that are gone are forgotten.
        let mut first_seen = BTreeMap::new();
        self.note_beats(record, now, &mut first_seen);
        if let Some(queue) = queue {
            self.note_beats(queue, now, &mut first_seen);
        }
        self.first_seen = first_seen;

        if self.last_token != record.counter {
            self.last_token = record.counter;
            self.last_token_seen = now;
        }
    }

    /// Adds the record's beats to `first_seen`. A beat that is already known keeps its time.
    fn note_beats(&self, record: &Record, now: Moment, first_seen: &mut BTreeMap<u64, Moment>) {
        for term in record.terms() {
            let seen_at = self.first_seen.get(&term.beat).copied().unwrap_or(now);
            first_seen.insert(term.beat, seen_at);
        }
    }

    /// How long this process has seen no new token.
    pub(super) fn quiet_for(&self, now: Moment) -> Duration {
        now.since(self.last_token_seen)
    }

    /// Returns true if it has recent observations, which may prove that an entry has ended.
    pub(super) fn is_useful(&self, now: Moment) -> bool {
        !self.first_seen.is_empty() && self.last.as_ref().is_some_and(|last| now.since(last.sent) < MAX_IDLE)
    }
}
