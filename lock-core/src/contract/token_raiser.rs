//! [`TokenRaiser`] and [`RecordStore`]: what a store adds as a member of a quorum.

use async_trait::async_trait;

use super::answer::{RaiseOutcome, StoredRecord};
use super::claim::Claim;
use crate::words::Result;

/// Raises the token of a lease, so that the members of a [`Quorum`](crate::Quorum) can agree on
/// one.
#[async_trait]
pub trait TokenRaiser: Send + Sync {
    /// Raises the token of this claim's lease to `number`. It is one step on the server: if this
    /// holder has the lock, and the token of its lease is not greater than `number`, then its token
    /// becomes `number`, and every later lease of this name gets a greater one. Otherwise nothing
    /// changes.
    ///
    /// It does not extend the lease, and is idempotent: a retry with the same number gives the same
    /// answer.
    ///
    /// # Errors
    ///
    /// As for [`LockStore::request`](crate::LockStore::request); a protocol error for a number that no
    /// greater one can follow.
    async fn raise(&self, claim: &Claim, number: u64) -> Result<RaiseOutcome>;

    /// The record that this store keeps for a quorum that it is a member of; `None` if it cannot
    /// keep one. A quorum whose members all keep a record can be opened by any majority of them;
    /// without it, all of them must be up.
    fn record_store(&self) -> Option<&dyn RecordStore> {
        None
    }
}

/// Record that a store keeps for a [`Quorum`](crate::Quorum): a text that names its members.
///
/// The record is a part of the store's data: it lives as long as the data, survives the same
/// faults, and is lost or replaced together with them.
#[async_trait]
pub trait RecordStore: Send + Sync {
    /// The current record. The realm and the text are read in one step on the server.
    ///
    /// # Errors
    ///
    /// As for [`LockStore::request`](crate::LockStore::request).
    async fn read_record(&self) -> Result<StoredRecord>;

    /// Replaces the record by `text`, if the record and the realm are still those of `before`: one
    /// step on the server. Returns true if the record is `text` afterwards, also if it was already,
    /// as after a lost reply.
    ///
    /// # Errors
    ///
    /// As for [`LockStore::request`](crate::LockStore::request).
    async fn replace_record(&self, before: &StoredRecord, text: &str) -> Result<bool>;
}
