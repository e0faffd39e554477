//! The queue of processes that wait for permits.
//!
//! The queue only decides who yields to whom. Exclusion rests on the semaphore alone, so other clients may ignore the
//! queue, and a wrong clock costs only fairness. Entries are ordered by their create index. They expire by the wall
//! clock, because Consul's own timers take 20 seconds or more by default.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::kv::{KvOp, Pair};
use super::record::wall_clock;

/// How long an entry counts after it was written.
const LIFETIME_MS: u64 = 2_000;
/// A waiter rewrites an entry of this age.
const REFRESH_MS: u64 = 700;
/// An entry from further in the future does not count, so that a fast clock cannot prolong it.
const MAX_SKEW_MS: u64 = 500;
/// A lapsed entry stays for this long, so that a slow waiter gets its place back.
const KEPT_MS: u64 = 60_000;
/// The most abandoned entries that one grant removes.
const MAX_REMOVED: usize = 16;

#[derive(Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) permits: u32,
    /// Milliseconds since 1970, by the waiter's clock.
    at: u64,
}

/// The entries of one semaphore, as seen by one request.
pub(crate) struct Queue {
    entries: Vec<(Pair, Entry)>,
    /// The key of the request's entry; `None` if it does not wait.
    pub(crate) own: Option<String>,
    now: u64,
}

fn now() -> u64 {
    wall_clock().as_millis() as u64
}

impl Entry {
    pub(crate) fn write(key: &str, permits: u32) -> KvOp {
        KvOp::set(key, &serde_json::to_vec(&Entry { permits, at: now() }).expect("BUG: numbers are JSON"), 0)
    }
}

impl Queue {
    pub(crate) fn parse(pairs: Vec<Pair>, own: Option<String>) -> Queue {
        let parse = |pair: Pair| serde_json::from_slice(&pair.value).ok().map(|entry| (pair, entry));
        let mut entries: Vec<_> = pairs.into_iter().filter_map(parse).collect();
        entries.sort_by_key(|(pair, _)| pair.create_index);
        Queue { entries, own, now: now() }
    }

    fn is_own(&self, pair: &Pair) -> bool {
        self.own.as_ref() == Some(&pair.key)
    }

    /// The live entries before the request's, or all of them if it has none.
    pub(crate) fn ahead(&self) -> impl Iterator<Item = &(Pair, Entry)> {
        let is_live = |at: u64| at <= self.now + MAX_SKEW_MS && self.now < at + LIFETIME_MS;
        self.entries.iter().take_while(|(pair, _)| !self.is_own(pair)).filter(move |(_, entry)| is_live(entry.at))
    }

    /// The time until the first entry ahead lapses, unless it is refreshed.
    pub(crate) fn next_lapse(&self) -> Option<Duration> {
        self.ahead().map(|(_, entry)| Duration::from_millis(entry.at + LIFETIME_MS - self.now)).min()
    }

    pub(crate) fn is_own_fresh(&self) -> bool {
        self.entries.iter().any(|(pair, entry)| self.is_own(pair) && entry.at.abs_diff(self.now) < REFRESH_MS)
    }

    /// The deletions that go with a grant. They have no conditions, so they cannot make it fail.
    pub(crate) fn removals(&self) -> Vec<KvOp> {
        let own = self.entries.iter().filter(|(pair, _)| self.is_own(pair));
        let abandoned = self.entries.iter().filter(|(_, entry)| entry.at.abs_diff(self.now) > KEPT_MS);
        own.chain(abandoned.take(MAX_REMOVED)).map(|(pair, _)| KvOp::delete(&pair.key)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_counts_for_two_seconds_and_keeps_its_place_for_longer() {
        let written = [("lapsed", 8_000), ("live", 8_001), ("future", 10_501), ("own", 1), ("behind", 10_000)];
        let pairs = written.iter().zip(1..).map(|((key, at), create_index)| {
            let value = format!(r#"{{"permits":2,"at":{at}}}"#).into_bytes();
            Pair { key: (*key).to_owned(), value, create_index, ..Pair::default() }
        });
        let mut pairs: Vec<_> = pairs.collect();
        pairs.reverse();
        let queue = |own: Option<&str>| Queue { now: 10_000, ..Queue::parse(pairs.clone(), own.map(str::to_owned)) };
        let ahead = |queue: Queue| queue.ahead().map(|(pair, _)| pair.key.clone()).collect::<Vec<_>>();
        assert_eq!(ahead(queue(Some("own"))), ["live"]);
        assert_eq!(ahead(queue(None)), ["live", "behind"]);
        assert_eq!(queue(None).next_lapse(), Some(Duration::from_millis(1)));
        assert!(!queue(Some("own")).is_own_fresh() && queue(Some("behind")).is_own_fresh());
        assert_eq!((queue(Some("own")).removals().len(), queue(None).removals().len()), (1, 0));
    }
}
