//! [`HandOver`]: a deprecated capability.

use async_trait::async_trait;

use super::answer::Lease;
use super::claim::Claim;
use crate::types::Result;

/// Passes a lock to the next holder atomically.
///
/// **Deprecated.** The core never calls it, and no store of this project offers it. Release one claim and request
/// the other instead.
#[async_trait]
pub trait HandOver: Send + Sync {
    /// Ends the lease of `from` and grants the lock to `to` with a new token, atomically on the server.
    ///
    /// Returns `None` and changes nothing if `from` does not hold the lock or `to` was withdrawn. Both claims
    /// are exclusive ([`Share::Lock`](crate::Share::Lock)).
    ///
    /// If it is applied twice, the second time changes nothing. The default always returns `None`, after which the
    /// caller releases `from` and requests the lock for `to`.
    ///
    /// # Errors
    ///
    /// As for [`LockStore::request`](crate::LockStore::request).
    async fn pass(&self, from: &Claim, to: &Claim) -> Result<Option<Lease>> {
        let _ = (from, to);
        Ok(None)
    }
}
