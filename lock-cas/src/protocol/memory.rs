//! [`Memory`]: what a handle remembers about a record, from one transaction to the next.
//!
//! | it remembers | in order to |
//! |---|---|
//! | the last state of the record | renew or release without a read |
//! | when it first saw each *beat* | prove that a lease or another term has ended |
//! | its backoff, and the requests for priority | continue a run of conflicts in the next transaction |
//!
//! A beat is the random ID of a term, and each renewal replaces it. Suppose that a lease has a TTL of 30 s, and a reply
//! at 5 s shows its beat. If a read that is sent at 35 s still shows that beat, nobody has renewed the lease for 30 s,
//! so it has ended. That proof needs no server clock.
//!
//! Forgetting any of this is safe. An observation then starts again, which can only delay a takeover.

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
    /// For each beat of the last observation, a moment at which a reply with that beat had arrived.
    pub(super) first_seen: BTreeMap<u64, Moment>,
    /// The growing pauses after lost races. They start anew when a transaction gets through. A waiter that *yields* has
    /// not got through: it ends its request without a write, and pauses before the next.
    pub(super) backoff: Option<Backoff>,
    /// The requests of writers that keep losing races, among them this handle's own.
    pub(super) priority: Priority<V>,
    /// The requests for priority for which a transaction was waiting when its waiter yielded. The next transaction waits
    /// only for these, because newer requests could otherwise keep it out for ever.
    pub(super) deferral: Option<Deferral>,
    /// The record's counter, and when this process first saw that value.
    last_token: u64,
    last_token_seen: Moment,
    /// Until this, the name is worth remembering even if no call uses it.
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

        let mut useful_time = useful_for(record, config);
        if let Some(queue) = queue {
            useful_time = useful_time.max(useful_for(queue, config));
        }
        self.useful_until = now.after(useful_time);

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
