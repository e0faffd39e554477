//! [`LocalTurn`]: how long the waiters of one process keep a lock among themselves.

use std::time::Duration;

use crate::contract::PollInterval;
use crate::types::Moment;

/// How long the waiters of one process keep a lock among themselves, one after the other, before those
/// of other processes have their turn.
///
/// The next waiter of a process is always nearer than one of another process, which has to hear of the
/// release first. So after a turn this process holds back, for long enough that another one gets the
/// lock. If none came, the next turn is longer: a process that is alone loses almost nothing.
#[derive(Debug)]
pub(super) struct LocalTurn {
    began: Option<Moment>,
    /// Its length, as a multiple of the time for which the process holds back afterwards.
    length: u32,
    /// How often others poll; zero if they are notified of a release.
    poll_interval: PollInterval,
    /// The last release, which was a change for all who poll.
    last_release: Option<Moment>,
    held_back_until: Option<Moment>,
}

/// The first length, and the greatest. Who comes when a process was alone waits for the rest of its turn.
const LENGTHS: (u32, u32) = (4, 32);
/// Time that others need at least after they learned of a release: timers count in milliseconds.
const MIN_REACTION_TIME: Duration = Duration::from_millis(1);
/// Time that others need at most: no store polls less often than every 50 ms.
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
        // Others learn of it, and ask.
        let reaction_time = self.poll_interval.after(quiet) * 6 / 5 + MIN_REACTION_TIME;
        let reaction_time = reaction_time.min(MAX_REACTION_TIME);
        let began = *self.began.get_or_insert(now);
        if now >= began.after(reaction_time * self.length) {
            self.began = None;
            self.held_back_until = Some(now.after(reaction_time));
        }
    }

    /// The moment until which this process leaves the lock to others, if it is not over.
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
    fn a_process_holds_back_after_a_turn_and_less_often_if_nobody_comes() {
        let mut turn = LocalTurn::default();
        assert!(turn.goes_on(at(0)) && turn.goes_on(at(3)));
        assert!(!turn.goes_on(at(4)));
        assert_eq!((turn.held_back_until(at(4)), turn.held_back_until(at(5))), (Some(at(5)), None));
        // Nobody came.
        turn.note_answer(true);
        assert!(turn.goes_on(at(20)) && turn.goes_on(at(27)) && !turn.goes_on(at(28)));
        // Somebody came.
        turn.note_answer(false);
        assert!(turn.goes_on(at(60)) && !turn.goes_on(at(64)));
    }

    #[test]
    fn others_that_poll_have_more_time_and_less_if_they_poll_often() {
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
