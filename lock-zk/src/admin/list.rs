//! Listing the held names.

use futures_util::future::join_all;
use lock_core::{HeldBy, LockName, Result, Space};
use zookeeper_client::Client as ZkClient;

use super::inspect::inspect;
use crate::client::nodes::children;
use crate::error::CallResult;
use crate::protocol::Context;
use crate::protocol::queue::read_queue;

/// High enough that a page of 1,000 names from a distant server stays within a call's time limit.
const MAX_CONCURRENT_READS: usize = 500;

/// Lists up to `limit` held names that follow `after`, in order.
pub(crate) async fn list(
    cx: &Context,
    space: Space,
    after: Option<&LockName>,
    limit: usize,
) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
    let base = cx.layout.base().to_owned();
    let nodes = cx.client.read(|client| children(client, base, true, "listing")).await?;
    let mut listed = Vec::new();
    for chunk in cx.layout.names_after(&nodes, after).chunks(MAX_CONCURRENT_READS) {
        let used = names_in_use(cx, chunk, space).await?;
        let held = join_all(used.iter().map(|name| inspect(cx, name, space))).await;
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
