//! [`Deadline`]: when a lease stops being valid, and why.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::Notify;

use crate::types::{LossReason, Moment};

/// When a lease stops being valid. It can be extended until it has passed; after that it is final.
///
/// It is one atomic word: a deadline in nanoseconds or, with the top bit set, the loss reason. A deadline therefore
/// cannot be read after it has ended, and a late renewal cannot revive it.
pub(crate) struct Deadline {
    word: AtomicU64,
    changed: Notify,
}

const LOST: u64 = 1 << 63;
const REASONS: [LossReason; 5] =
    [LossReason::Expired, LossReason::NotHeld, LossReason::SessionEnded, LossReason::Released, LossReason::ShutDown];

impl Deadline {
    pub(crate) const NEVER: Moment = Moment::from_nanos(LOST - 1);

    pub(crate) fn until(deadline: Moment) -> Deadline {
        Deadline { word: AtomicU64::new(deadline.as_nanos().min(LOST - 1)), changed: Notify::new() }
    }

    /// Returns the loss reason if the deadline has ended by `now`. The first caller after the deadline makes the
    /// loss final, and calls `noticed`.
    pub(crate) fn loss(&self, now: Moment, noticed: impl FnOnce()) -> Option<LossReason> {
        let mut word = self.word.load(Ordering::Acquire);
        while word & LOST == 0 {
            if word > now.as_nanos() {
                return None;
            }
            // Fails only after a concurrent extension or end, in which case the new value is checked.
            match self.word.compare_exchange(word, encode(LossReason::Expired), Ordering::AcqRel, Ordering::Acquire) {
                Ok(_) => {
                    self.changed.notify_waiters();
                    noticed();
                    return Some(LossReason::Expired);
                }
                Err(current) => word = current,
            }
        }
        Some(REASONS[(word & !LOST) as usize])
    }

    /// Extends the deadline, and never shortens it. Returns false if it had passed by `now`, or was
    /// ended.
    pub(crate) fn extend(&self, now: Moment, deadline: Moment) -> bool {
        let deadline = deadline.as_nanos().min(LOST - 1);
        let later = |word: u64| {
            // A passed deadline is final even if nobody has noticed it yet, because the lock may have a new holder.
            let is_over = word & LOST != 0 || word <= now.as_nanos();
            if is_over { None } else { Some(word.max(deadline)) }
        };
        let extended = self.word.try_update(Ordering::AcqRel, Ordering::Acquire, later);
        if extended.is_ok_and(|before| before < deadline) {
            self.changed.notify_waiters();
        }
        extended.is_ok()
    }

    /// Moves the deadline to `moment`, if that is earlier.
    pub(crate) fn limit(&self, moment: Moment) {
        let earlier = |word: u64| (word & LOST == 0).then_some(word.min(moment.as_nanos()));
        if self.word.try_update(Ordering::AcqRel, Ordering::Acquire, earlier).is_ok() {
            self.changed.notify_waiters();
        }
    }

    /// Ends the deadline with this reason. Returns false if it had already ended.
    pub(crate) fn end(&self, reason: LossReason) -> bool {
        let ended = self
            .word
            .try_update(Ordering::AcqRel, Ordering::Acquire, |word| (word & LOST == 0).then_some(encode(reason)))
            .is_ok();
        if ended {
            self.changed.notify_waiters();
        }
        ended
    }

    /// Returns the reason if the deadline was ended or its expiry was detected.
    pub(crate) fn ended_by(&self) -> Option<LossReason> {
        let word = self.word.load(Ordering::Acquire);
        (word & LOST != 0).then(|| REASONS[(word & !LOST) as usize])
    }

    /// True if the deadline was ended or its expiry was detected.
    pub(crate) fn is_over(&self) -> bool {
        self.ended_by().is_some()
    }

    /// The current deadline; the clock's origin if it has ended.
    pub(crate) fn moment(&self) -> Moment {
        let word = self.word.load(Ordering::Acquire);
        Moment::from_nanos(if word & LOST == 0 { word } else { 0 })
    }

    /// Completes when the deadline is extended or ended, or its expiry is detected. It does not start a timer.
    pub(crate) fn changed(&self) -> tokio::sync::futures::Notified<'_> {
        self.changed.notified()
    }
}

fn encode(reason: LossReason) -> u64 {
    let index = REASONS.iter().position(|r| *r == reason).expect("BUG: every reason has a number");
    LOST | index as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(nanos: u64) -> Moment {
        Moment::from_nanos(nanos)
    }

    #[test]
    fn passed_deadline_cannot_be_extended() {
        let deadline = Deadline::until(at(10));
        assert_eq!(deadline.loss(at(9), || ()), None);
        assert_eq!(deadline.loss(at(10), || ()), Some(LossReason::Expired));
        assert!(!deadline.extend(at(5), at(100)));
        assert_eq!(deadline.loss(at(0), || ()), Some(LossReason::Expired));
    }

    #[test]
    fn late_renewal_does_not_extend_the_deadline() {
        let deadline = Deadline::until(at(10));
        assert!(!deadline.extend(at(10), at(100)));
    }

    #[test]
    fn the_deadline_never_moves_back() {
        let deadline = Deadline::until(at(10));
        assert!(deadline.extend(at(1), at(50)));
        assert!(deadline.extend(at(2), at(20)));
        assert_eq!(deadline.moment(), at(50));
    }

    #[test]
    fn first_loss_reason_is_kept() {
        let deadline = Deadline::until(at(10));
        assert!(deadline.end(LossReason::NotHeld));
        assert!(!deadline.end(LossReason::Released));
        assert_eq!(deadline.loss(at(0), || ()), Some(LossReason::NotHeld));
        assert!(!deadline.extend(at(0), at(20)));
    }
}
