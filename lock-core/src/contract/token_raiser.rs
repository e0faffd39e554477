//! [`TokenRaiser`] and [`RecordStore`]: the capabilities of a quorum member.

use async_trait::async_trait;

use super::answer::{RaiseOutcome, StoredRecord};
use super::claim::Claim;
use crate::types::Result;

/// Raises the token of a lease, so that the members of a [`Quorum`](crate::Quorum) can agree on
/// one.
#[async_trait]
pub trait TokenRaiser: Send + Sync {
    /// Raises the token of the claim's lease to `number`, atomically on the server.
    ///
    /// If this holder has the lock and its token is at most `number`, the token becomes `number` and every
    /// later lease on the name gets a greater one. Otherwise nothing changes.
    ///
    /// It does not extend the lease, and is idempotent: a retry with the same number gives the same
    /// answer.
    ///
    /// # Errors
    ///
    /// As for [`LockStore::request`](crate::LockStore::request), and a protocol error if `number` leaves no
    /// room for a greater token.
    async fn raise(&self, claim: &Claim, number: u64) -> Result<RaiseOutcome>;

    /// Returns the storage for the quorum's membership record, or `None` if the store has none. If all
    /// members have it, any majority can open the quorum; otherwise all members must be reachable.
    fn record_store(&self) -> Option<&dyn RecordStore> {
        None
    }
}

/// Storage for the text record that lists the members of a [`Quorum`](crate::Quorum).
///
/// The record is a part of the store's data: it lives as long as the data, survives the same
/// faults, and is lost or replaced together with them.
#[async_trait]
pub trait RecordStore: Send + Sync {
    /// Reads the realm and the record atomically.
    ///
    /// # Errors
    ///
    /// As for [`LockStore::request`](crate::LockStore::request).
    async fn read_record(&self) -> Result<StoredRecord>;

    /// Atomically replaces the record with `text`, if the record and the realm still match `before`. Returns
    /// true if the record is `text` afterwards, even if it already was, as after a lost reply.
    ///
    /// # Errors
    ///
    /// As for [`LockStore::request`](crate::LockStore::request).
    async fn replace_record(&self, before: &StoredRecord, text: &str) -> Result<bool>;
}
