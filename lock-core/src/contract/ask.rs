//! [`Ask`]: a claim's wish to be passed the lock, and who owns the lease that results.
//!
//! | state | meaning | next |
//! |---|---|---|
//! | unused | no request has asked | open |
//! | open, with a number | the latest request has asked with that number | open with the next number, or closed |
//! | closed | the lease has an owner: a caller or a withdrawal | none |
//!
//! The state is one atomic word, so only one party closes an ask.

use std::sync::atomic::{AtomicU32, Ordering};

const UNUSED: u32 = 0;
/// It follows the last number, so a claim that runs out of numbers is replaced instead of repeating one.
const CLOSED: u32 = u32::MAX;

#[derive(Default)]
pub(crate) struct Ask(AtomicU32);

impl Ask {
    /// The number of the latest request, if the ask is open.
    pub(crate) fn number(&self) -> Option<u64> {
        match self.0.load(Ordering::Acquire) {
            UNUSED | CLOSED => None,
            number => Some(number.into()),
        }
    }

    /// Takes the next number, unless the ask is closed.
    pub(crate) fn advance(&self) {
        let _ = self.0.try_update(Ordering::AcqRel, Ordering::Acquire, |word| (word != CLOSED).then(|| word + 1));
    }

    /// Takes whatever lease the claim has. Returns false if another party has taken it.
    pub(crate) fn close(&self) -> bool {
        // Nobody competes for the lease of a claim that has never asked.
        if self.0.load(Ordering::Acquire) == UNUSED {
            return true;
        }
        self.0.swap(CLOSED, Ordering::AcqRel) != CLOSED
    }

    /// Like [`close`](Ask::close), but also fails if a later request has asked.
    pub(crate) fn close_at(&self, number: u64) -> bool {
        let is_latest = |word: u32| word != UNUSED && word != CLOSED && u64::from(word) == number;
        self.0.try_update(Ordering::AcqRel, Ordering::Acquire, |word| is_latest(word).then_some(CLOSED)).is_ok()
    }
}
