//! [`Memory`]: what a handle remembers about a record.

use std::collections::BTreeMap;
use std::time::Duration;

use lock_core::Moment;
use lock_core::kit::Backoff;

use super::priority::{Deferral, Priority};
use super::snapshot::Snapshot;
use crate::config::CasConfig;
use crate::layout::record::{Kind, Record};
use crate::layout::term::Term;

/// The longest time for which an unused name is remembered. Forgetting it only costs a read, or delays a takeover.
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
    /// After this, the last observation saves nothing.
    useful_until: Moment,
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
            useful_until: now,
        }
    }

    /// Notes the beats of a record and of its queue, whose replies arrived before `now`.
    pub(super) fn observe(&mut self, record: &Record, queue: Option<&Record>, config: &CasConfig, now: Moment) {
        // The map is rebuilt, so that beats that are gone are forgotten.
        let mut first_seen = BTreeMap::new();
        self.note_beats(record, now, &mut first_seen);
        if let Some(queue) = queue {
            self.note_beats(queue, now, &mut first_seen);
        }
        self.first_seen = first_seen;
        let for_queue = queue.map(|queue| useful_for(queue, config)).unwrap_or_default();
        self.useful_until = now.after(useful_for(record, config).max(for_queue));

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

    /// Returns true if it may still save a holder a read, or prove that a term has ended.
    pub(super) fn is_useful(&self, now: Moment) -> bool {
        now < self.useful_until
    }
}

/// How long it helps to remember this state of a record.
fn useful_for(record: &Record, config: &CasConfig) -> Duration {
    let mut longest = record.waiting.terms().map(|term| until_clock_proves(term, config)).max().unwrap_or_default();
    for entry in &record.entries {
        let term = &entry.term;
        let outlasts_memory = Duration::from_millis(term.ttl_ms) > MAX_IDLE;
        let time = match entry.kind {
            // Another client's stated end can be much later than its true one.
            Kind::Rival => MAX_IDLE,
            // Nobody renews or releases a blocked name, and it would be forgotten before its end could be observed.
            Kind::Vacant if term.ends_at.is_some() && outlasts_memory => Duration::ZERO,
            _ => until_clock_proves(term, config),
        };
        longest = longest.max(time);
    }
    longest.min(MAX_IDLE)
}

/// The longest time until the server's clock proves that a term has ended. Before that, only an observation can.
fn until_clock_proves(term: &Term, config: &CasConfig) -> Duration {
    if term.ends_at.is_none() {
        return MAX_IDLE;
    }
    // The stored end is rounded up, and the date of a later reply is rounded down.
    let margin = config.clock_skew.saturating_add(config.clock_resolution.saturating_mul(2));
    Duration::from_millis(term.ttl_ms).saturating_add(margin)
}
