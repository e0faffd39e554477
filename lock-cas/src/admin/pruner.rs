//! [`Pruner`]: new names prune old ones, in the background.
//!
//! Some new names *trigger* the examination of the next few records. That is done in *steps*. A step reads the
//! *position*, lists the records there, deletes the unused ones and stores the next position. After the last record, the
//! position returns to the first.
//!
//! All processes share the position, so pruning gets past job records and recent names even if each process takes only
//! one lock. It is only a hint: if two steps race or one is interrupted, records are examined twice, or in the next pass.

use std::sync::{Arc, Mutex, Weak};

use futures_util::future::{BoxFuture, join};
use lock_core::kit::{MISTAKE_TARGET, background_runtime, locked};
use lock_core::{Error, ErrorKind, LockName, Result};
use sha2::{Digest as _, Sha256};
use tokio::sync::Notify;

use super::list::Listed;
use super::prune::prune_listed;
use crate::backend::{Backend, PRUNING_PAGE_RECORDS, Update};
use crate::client::Policy;
use crate::layout::keys;
use crate::layout::record::{PositionRecord, decode, encode, random_id};
use crate::protocol::records::Records;

/// A name has up to four records, so a trigger must examine more than four times this many.
const NAMES_PER_TRIGGER: u8 = 16;
const RECORDS_PER_TRIGGER: usize = PRUNING_PAGE_RECORDS;
/// Pruning ends soon after a burst of new names that it could not keep up with.
const MAX_DUE_RECORDS: usize = 32 * RECORDS_PER_TRIGGER;
/// If pages are short, a step must still reach its deletions before a short command exits.
const MAX_PAGES_PER_STEP: usize = 4;

pub(crate) struct Pruner<B: Backend> {
    records: Arc<Records<B>>,
    state: Mutex<State>,
    stopped: Notify,
}

#[derive(Default)]
struct State {
    /// How many records are still to be examined. One task runs steps while this is above zero.
    due_records: usize,
    /// This user lacks a privilege, so nothing triggers any more.
    is_denied: bool,
    has_warned_of_failure: bool,
}

/// The records of one step.
struct Batch<V> {
    listed: Vec<Listed<V>>,
    /// The cursor after them, or `None` at the end of a pass.
    next: Option<String>,
}

enum Outcome {
    Examined(usize),
    EndOfPass,
    Denied(Error),
    Failed(Error),
}

impl<B: Backend> Pruner<B> {
    pub(crate) fn new(records: Arc<Records<B>>) -> Pruner<B> {
        Pruner { records, state: Mutex::default(), stopped: Notify::new() }
    }

    /// Notes that this handle is about to create a name's record.
    pub(crate) fn note_new_name(self: &Arc<Self>, name: &LockName) {
        if self.records.config.prune_after.is_zero() || !is_trigger(name) {
            return;
        }
        let Ok(runtime) = background_runtime() else { return };
        let mut state = locked(&self.state);
        if state.is_denied {
            return;
        }
        let is_running = state.due_records > 0;
        state.due_records = (state.due_records + RECORDS_PER_TRIGGER).min(MAX_DUE_RECORDS);
        drop(state);
        if !is_running {
            runtime.spawn(Pruner::run(Arc::downgrade(self)));
        }
    }

    /// Waits until no step is due.
    pub(crate) async fn finish(&self) {
        // Subscribed before the check, so that an end in between is not missed.
        let stopped = self.stopped.notified();
        if locked(&self.state).due_records > 0 {
            stopped.await;
        }
    }

