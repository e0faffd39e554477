//! The notifications of the leases that a [`MemoryStore`] passes to its waiters.

use super::MemoryStore;
use super::queue::Pass;
use super::session::ClaimState;
use crate::contract::{Claim, Lease, PassedLease, Retention};
use crate::types::sync::locked;

impl MemoryStore {
    /// An imitation passes no leases, because a test that disturbs requests expects every grant to need one.
    pub(super) fn passes_leases(&self) -> bool {
        self.memory.queues && self.sessions.is_none() && self.memory.imitates.is_none()
    }

    pub(super) fn notify_of_pass(&self, pass: Pass, retention: Retention) {
        let Pass { ask, token, wakeup } = pass;
        let lease = Lease::new(ask.ttl, Some(self.token(token)), retention);
        *locked(&wakeup.passed) = Some(PassedLease::new(ask.number, lease));
        wakeup.notify.notify_one();
    }
}

/// The last lease that was passed to the claim, whether or not it still exists.
pub(super) fn last_notification(claim: &Claim) -> Option<PassedLease> {
    let state = claim.store_state_if_any::<ClaimState>()?;
    locked(&state.wakeup.passed).clone()
}
