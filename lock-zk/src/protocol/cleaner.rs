//! The background task that deletes a handle's [leftovers](super::leftovers).
//!
//! The servers delete at most 10,000 empty containers a minute, and by default no ended hold. A service that locks new
//! names would therefore fill their memory.
//!
//! Invariants:
//!
//! 1. Only a container that this handle has created is deleted, because kazoo does not recreate its lock's path.
//! 2. ZooKeeper refuses to delete a node with children, so no holder or waiter is affected. A request that finds its
//!    container gone creates it again, as after the servers' own deletion.
//! 3. A hold ends by the servers' clock. The handle's clock only says when to look.

use std::collections::HashSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::FutureExt as _;
use lock_core::{Result, runtime};

use super::leftovers::{Left, NameUse};
use super::{Context, vacancy};
use crate::client::batch::Container;
use crate::client::bulk::{MAX_BATCH_NODES, delete_nodes, read_nodes};

/// Names that become due within this time share a batch.
const ROUND_INTERVAL: Duration = Duration::from_secs(1);

/// Starts the task after a release, unless it is running or not needed.
pub(super) fn start_if_needed(cx: &Arc<Context>, has_hold: bool) {
    if let Ok(background) = runtime::background()
        && cx.leftovers.start_cleaner(has_hold)
    {
        background.spawn(run(Arc::downgrade(cx)).boxed());
    }
}

/// Runs until nothing is left, or the handle is dropped.
async fn run(handle: Weak<Context>) {
    while let Some(cx) = handle.upgrade() {
        if cx.leftovers.stop_cleaner() {
            return;
        }
        let batch = cx.leftovers.take_due(MAX_BATCH_NODES);
        let mut has_more = batch.len() == MAX_BATCH_NODES;
        if let Err(error) = clean(&cx, &batch).await {
            tracing::debug!(%error, "could not delete unused nodes");
            has_more = false;
            if !error.is_retryable() {
                // Otherwise a user without the permission would keep every name in memory.
                for (name, left) in &batch {
                    name.forget(left);
                }
            }
        }
        // The pause must not keep a dropped handle's sessions open.
        drop((cx, batch));
        if !has_more {
            tokio::time::sleep(ROUND_INTERVAL).await;
        }
    }
}

/// Deletes the ended holds and empty containers of these names. Whatever remains is queued again.
async fn clean(cx: &Context, batch: &[(NameUse, Left)]) -> Result<()> {
    let with_holds = batch.iter().filter(|(_, left)| left.hold_ends.is_some());
    let lock_paths: Vec<_> = with_holds.map(|(name, _)| name.lock_path.to_string()).collect();
    let blocked = vacancy::sweep(cx, &lock_paths).await?.blocked;
    let containers = batch.iter().flat_map(|(_, left)| &left.containers).collect();
    let remaining = delete_containers(cx, containers).await?;
    for (name, left) in batch {
        let mut done = left.clone();
        done.containers.retain(|container| !remaining.contains(&container.path));
        if blocked.contains(&*name.lock_path) {
            done.hold_ends = None;
        }
        name.forget(&done);
    }
    Ok(())
}

/// Deletes the containers that are empty. Returns the paths of those that may remain.
async fn delete_containers(cx: &Context, mut containers: Vec<&Container>) -> Result<HashSet<String>> {
    // A semaphore's directory comes directly before its lock node, which it keeps from being empty.
    containers.sort_by(|a, b| b.path.split('/').cmp(a.path.split('/')));
    let paths: Vec<_> = containers.iter().map(|container| container.path.clone()).collect();
    let nodes = read_nodes(&cx.client, &paths).await?;

    let mut remaining = HashSet::new();
    let mut empty: Vec<String> = Vec::new();
    for Container { path, czxid } in containers {
        let Some((_, stat)) = nodes.get(path) else { continue };
        if stat.czxid != *czxid {
            // The servers have deleted it, and the new node belongs to another client.
            continue;
        }
        remaining.insert(path.clone());
        let previous_parent = empty.last().and_then(|previous| previous.rsplit_once('/')).map(|(parent, _)| parent);
        let loses_a_child = previous_parent == Some(path.as_str());
        if stat.num_children == i32::from(loses_a_child) {
            empty.push(path.clone());
        }
    }
    Ok(&remaining - &delete_nodes(&cx.client, &empty).await?)
}
