//! Waiting: a waiter watches the one entry whose end may admit it; for a permit that is any.

use std::time::Duration;

use futures_util::future::{pending, select};
use lock_core::{Claim, Contention, Result, Space};
use tokio::time::timeout;
use zookeeper_client::{Client, Error as ZkError};

use crate::claim_state::ClaimState;
use crate::entry::QueueEntry;
use crate::error::{CallError, classify};
use crate::store::ZkStore;

/// The interval at which a waiter asks again without a notification.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// The time after which an entry of the same session is watched at the server too: an operator may have
/// deleted it, and its holder does not know yet.
const WATCH_DELAY: Duration = Duration::from_millis(100);

impl ZkStore {
    /// Waits until the claim may be admitted.
    pub(crate) async fn wait_for_turn(&self, claim: &Claim, held: &Contention) -> Result<()> {
        let Some(entry) = ClaimState::of(claim).entry() else { return Ok(()) };
        if entry.node().is_none() {
            // It has no place in the queue, and asks again after a pause.
            return pending().await;
        }
        Ok(match entry.folder().space() {
            Space::Locks => wait_for_predecessor(&entry).await,
            Space::Permits => Box::pin(wait_for_permit(&entry, held)).await,
        }?)
    }
}

/// Waits for the end of the entry that is in the way.
async fn wait_for_predecessor(entry: &QueueEntry) -> Result<(), CallError> {
    let Some(predecessor) = entry.predecessor().map(str::to_owned) else { return Ok(()) };
    if let Some(end) = entry.predecessor_end()
        && timeout(WATCH_DELAY, end.wait()).await.is_ok()
    {
        return Ok(());
    }
    // That node has no children and never will: this watch notifies of its end, and of nothing
    // else.
    let watch = |client: Client| async move {
        match client.list_and_watch_children(&predecessor).await {
            Ok((_, watcher)) => Ok(Some(watcher)),
            Err(ZkError::NoNode) => Ok(None),
            Err(failure) => Err(classify("waiting", failure, false)),
        }
    };
    if let Some(watcher) = entry.session().client().call(watch).await? {
        drop(watcher.changed().await);
    }
    if let Some(end) = entry.predecessor_end().filter(|end| !end.is_to_come()) {
        // The reply to the deletion comes right after the notification, and saves the read of the queue.
        _ = timeout(WATCH_DELAY, end.wait()).await;
    }
    Ok(())
}

/// Waits for the end of any entry before this one, and of the vacancy that is in the way, if there
/// is one.
async fn wait_for_permit(entry: &QueueEntry, held: &Contention) -> Result<(), CallError> {
    let Some(node) = entry.node() else { return Ok(()) };
    let (session, ahead) = (entry.session(), usize::try_from(held.version).unwrap_or(usize::MAX));
    let moved = session.folder_watcher.until_moved(session.client(), entry.folder(), &node.name, ahead);
    let vacancy = async {
        match entry.predecessor() {
            Some(_) => wait_for_predecessor(entry).await,
            None => pending().await,
        }
    };
    select(Box::pin(moved), Box::pin(vacancy)).await.factor_first().0
}
