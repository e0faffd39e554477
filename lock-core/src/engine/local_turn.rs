//! [`LocalTurn`]: fairness between processes on a store without a queue.

use std::time::Duration;

use crate::contract::PollInterval;
use crate::types::Moment;

/// Limits how long the waiters of one process pass a lock among themselves before other processes get a turn.
///
/// A local waiter always beats a remote one, which must first learn of the release. So after each turn, this
/// process holds back long enough for another to take the lock. If none does, the next turn is longer, so an
/// uncontended process loses almost nothing.
#[derive(Debug)]
pub(super) struct LocalTurn {
    began: Option<Moment>,
    /// The turn's length, as a multiple of the pause that follows it.
    length: u32,
    /// How often others poll; zero if they are notified of a release.
    poll_interval: PollInterval,
    /// The last release, which every polling process sees as a change.
    last_release: Option<Moment>,
    held_back_until: Option<Moment>,
}

/// The initial and maximum lengths. A newcomer waits for the rest of a previously uncontended turn.
const LENGTHS: (u32, u32) = (4, 32);
/// The minimum time for other processes to react to a release, since timers count in milliseconds.
const MIN_REACTION_TIME: Duration = Duration::from_millis(1);
/// The maximum reaction time, since every store polls at least every 50 ms.
const MAX_REACTION_TIME: Duration = Duration::from_millis(75);

impl Default for LocalTurn {
    fn default() -> LocalTurn {
        let poll_interval = PollInterval::constant(Duration::ZERO);
        LocalTurn { began: None, length: LENGTHS.0, poll_interval, last_release: None, held_back_until: None }
    }
}

impl LocalTurn {
    /// Notes how often others poll; zero if they are notified of a release.
    pub(super) fn expect_polls_every(&mut self, interval: PollInterval) {
        self.poll_interval = interval;
    }

    /// Notes a release while a waiter of this process is next, and ends the turn if it has lasted long enough.
    pub(super) fn note_release(&mut self, now: Moment) {
        let quiet = self.last_release.replace(now).map_or(Duration::ZERO, |last| now.since(last));
        // The time for other processes to notice the release and send a request.
        let reaction_time = self.poll_interval.after(quiet) * 6 / 5 + MIN_REACTION_TIME;
        let reaction_time = reaction_time.min(MAX_REACTION_TIME);
        let began = *self.began.get_or_insert(now);
        if now >= began.after(reaction_time * self.length) {
            self.began = None;
            self.held_back_until = Some(now.after(reaction_time));
        }
    }

    /// The end of the pause in which this process leaves the lock to others, if it is still ahead.
    pub(super) fn held_back_until(&self, now: Moment) -> Option<Moment> {
        self.held_back_until.filter(|until| now < *until)
    }

    /// Notes the answer to a request of this process.
    pub(super) fn note_answer(&mut self, was_granted: bool) {
        if self.held_back_until.take().is_some() {
            self.length = if was_granted { (self.length * 2).min(LENGTHS.1) } else { LENGTHS.0 };
        }
        if !was_granted {
            self.began = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Moment {
        Moment::from_nanos(0).after(Duration::from_millis(millis))
    }

    impl LocalTurn {
        fn goes_on(&mut self, now: Moment) -> bool {
            self.note_release(now);
            self.began.is_some()
        }
    }

    #[test]
    fn turns_grow_longer_without_contention() {
        let mut turn = LocalTurn::default();
        assert!(turn.goes_on(at(0)) && turn.goes_on(at(3)));
        assert!(!turn.goes_on(at(4)));
        assert_eq!((turn.held_back_until(at(4)), turn.held_back_until(at(5))), (Some(at(5)), None));
        // No other process took the lock.
        turn.note_answer(true);
        assert!(turn.goes_on(at(20)) && turn.goes_on(at(27)) && !turn.goes_on(at(28)));
        // Another process took the lock.
        turn.note_answer(false);
        assert!(turn.goes_on(at(60)) && !turn.goes_on(at(64)));
    }

    #[test]
    fn pause_follows_the_poll_interval() {
        let millis = Duration::from_millis;
        let mut turn = LocalTurn::default();
        turn.expect_polls_every(PollInterval::constant(millis(20)));
        assert!(turn.goes_on(at(0)) && turn.goes_on(at(99)) && !turn.goes_on(at(100)));
        assert_eq!(turn.held_back_until(at(100)), Some(at(125)));
        turn.expect_polls_every(PollInterval::constant(Duration::from_secs(60)));
        assert!(turn.goes_on(at(200)) && !turn.goes_on(at(500)));
        assert_eq!(turn.held_back_until(at(500)), Some(at(575)));
        // The last release was just before, and woke them.
        turn.expect_polls_every(PollInterval::new(millis(5), millis(20)));
        assert!(turn.goes_on(at(600)) && turn.goes_on(at(627)) && !turn.goes_on(at(628)));
        assert_eq!(turn.held_back_until(at(628)), Some(at(635)));
    }
}
