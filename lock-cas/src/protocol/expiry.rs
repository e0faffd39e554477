//! [`Times`]: decides whether an entry has ended, without this machine's wall clock.
//!
//! Either of two proofs is enough:
//!
//! - **Observation.** This process has seen the entry's beat unchanged for its TTL, from the reply of one call to
//!   the start of another. It is exact, but a process that has just started cannot use it.
//! - **The server's clock** has passed the entry's end by the allowed skew.
//!
//! For the second proof, a writer stores an upper bound on the end. With a resolution and a skew of one second each, rounding
//! both dates and allowing for the skew delay that proof by up to three seconds after the TTL, plus the duration of the calls.
//!
//! An ended entry stays stored until the next write, even if its holder releases it late. Without a server clock, a new
//! process must observe it for a whole TTL again. During a move between two such backends, a waiter observes the entry in
//! one and then in the other, which takes twice as long.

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
        let date = self.date?;
        // The date is rounded down, and the server may have read its clock as soon as the call was sent.
        let uncertainty = self.config.clock_resolution + self.date_age;
        Some(date.saturating_add(millis(uncertainty)))
    }

    /// Returns a term that starts now.
    pub(crate) fn term(&self, ttl: Duration) -> Term {
        let ends_at = self.latest_date().map(|date| date.saturating_add(millis(ttl)));
        Term { beat: random_id(), ttl_ms: millis(ttl), ends_at }
    }

    /// Returns a term that starts now, and ends no earlier than `old`.
    pub(crate) fn extended(&self, old: &Term, ttl: Duration) -> Term {
        let mut term = self.term(ttl);
        // Both proofs must hold for as long as they did for the old term.
        term.ttl_ms = term.ttl_ms.max(millis(self.until_proof(old)));
        if let Some(ends_at) = term.ends_at
            && let Some(old_end) = old.ends_at
        {
            term.ends_at = Some(ends_at.max(old_end));
        }
        term
    }

    /// Returns the time until the term is proven to have ended. It is zero if it has.
    pub(crate) fn until_proof(&self, term: &Term) -> Duration {
        let skew = millis(self.config.clock_skew);
        let ends_at = term.ends_at.map(|ends_at| ends_at.saturating_add(skew));
        let by_observation = self.left(term, None);
        let left = self.left(term, ends_at);
        if left.is_zero() {
            return left;
        }
        // The date stays the same until the clock's next tick, however close the end is.
        left.max(self.config.clock_resolution / 10).min(by_observation)
    }

    /// Estimates the rest of the term, for display.
    pub(crate) fn remaining(&self, term: &Term) -> Duration {
        // The stored end is an upper bound, which includes the clock's resolution.
        let resolution = millis(self.config.clock_resolution);
        let ends_at = term.ends_at.map(|ends_at| ends_at.saturating_sub(resolution));
        self.left(term, ends_at)
    }

    /// The time until the term has been observed for its TTL, or until the server's clock reaches `ends_at`.
    fn left(&self, term: &Term, ends_at: Option<u64>) -> Duration {
        let observed_for = match self.first_seen.get(&term.beat) {
            Some(first_seen) => self.as_of.since(*first_seen),
            None => Duration::ZERO,
        };
        let by_observation = Duration::from_millis(term.ttl_ms).saturating_sub(observed_for);
        let Some(ends_at) = ends_at else { return by_observation };
        let Some(date) = self.date else { return by_observation };
        let by_clock = Duration::from_millis(ends_at.saturating_sub(date));
        by_observation.min(by_clock)
    }
}

#[cfg(test)]
mod tests {
    use lock_core::Clock;

    use super::*;

    #[test]
    fn waiter_does_not_spin_until_a_coarse_clock_ticks() {
        let mut config = CasConfig::new("test");
        config.clock_resolution = Duration::from_secs(1);
        config.clock_skew = Duration::ZERO;
        let term = Term { beat: 1, ttl_ms: 30_000, ends_at: Some(7_004) };
        let first_seen = &BTreeMap::new();
        let as_of = Clock::system().now();
        let at = |date| Times { config: &config, first_seen, as_of, date: Some(date), date_age: Duration::ZERO };
        assert_eq!(at(6_000).until_proof(&term), Duration::from_millis(1_004));
        assert_eq!(at(7_000).until_proof(&term), Duration::from_millis(100));
        assert_eq!(at(8_000).until_proof(&term), Duration::ZERO);
    }
}
