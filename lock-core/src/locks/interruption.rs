//! [`Interruption`]: tells the engine that a caller was cancelled before it had made use of its lease.

use super::held_lease::HeldLease;

/// Reports its lease to the queue of that name if it is dropped without [`disarm`](Interruption::disarm).
///
/// Under a timeout that also covers the work, or the other locks of a set, a long queue serves each caller just
/// before its time is over. The queue cannot see that by itself.
pub(super) struct Interruption<'a> {
    lease: Option<&'a HeldLease>,
}

impl<'a> Interruption<'a> {
    pub(super) fn of(lease: Option<&'a HeldLease>) -> Interruption<'a> {
        Interruption { lease }
    }

    pub(super) fn disarm(mut self) {
        self.lease = None;
    }
}

impl Drop for Interruption<'_> {
    fn drop(&mut self) {
        if let Some(lease) = self.lease {
            let engine = lease.engine();
            engine.queues.note_interruption(lease.claim(), engine.clock.now());
        }
    }
}
