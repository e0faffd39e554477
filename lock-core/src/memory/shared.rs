//! [`Memory`]: what the clones of a [`MemoryStore`](super::MemoryStore) share.

use std::sync::Mutex;

use tokio::sync::Notify;

use super::queue::LeaseEnd;
use super::state::{State, key};
use crate::contract::{Claim, RenewalOutcome};
use crate::kit::Sessions;
use crate::sync::locked;
use crate::types::{Clock, Guarantees, Realm};

/// What the clones of a store share.
///
/// Lock order: `state`, then `realm`.
pub(super) struct Memory {
    pub(super) clock: Clock,
    pub(super) realm: Mutex<Realm>,
    pub(super) state: Mutex<State>,
    /// Notified at each change, for those who observe a name.
    pub(super) changes: Notify,
    /// The guarantees of the store that it imitates in a test.
    pub(super) imitates: Option<Guarantees>,
    /// True if claims that wait are in the line.
    pub(super) queues: bool,
    /// The sessions, if sessions carry the leases.
    pub(super) sessions: Option<Sessions<Memory>>,
}

impl Memory {
    /// Renews a lease with a TTL of its own.
    pub(super) fn renew_lease(&self, claim: &Claim) -> RenewalOutcome {
        let now = self.clock.now();
        locked(&self.state).change(&key(claim), now, |line, _| match line.held_mut(claim) {
            Some(held) => {
                held.until = LeaseEnd::Moment(now.after(claim.ttl()));
                RenewalOutcome::HeldFor(claim.ttl())
            }
            None => RenewalOutcome::NotHeld,
        })
    }
}
