//! The holders and waiters of one name, and the [`FenceCondition`] of a holder.

use futures_util::future::BoxFuture;
use lock_core::{Error, ErrorKind, HeldBy, Holder, LockName, Result, Space};

use crate::layout::record::ListedEntry;
use crate::protocol::Context;
use crate::protocol::queue::read_entries;
use crate::protocol::vacancy::{local_millis, observed_queue};

/// The maximum number of attempts to read holders whose nodes keep disappearing.
const MAX_HOLDER_READS: usize = 5;

/// Returns the entries that hold a name or keep it blocked.
pub(super) fn holders<'a>(
    cx: &'a Context,
    name: &'a LockName,
    space: Space,
) -> BoxFuture<'a, Result<Vec<ListedEntry>>> {
    Box::pin(async move {
        let dir = cx.layout.dir(name, space);
        for _ in 0..MAX_HOLDER_READS {
            let queue = observed_queue(cx, &dir).await?;
            if queue.holders().is_empty() {
                return Ok(Vec::new());
            }
            let holders = read_entries(&cx.client, &dir, queue.holders().to_vec(), false).await?;
            if holders.iter().any(ListedEntry::is_vacant) {
                // Its remaining time is computed from this reading, which takes a write.
                match cx.server_now().await {
                    Err(error) if error.kind() != ErrorKind::Denied => return Err(error),
                    _ => {}
                }
            }
            if !holders.is_empty() {
                return Ok(holders);
            }
        }
        Err(Error::refused(ErrorKind::Unavailable, "the lock's holder changed too quickly to be read; try again"))
    })
}

pub(crate) async fn inspect(cx: &Context, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
    let describe = |holder: &ListedEntry| {
        let mut by = cx.held_by(holder);
        if by.vacant && by.remaining.is_none() {
            by.remaining = Some(holder.vacant_for(local_millis()));
        }
        by
    };
    Ok(holders(cx, name, space).await?.iter().map(describe).collect())
}

/// Returns the waiters in queue order.
pub(crate) async fn waiters(cx: &Context, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
    let dir = cx.layout.dir(name, space);
    let queue = observed_queue(cx, &dir).await?;
    let waiters = read_entries(&cx.client, &dir, queue.entries[queue.holders().len()..].to_vec(), false).await?;
    let describe = |waiter: &ListedEntry| {
        let mut by = cx.held_by(waiter);
        by.ahead = queue.position_of(&waiter.entry_name.node).and_then(|ahead| u32::try_from(ahead).ok());
        by.token = None;
        by.waiting = true;
        by
    };
    Ok(waiters.iter().map(describe).collect())
}

/// A condition that fences a write inside ZooKeeper, by checking that the holder's node still exists.
///
/// Add `check(path, version)` to the write's multi operation, using any client. The write then fails if the
/// session has ended or the lock was broken, however late it arrives. This needs no separate fence and does
/// not depend on clocks.
///
/// The *path* makes the check sound, not the version: all nodes start at the same version, and this store
/// and Curator's `Revoker` raise it without ending the lease. The path contains the holder's 128 random
/// bits, so it is never reused, and a node that has held the lock holds it for as long as it exists.
/// Breaking a lock always deletes the node, even if the lock stays blocked. An upgrade or downgrade creates
/// a new node, so fetch the condition again afterwards.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct FenceCondition {
    /// The path of the holder's node, from the root.
    pub path: String,
    /// The version to check for: any.
    pub version: i32,
    /// The fencing token number, for display and for resources outside ZooKeeper. It is the node's `czxid`,
    /// or after a downgrade that of the write node it replaced.
    pub czxid: i64,
}

pub(crate) async fn fence_condition(cx: &Context, name: &LockName, holder: Holder) -> Result<Option<FenceCondition>> {
    const ANY_VERSION: i32 = -1;
    let holders = holders(cx, name, Space::Locks).await?;
    let held = holders.into_iter().find(|entry| entry.holder() == Some(holder) && !entry.is_vacant());
    Ok(held.map(|entry| FenceCondition { czxid: entry.token(), path: entry.path, version: ANY_VERSION }))
}
