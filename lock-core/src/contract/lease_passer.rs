//! [`LeasePasser`]: a release that grants the lock to the first waiter.

use std::time::Duration;

use async_trait::async_trait;

use super::answer::{Contention, Lease};
use super::claim::Claim;
use crate::types::Result;

/// A store whose release can pass the lock to the first waiter, so that a handover takes one round trip instead of two.
///
/// Suppose that A holds the lock, and B is the first waiter:
///
/// 1. B's [request](crate::LockStore::request) *asks* for the lock: its claim has the [number](Claim::ask) 3. The store
///    refuses it, and remembers that number for [`ASK_TTL`](PassedLease::ASK_TTL).
/// 2. A releases within that time. In the same atomic step, the store grants the lock to B, and removes B's queue entry.
/// 3. The store notifies B of the token and the number 3. It also wakes the next waiter, whose request asks in turn.
/// 4. The core accepts that lease if B has sent no request since. The lease began after request 3 was sent, so its
///    validity counts from there.
///
/// # Rules
///
/// - A passed lease is like any other. It lasts for the claim's whole TTL, and a request of its holder returns it. So a
///   lost notification only costs time.
/// - Its token must be one that the waiter's own request could have got: in the waiter's realm, above the tokens that its
///   process has seen, and durable before the notification is sent.
/// - A store may always release without passing, and must do so if it cannot keep these rules.
#[async_trait]
pub trait LeasePasser: Send + Sync {
    /// Waits like [`LockStore::wait`](crate::LockStore::wait), which it replaces for a claim that asks. Returns the lease
    /// that a release has passed to the claim, or `None` for a mere hint.
    ///
    /// The answer may be late or repeated, because the core checks its number.
    ///
    /// # Errors
    ///
    /// As for [`LockStore::wait`](crate::LockStore::wait).
    async fn wait_for_lease(&self, claim: &Claim, held: &Contention) -> Result<Option<PassedLease>>;

    /// Returns the number in the last notification of a passed lease that has reached this process for the claim.
    ///
    /// The core calls this in the background, in order to release a lease whose caller is no longer polled. So it must
    /// not depend on any call of the claim being polled, and must not block.
    fn passed_ask(&self, claim: &Claim) -> Option<u64>;
}

/// A lease that a release has passed to a waiter. See [`LeasePasser`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PassedLease {
    /// The [number](Claim::ask) of the request that asked for it.
    pub ask: u64,
    /// The lease, whose TTL is measured from that request.
    pub lease: Lease,
}

impl PassedLease {
    /// How soon after a request a release may pass the lock to its claim. It is short, because a waiter that stops in
    /// this time blocks the lock for its whole TTL.
    pub const ASK_TTL: Duration = Duration::from_millis(250);

    /// Creates the answer to the request that asked with this number.
    pub fn new(ask: u64, lease: Lease) -> PassedLease {
        PassedLease { ask, lease }
    }
}
