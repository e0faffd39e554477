//! [`RunStore`]: durable storage for the run records of jobs.

use async_trait::async_trait;

use super::claim::Claim;
use crate::types::{LockName, Result};

/// Stores one text per lock name, in which the core records the recent runs of a [`Job`](crate::Job).
///
/// The text belongs to no session and has no TTL. It survives the same faults as the record of a held lock,
/// and is never shown as a holder. It has at most [`StoredRuns::MAX_BYTES`] bytes and no NUL character.
#[async_trait]
pub trait RunStore: Send + Sync {
    /// Reads the text of this name. The result must reflect every write that has completed.
    ///
    /// # Errors
    ///
    /// As for [`LockStore::request`](crate::LockStore::request).
    async fn read_runs(&self, name: &LockName) -> Result<Option<StoredRuns>>;

    /// Replaces the text of this name with `text`, or deletes it if `text` is `None`.
    ///
    /// Returns false and changes nothing unless both conditions hold, atomically on the server:
    ///
    /// - The stored text is still `before`, where `None` means that there is none. A text that was deleted
    ///   and created again with other contents does not match.
    /// - If there is a `holder`, that exclusive claim on `name` holds the lock.
    ///
    /// The core never passes `None` for both `before` and `text`, or a `text` equal to `before`. A repeated
    /// call may return false although the first one took effect; the core then reads again.
    ///
    /// # Errors
    ///
    /// As for [`LockStore::request`](crate::LockStore::request).
    async fn replace_runs(
        &self,
        name: &LockName,
        holder: Option<&Claim>,
        before: Option<&StoredRuns>,
        text: Option<&str>,
    ) -> Result<bool>;

    /// Returns up to `limit` names that have a text and sort after `after`, in byte order. A shorter page is the
    /// last one.
    ///
    /// # Errors
    ///
    /// As for [`LockStore::request`](crate::LockStore::request).
    async fn list_runs(&self, after: Option<&LockName>, limit: usize) -> Result<Vec<LockName>>;
}

/// A text that was read from a [`RunStore`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredRuns {
    /// The text.
    pub text: String,
    /// A store-defined version, for a store that compares versions instead of texts.
    pub version: u64,
}

impl StoredRuns {
    /// The maximum length of a text in bytes.
    pub const MAX_BYTES: usize = 60_000;

    /// Creates a value with version zero.
    pub fn new(text: impl Into<String>) -> StoredRuns {
        StoredRuns { text: text.into(), version: 0 }
    }

    /// Sets the version.
    #[must_use]
    pub fn with_version(mut self, version: u64) -> StoredRuns {
        self.version = version;
        self
    }
}
