//! Listing the held names.

use std::time::Duration;

use lock_core::kit::erased::join_all;
use lock_core::kit::listing_step;
use lock_core::{HeldBy, Listing, LockName, Result, Space};
use zookeeper_client::Client as ZkClient;

use super::inspect::inspect;
use crate::client::nodes::children;
use crate::error::CallResult;
use crate::protocol::queue::read_queue;
use crate::protocol::{Context, runs};

/// High enough that a page of 1,000 names from a distant server stays within a call's time limit.
const MAX_CONCURRENT_READS: usize = 500;

/// Lists up to `limit` held names that follow `after`, in order.
pub(crate) async fn list(
    cx: &Context,
    space: Space,
    after: Option<&LockName>,
    limit: usize,
) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
    let names = names_after(cx, after).await?;
    // The core limits the whole call.
    read_held(cx, space, &names, limit, Duration::MAX).await
}

pub(crate) async fn list_all(cx: &Context, timeout: Duration) -> Result<Listing> {
    let names = listing_step(timeout, names_after(cx, None)).await?;
    let locks = read_held(cx, Space::Locks, &names, usize::MAX, timeout).await?;
    let permits = read_held(cx, Space::Permits, &names, usize::MAX, timeout).await?;
    let records = listing_step(timeout, runs::list(cx, None, usize::MAX)).await;
    Ok(Listing::new(locks, permits, records))
}

/// Returns the names that have a node, in order. A lock and a semaphore with the same name share it.
pub(super) async fn names_after(cx: &Context, after: Option<&LockName>) -> Result<Vec<LockName>> {
    let base = cx.layout.base().to_owned();
    let nodes = cx.client.read(|client| children(client, base, true, "listing")).await?;
    Ok(cx.layout.names_after(&nodes, after))
}

/// Returns the first `limit` of these names that are held. `timeout` applies to each batch of reads.
async fn read_held(
    cx: &Context,
    space: Space,
    names: &[LockName],
    limit: usize,
    timeout: Duration,
) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
    let mut listed = Vec::new();
    for chunk in names.chunks(MAX_CONCURRENT_READS) {
        let used = listing_step(timeout, names_in_use(cx, chunk, space)).await?;
        let held = join_all(used.iter().map(|name| listing_step(timeout, inspect(cx, name, space)))).await;
        for (name, by) in used.into_iter().zip(held) {
            let by = by?;
            if !by.is_empty() && listed.len() < limit {
                listed.push((name, by));
            }
        }
        if listed.len() == limit {
            break;
        }
    }
    Ok(listed)
}

/// Returns the names that have entries. Most are free, so they share one `sync`, which covers all later reads.
async fn names_in_use(cx: &Context, names: &[LockName], space: Space) -> Result<Vec<LockName>> {
    let dirs: Vec<_> = names.iter().map(|name| cx.layout.dir(name, space)).collect();
    let read = |client: ZkClient| async move {
        let queues = dirs.iter().enumerate().map(|(at, dir)| read_queue(&client, dir, at == 0));
        join_all(queues).await.into_iter().collect::<CallResult<Vec<_>>>()
    };
    let queues = cx.client.read(read).await?;
    Ok(names.iter().zip(queues).filter(|(_, queue)| !queue.entries.is_empty()).map(|(name, _)| name.clone()).collect())
}
