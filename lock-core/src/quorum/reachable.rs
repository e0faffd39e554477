//! [`ReachableMember`]: a member that responded, with its record.

use std::sync::Arc;
use std::time::Duration;

use super::record::Record;
use crate::contract::{LockStore, RecordStore, StoredRecord};
use crate::types::{Effect, Error, ErrorExt as _, ErrorKind, Realm, Result};

/// Timeout of a membership call. It exceeds that of a lock call, since no lease depends on it.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum attempts at an update that conflicts with other clients.
const MAX_CONFLICT_RETRIES: usize = 16;

/// Changes a record, or returns false to leave it as it is stored.
pub(super) type Change = dyn Fn(&mut Record) -> bool + Send + Sync;

/// A member that responded, with its record.
#[derive(Clone)]
pub(super) struct ReachableMember {
    pub(super) at: usize,
    pub(super) store: Arc<dyn LockStore>,
    kept: StoredRecord,
    pub(super) record: Record,
}

impl ReachableMember {
    /// Reads a member's record. A member that cannot store records reports only its realm.
    pub(super) async fn ask(at: usize, store: Arc<dyn LockStore>) -> Result<ReachableMember> {
        let kept = match record_store(&*store) {
            Some(record_store) => bounded(record_store.read_record()).await?,
            None => StoredRecord { realm: store.realm(), text: None },
        };
        let record = Record::read(kept.text.as_deref())?;
        Ok(ReachableMember { at, store, kept, record })
    }

    /// The realm of its data.
    pub(super) fn realm(&self) -> &Realm {
        &self.kept.realm
    }

    /// Changes the record, by compare-and-set. Returns true if the change was made. In either case
    /// `self` has the stored record afterwards.
    pub(super) async fn change(&mut self, change: &Change) -> Result<bool> {
        let store = self.store.clone();
        let Some(record_store) = record_store(&*store) else {
            return Err(Error::refused(ErrorKind::Protocol, "the member no longer supports storing a quorum record"));
        };
        for _ in 0..MAX_CONFLICT_RETRIES {
            let mut record = self.record.clone();
            if !change(&mut record) {
                return Ok(false);
            }
            if record == self.record {
                return Ok(true);
            }
            let text = record.text();
            if bounded(record_store.replace_record(&self.kept, &text)).await? {
                self.kept.text = Some(text);
                self.record = record;
                return Ok(true);
            }
            // Another client changed the record first, so apply the change to its version.
            let now = bounded(record_store.read_record()).await?;
            if now.realm != self.kept.realm {
                return Err(Error::refused(
                    ErrorKind::Unavailable,
                    "the member's data was replaced during the operation",
                ));
            }
            self.record = Record::read(now.text.as_deref())?;
            self.kept = now;
        }
        Ok(false)
    }
}

pub(super) fn record_store(store: &dyn LockStore) -> Option<&dyn RecordStore> {
    store.token_raiser()?.record_store()
}

async fn bounded<T>(call: impl Future<Output = Result<T>>) -> Result<T> {
    match tokio::time::timeout(CALL_TIMEOUT, call).await {
        Ok(answer) => answer,
        Err(_) => Err(Error::no_answer("it", CALL_TIMEOUT, Effect::Unknown)),
    }
}
