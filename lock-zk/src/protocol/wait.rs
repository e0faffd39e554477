//! Waiting: a waiter watches the one entry whose deletion may admit it. For a permit, that is any entry.
//!
//! A woken waiter reads the queue again, because its predecessor may have given up or been replaced, or its own node
//! may have been deleted. Only a handover within its session saves that read.

use std::time::Duration;

use futures_util::future::{pending, select};
use lock_core::{Claim, Contention, Result, Space};
use tokio::time::timeout;

use super::claim::QueueEntry;
use crate::error::CallResult;

/// After this time, an entry of the same session is watched at the server too, since an operator may delete it.
const WATCH_DELAY: Duration = Duration::from_millis(100);

/// Waits until the claim may be admitted.
pub(crate) async fn wait(claim: &Claim, held: &Contention) -> Result<()> {
    let Some(entry) = QueueEntry::of(claim) else { return Ok(()) };
    // Without a node in the queue, it retries after a pause.
    let Some(node) = &entry.node else { return pending().await };
    Ok(match entry.dir.space {
        Space::Locks => wait_for_predecessor(&entry).await,
        Space::Permits => Box::pin(wait_for_permit(&entry, &node.name, held)).await,
    }?)
}

async fn wait_for_predecessor(entry: &QueueEntry) -> CallResult<()> {
    let Some(predecessor) = &entry.predecessor else { return Ok(()) };
    if let Some(end) = &predecessor.end
        && timeout(WATCH_DELAY, end.wait()).await.is_ok()
    {
        return Ok(());
    }
    entry.session.client.until_deleted(predecessor.path.clone()).await?;
    if let Some(end) = predecessor.end.as_ref().filter(|end| end.is_leaving()) {
        // The reply to the deletion directly follows the event, and saves the read of the queue.
        _ = timeout(WATCH_DELAY, end.wait()).await;
    }
    Ok(())
}

/// Waits for the deletion of any entry ahead of `node`, or of the vacancy that blocks it.
async fn wait_for_permit(entry: &QueueEntry, node: &str, held: &Contention) -> CallResult<()> {
    let moved = async {
        loop {
            let (queue, changed) = entry.session.dir_watcher.watch(&entry.session.client, &entry.dir).await?;
            // The refused request stored the number of entries ahead in `held.version`. The watch also fires for
            // changes behind this node, which cannot admit it. So return only if the node has moved or is gone.
            if queue.position_of(node).is_none_or(|ahead| ahead as u64 != held.version) {
                return Ok(());
            }
            changed.await;
        }
    };
    match entry.predecessor {
        Some(_) => select(Box::pin(moved), Box::pin(wait_for_predecessor(entry))).await.factor_first().0,
        None => moved.await,
    }
}
