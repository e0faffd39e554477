//! [`Memory`]: the state shared by the clones of a [`MemoryStore`](super::MemoryStore).

use std::sync::Mutex;

use tokio::sync::Notify;

use super::queue::LeaseEnd;
use super::state::{State, key};
use crate::contract::{Claim, RenewalOutcome};
use crate::kit::Sessions;
use crate::sync::locked;
use crate::types::{Clock, Guarantees, Realm};

/// The state shared by the clones of a store.
///
/// Lock order: `state`, then `realm`.
pub(super) struct Memory {
    pub(super) clock: Clock,
    pub(super) realm: Mutex<Realm>,
    pub(super) state: Mutex<State>,
    /// Notifies observers of every change.
    pub(super) changes: Notify,
    /// The guarantees of the store that it imitates in a test.
    pub(super) imitates: Option<Guarantees>,
    /// True if waiting claims are queued.
    pub(super) queues: bool,
    /// The sessions, if sessions carry the leases.
    pub(super) sessions: Option<Sessions<Memory>>,
}

impl Memory {
    /// Renews a lease with an individual TTL.
    pub(super) fn renew_lease(&self, claim: &Claim) -> RenewalOutcome {
        let now = self.clock.now();
        locked(&self.state).change(&key(claim), now, |queue, _| match queue.held_mut(claim) {
            Some(held) => {
                held.until = LeaseEnd::Moment(now.after(claim.ttl()));
                RenewalOutcome::HeldFor(claim.ttl())
            }
            None => RenewalOutcome::NotHeld,
        })
    }
}
