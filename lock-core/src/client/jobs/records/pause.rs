//! [`Pauses`]: the stretches of time in which an operator has stopped a job from starting.
//!
//! A pause is active until its end, or until it is resumed or replaced. It is never extended or made active again, so
//! two copies of it can be merged in any order.

use serde::{Deserialize, Serialize};

use super::span::Span;
use crate::types::Holder;

/// The number of pauses that are remembered for each job. If a job is paused and resumed more often between two planned
/// times, a late start or a catch-up can run the time that a forgotten pause covered.
const KEPT: usize = 16;

/// One pause. It is kept after its end, because it explains why planned times have no record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::client::jobs) struct Pause {
    /// Lets a repeated write, and the other store of a move, recognize this pause.
    id: Holder,
    from_ms: u64,
    pub(in crate::client::jobs) until_ms: u64,
    /// True if it was ended early, which also holds for hosts whose clocks have not reached `until_ms`.
    resumed: bool,
}

impl Pause {
    pub(in crate::client::jobs) fn new(from_ms: u64, until_ms: u64) -> Pause {
        Pause { id: Holder::fresh(), from_ms, until_ms, resumed: false }
    }

    /// The start is not compared, so that the pause also applies at once on a host whose clock is behind.
    fn is_active(&self, now_ms: u64) -> bool {
        !self.resumed && now_ms < self.until_ms
    }

    fn span(&self) -> Span {
        Span { from_ms: self.from_ms, until_ms: self.until_ms }
    }

    fn end(&mut self, now_ms: u64) {
        self.until_ms = self.until_ms.min(now_ms);
        self.resumed = true;
    }
}

/// The recent pauses of one job, in the order of their starts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Pauses(Vec<Pause>);

impl Pauses {
    /// Combines the pauses of two stores. A pause can only get shorter, so the shorter version is the later one.
    pub(crate) fn merge(mut merged: Pauses, other: Pauses) -> Pauses {
        for pause in other.0 {
            match merged.0.iter_mut().find(|known| known.id == pause.id) {
                Some(known) if pause.resumed => known.end(pause.until_ms),
                Some(_) => {}
                None => merged.0.push(pause),
            }
        }
        merged.keep_latest(KEPT);
        merged
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds a pause in place of the active one, and returns those that are forgotten. Adding it again changes nothing.
    pub(in crate::client::jobs) fn add(&mut self, pause: &Pause) -> Vec<Span> {
        if self.0.iter().any(|known| known.id == pause.id) {
            return Vec::new();
        }
        let earlier = self.clone();
        self.resume(&earlier, pause.from_ms);
        // Room is made first, so that the new pause stays even if a wrong clock makes it the oldest.
        let forgotten = self.keep_latest(KEPT - 1);
        self.0.push(pause.clone());
        self.sort();
        debug_assert!(
            self.0.iter().all(|other| other == pause || !other.is_active(pause.from_ms)),
            "two pauses are active"
        );
        forgotten
    }

    /// Ends the pauses that are active in `seen`. A retry after a lost reply thus spares one that has begun since.
    pub(in crate::client::jobs) fn resume(&mut self, seen: &Pauses, now_ms: u64) {
        for pause in &mut self.0 {
            if seen.0.iter().any(|seen| seen.id == pause.id && seen.is_active(now_ms)) {
                pause.end(now_ms);
            }
        }
    }

    /// The pause that applies now.
    pub(in crate::client::jobs) fn active(&self, now_ms: u64) -> Option<&Pause> {
        self.0.iter().filter(|pause| pause.is_active(now_ms)).max_by_key(|pause| pause.until_ms)
    }

    pub(in crate::client::jobs) fn spans(&self) -> Vec<Span> {
        self.0.iter().map(Pause::span).collect()
    }

    pub(in crate::client::jobs) fn last_end_ms(&self) -> Option<u64> {
        self.0.iter().map(|pause| pause.until_ms).max()
    }

    /// The ID breaks ties, so that both stores of a move get the same order.
    fn sort(&mut self) {
        self.0.sort_by_key(|pause| (pause.from_ms, pause.id));
    }

    fn keep_latest(&mut self, count: usize) -> Vec<Span> {
        self.sort();
        let excess = self.0.len().saturating_sub(count);
        self.0.drain(..excess).map(|pause| pause.span()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resume_in_one_store_survives_a_merge() {
        let mut paused = Pauses::default();
        paused.add(&Pause::new(10, 100));
        let mut resumed = paused.clone();
        resumed.resume(&paused, 20);

        assert_eq!(Pauses::merge(paused.clone(), resumed.clone()), resumed);
        assert_eq!(Pauses::merge(resumed.clone(), paused.clone()), resumed);
        assert_eq!(Pauses::merge(Pauses::default(), paused.clone()), paused);
    }

    #[test]
    fn repeated_writes_spare_a_later_pause() {
        let first = Pause::new(10, 100);
        let mut pauses = Pauses::default();
        pauses.add(&first);
        let seen = pauses.clone();
        pauses.add(&Pause::new(30, 50));

        pauses.add(&first);
        pauses.resume(&seen, 20);
        assert_eq!(pauses.active(40).map(|pause| pause.until_ms), Some(50));
    }
}
