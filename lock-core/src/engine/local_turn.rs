//! [`LocalTurn`]: how long the waiters of one process keep a lock among themselves.

use std::time::Duration;

use crate::contract::PollInterval;
use crate::types::Moment;

/// How long the waiters of one process keep a lock among themselves, one after the other, before those
/// of other processes have their turn.
///
/// The next waiter of a process is always nearer than one of another process, which has to hear of the
/// release first. So after a stint this process holds back, for long enough that another one gets the
/// lock. If none came, the next stint is longer: a process that is alone loses almost nothing.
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

/// The first length, and the greatest. Who comes when a process was alone waits for the rest of its stint.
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

    /// True if the lock, which is being released, may go to the next waiter of this process.
    /// Otherwise the stint ends.
    pub(super) fn goes_on(&mut self, now: Moment) -> bool {
        let quiet = self.last_release.replace(now).map_or(Duration::ZERO, |last| now.since(last));
        // Others learn of it, and ask.
        let reaction_time = self.poll_interval.after(quiet) * 6 / 5 + MIN_REACTION_TIME;
        let reaction_time = reaction_time.min(MAX_REACTION_TIME);
        let began = *self.began.get_or_insert(now);
        if now < began.after(reaction_time * self.length) {
            return true;
        }
        self.began = None;
        self.held_back_until = Some(now.after(reaction_time));
        false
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

    #[test]
    fn a_process_holds_back_after_a_stint_and_less_often_if_nobody_comes() {
        let mut stint = LocalTurn::default();
        assert!(stint.goes_on(at(0)) && stint.goes_on(at(3)));
        assert!(!stint.goes_on(at(4)));
        assert_eq!((stint.held_back_until(at(4)), stint.held_back_until(at(5))), (Some(at(5)), None));
        // Nobody came.
        stint.note_answer(true);
        assert!(stint.goes_on(at(20)) && stint.goes_on(at(27)) && !stint.goes_on(at(28)));
        // Somebody came.
        stint.note_answer(false);
        assert!(stint.goes_on(at(60)) && !stint.goes_on(at(64)));
    }

    #[test]
    fn others_that_poll_have_more_time_and_less_if_they_poll_often() {
        let millis = Duration::from_millis;
        let mut stint = LocalTurn::default();
        stint.expect_polls_every(PollInterval::constant(millis(20)));
        assert!(stint.goes_on(at(0)) && stint.goes_on(at(99)) && !stint.goes_on(at(100)));
        assert_eq!(stint.held_back_until(at(100)), Some(at(125)));
        stint.expect_polls_every(PollInterval::constant(Duration::from_secs(60)));
        assert!(stint.goes_on(at(200)) && !stint.goes_on(at(500)));
        assert_eq!(stint.held_back_until(at(500)), Some(at(575)));
        // The last release was just before, and woke them.
        stint.expect_polls_every(PollInterval::new(millis(5), millis(20)));
        assert!(stint.goes_on(at(600)) && stint.goes_on(at(627)) && !stint.goes_on(at(628)));
        assert_eq!(stint.held_back_until(at(628)), Some(at(635)));
    }
}
