//! [`LocalTurn`]: fairness between processes on a store without a queue.

use std::time::Duration;

use crate::contract::PollInterval;
use crate::types::Moment;

/// Limits how long the waiters of one process pass a lock among themselves before other processes get a turn.
///
/// A local waiter always beats a remote one, which must first learn of the release. So after each turn, this
/// process holds back long enough for another to take the lock. If none does, the next turn is longer, so an
/// uncontended process loses almost nothing.
///
/// A turn begins with a release. It ends with a refusal, or with the first release after its time is up, which starts
/// the pause. The first answer after the pause sets the length of the next turn.
#[derive(Debug)]
pub(super) struct LocalTurn {
    /// `None` between two turns.
    began: Option<Moment>,
    /// The turn's length, as a multiple of the pause that follows it.
    length: u32,
    /// How often others poll; zero if they are notified of a release.
    poll_interval: PollInterval,
    /// The last release, which every polling process sees as a change.
    last_release: Option<Moment>,
    /// The end of the pause. It stays set until the next answer.
    held_back_until: Option<Moment>,
}

/// The length of the first turn, and of one after another process has taken the lock.
const INITIAL_LENGTH: u32 = 4;
/// The length is limited, because a newcomer waits for the rest of a previously uncontended turn.
const MAX_LENGTH: u32 = 32;
/// The minimum time for other processes to react to a release, since timers count in milliseconds.
const MIN_REACTION_TIME: Duration = Duration::from_millis(1);
/// The maximum reaction time, since every store polls at least every 50 ms.
const MAX_REACTION_TIME: Duration = Duration::from_millis(75);

impl Default for LocalTurn {
    fn default() -> LocalTurn {
        let poll_interval = PollInterval::constant(Duration::ZERO);
        LocalTurn { began: None, length: INITIAL_LENGTH, poll_interval, last_release: None, held_back_until: None }
    }
}

impl LocalTurn {
    /// Notes how often others poll; zero if they are notified of a release.
    pub(super) fn expect_polls_every(&mut self, interval: PollInterval) {
        self.poll_interval = interval;
    }

    /// Notes a release while a waiter of this process is next, and ends the turn if it has lasted long enough.
    pub(super) fn note_release(&mut self, now: Moment) {
        let reaction_time = self.reaction_time(now);
        self.last_release = Some(now);
        let began = *self.began.get_or_insert(now);
        if now >= began.after(reaction_time * self.length) {
            self.began = None;
            self.held_back_until = Some(now.after(reaction_time));
        }
    }

    /// The time for other processes to notice a release at `now` and send a request.
    fn reaction_time(&self, now: Moment) -> Duration {
        let quiet_for = match self.last_release {
            Some(last_release) => now.since(last_release),
            None => Duration::ZERO,
        };
        let poll_interval = self.poll_interval.after(quiet_for);
        let with_margin = poll_interval * 6 / 5 + MIN_REACTION_TIME;
        with_margin.min(MAX_REACTION_TIME)
    }

    /// The end of the pause in which this process leaves the lock to others, if it is still ahead.
    pub(super) fn held_back_until(&self, now: Moment) -> Option<Moment> {
        let until = self.held_back_until?;
        if now < until { Some(until) } else { None }
    }

    /// Notes a grant to this process. After a pause, it shows that no other process wanted the lock.
    pub(super) fn note_grant(&mut self) {
        if self.held_back_until.is_some() {
            self.held_back_until = None;
            self.length = (self.length * 2).min(MAX_LENGTH);
        }
    }

    /// Notes that a request of this process was refused, which ends its turn.
    pub(super) fn note_refusal(&mut self) {
        if self.held_back_until.is_some() {
            self.held_back_until = None;
            self.length = INITIAL_LENGTH;
        }
        self.began = None;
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
        assert_eq!(turn.held_back_until(at(4)), Some(at(5)));
        assert_eq!(turn.held_back_until(at(5)), None);
        // No other process took the lock.
        turn.note_grant();
        assert!(turn.goes_on(at(20)) && turn.goes_on(at(27)) && !turn.goes_on(at(28)));
        // Another process took the lock.
        turn.note_refusal();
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