    /// Runs steps until none is due, or the store has been dropped.
    fn run(pruner: Weak<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            while let Some(pruner) = pruner.upgrade() {
                let outcome = match pruner.step().await {
                    Ok(outcome) => outcome,
                    Err(error) => pruner.classify(error).await,
                };
                let due_records = pruner.note_outcome(outcome);
                if due_records == 0 {
                    pruner.stopped.notify_waiters();
                    return;
                }
            }
        })
    }

    async fn step(&self) -> Result<Outcome> {
        let client = &self.records.client;
        let (version, body) = match client.read(keys::POSITION, &Policy::PRUNING).await?.stored {
            Some(stored) => (Some(stored.version), stored.body),
            None => (None, None),
        };
        let cursor = match body {
            Some(body) => decode::<PositionRecord>(keys::POSITION, &body)?.cursor,
            None => None,
        };
        let Batch { listed, next } = match self.list(cursor.clone()).await {
            // A cursor that the server rejects would otherwise stay stored for ever.
            Err(error) if error.kind() == ErrorKind::Protocol && cursor.is_some() => self.list(None).await?,
            batch => batch?,
        };
        let outcome = if next.is_some() { Outcome::Examined(listed.len()) } else { Outcome::EndOfPass };

        let advance = async {
            // A store that fits in one step needs no position.
            if next == cursor {
                return Ok(());
            }
            let update = Update::new(encode(&PositionRecord { write: random_id(), cursor: next }));
            // After a conflict, another process has moved the position.
            client.write(keys::POSITION, version, update, &Policy::PRUNING).await.map(drop)
        };
        // Neither depends on the other. A full server refuses the write, and needs the deletions most. And a record that
        // cannot be deleted must not stop the pass.
        let config = &self.records.config;
        let concurrency = config.pruning_concurrency.max(1);
        let delete = prune_listed(&self.records, listed, config.prune_after, concurrency, &Policy::PRUNING);
        let (deleted, advanced) = join(delete, advance).await;
        deleted?;
        advanced?;
        Ok(outcome)
    }

    async fn list(&self, cursor: Option<String>) -> Result<Batch<B::Version>> {
        let mut batch = Batch { listed: Vec::new(), next: cursor };
        for _ in 0..MAX_PAGES_PER_STEP {
            let page = self.records.client.pruning_page(batch.next, self.records.config.prune_after).await?;
            batch.listed.extend(page.records.into_iter().map(|(key, read)| Listed { key, read }));
            batch.next = page.next;
            if batch.next.is_none() || batch.listed.len() >= RECORDS_PER_TRIGGER {
                break;
            }
        }
        Ok(batch)
    }

    async fn classify(&self, error: Error) -> Outcome {
        if error.kind() != ErrorKind::Denied {
            return Outcome::Failed(error);
        }
        // A server that is starting refuses everybody, and an expired login fails every call. Neither lasts.
        match self.records.client.read(keys::REALM, &Policy::PRUNING).await {
            Ok(_) => Outcome::Denied(error),
            Err(_) => Outcome::Failed(error),
        }
    }

    /// Logs a failure, and returns how many records are still due.
    fn note_outcome(&self, outcome: Outcome) -> usize {
        let store = self.records.config.kind;
        let mut state = locked(&self.state);
        let settled = match outcome {
            // A page may be empty.
            Outcome::Examined(count) => count.max(1),
            Outcome::EndOfPass => RECORDS_PER_TRIGGER,
            Outcome::Denied(error) => {
                tracing::warn!(
                    target: MISTAKE_TARGET,
                    store,
                    "unused names are not pruned until this process restarts with more privileges (prune_after=0s turns \
                     pruning off): {error}"
                );
                state.is_denied = true;
                state.due_records
            }
            Outcome::Failed(error) if state.has_warned_of_failure => {
                tracing::debug!(target: "leasehold", store, %error, "pruning unused names failed again");
                RECORDS_PER_TRIGGER
            }
            Outcome::Failed(error) => {
                tracing::warn!(
                    target: "leasehold",
                    store,
                    %error,
                    "pruning unused names failed, and will be retried as new names are used"
                );
                state.has_warned_of_failure = true;
                RECORDS_PER_TRIGGER
            }
        };
        state.due_records = state.due_records.saturating_sub(settled);
        state.due_records
    }
}

/// The name's hash decides, because a counter would never get far in a process that takes one lock.
fn is_trigger(name: &LockName) -> bool {
    Sha256::digest(name.as_str())[0].is_multiple_of(NAMES_PER_TRIGGER)
}
