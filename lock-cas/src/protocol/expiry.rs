//! [`Times`]: decides whether an entry has ended, without this machine's wall clock.
//!
//! Either of two proofs is enough:
//!
//! - **Observation.** This process has seen the entry's beat unchanged for its TTL, from the reply of one call to
//!   the start of another. It is exact, but a process that has just started cannot use it.
//! - **The server's clock** has passed the entry's end by the allowed skew.

use std::collections::BTreeMap;
use std::time::Duration;

use lock_core::Moment;

use crate::config::CasConfig;
use crate::layout::record::{millis, random_id};
use crate::layout::term::Term;

pub(crate) struct Times<'a> {
    pub(crate) config: &'a CasConfig,
    /// When this process first saw each beat.
    pub(crate) first_seen: &'a BTreeMap<u64, Moment>,
    /// A moment at which the record is known to have had these beats.
    pub(crate) as_of: Moment,
    /// The server's clock in its last reply, and the time since that call was sent.
    pub(crate) date: Option<u64>,
    pub(crate) date_age: Duration,
}

impl Times<'_> {
    /// An upper bound on the server's clock now.
    pub(crate) fn latest_date(&self) -> Option<u64> {
        self.date.map(|date| date.saturating_add(millis(self.config.clock_resolution + self.date_age)))
    }

    /// Returns a term that starts now.
    pub(crate) fn term(&self, ttl: Duration) -> Term {
        let ends_at = self.latest_date().map(|date| date.saturating_add(millis(ttl)));
        Term { beat: random_id(), ttl_ms: millis(ttl), ends_at }
    }

    /// Returns a term that starts now, and ends no earlier than `old`.
    pub(crate) fn extended(&self, old: &Term, ttl: Duration) -> Term {
        let new = self.term(ttl);
        let ends_at = new.ends_at.map(|ends| ends.max(old.ends_at.unwrap_or(0)));
        Term { beat: new.beat, ttl_ms: new.ttl_ms.max(millis(self.until_proof(old))), ends_at }
    }

    /// Returns the time until the term is proven to have ended. It is zero if it has.
    pub(crate) fn until_proof(&self, term: &Term) -> Duration {
        self.left(term, |by_clock| by_clock.saturating_add(millis(self.config.clock_skew)))
    }

    /// Estimates the rest of the term, for display.
    pub(crate) fn remaining(&self, term: &Term) -> Duration {
        self.left(term, |by_clock| by_clock.saturating_sub(millis(self.config.clock_resolution)))
    }

    fn left(&self, term: &Term, adjust_end: impl Fn(u64) -> u64) -> Duration {
        let watched = self.first_seen.get(&term.beat).map(|seen| self.as_of.since(*seen)).unwrap_or_default();
        let observed = Duration::from_millis(term.ttl_ms).saturating_sub(watched);
        let by_clock = term.ends_at.zip(self.date).map(|(ends, date)| adjust_end(ends).saturating_sub(date));
        by_clock.map_or(observed, |left| observed.min(Duration::from_millis(left)))
    }
}
