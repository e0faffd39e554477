//! Reading the holders and waiters of a name.

use lock_core::{Error, ErrorKind, HeldBy, Holder, LockName, Result, Space};

use crate::fence::FenceCondition;
use crate::layout::record::ListedEntry;
use crate::protocol::Context;
use crate::protocol::queue::read_entries;
use crate::protocol::vacancy::current_queue;

/// The maximum number of attempts to read holders whose nodes keep disappearing.
const MAX_HOLDER_READS: usize = 5;

/// Returns the entries that hold a name or keep it blocked.
pub(super) async fn holders(cx: &Context, name: &LockName, space: Space) -> Result<Vec<ListedEntry>> {
    let dir = cx.layout.dir(name, space);
    for _ in 0..MAX_HOLDER_READS {
        let (queue, _) = current_queue(cx, &dir).await?;
        if queue.holders().is_empty() {
            return Ok(Vec::new());
        }
        let holders = read_entries(&cx.client, &dir, queue.holders().to_vec(), false).await?;
        if holders.iter().any(ListedEntry::is_vacant) {
            // Its remaining time is computed from this reading.
            cx.server_now().await?;
        }
        if !holders.is_empty() {
            return Ok(holders);
        }
    }
    Err(Error::refused(ErrorKind::Unavailable, "the lock's holder changed too quickly to be read; try again"))
}

pub(crate) async fn inspect(cx: &Context, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
    Ok(holders(cx, name, space).await?.iter().map(|holder| cx.held_by(holder)).collect())
}

/// Returns the waiters in queue order.
pub(crate) async fn waiters(cx: &Context, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
    let dir = cx.layout.dir(name, space);
    let (queue, _) = current_queue(cx, &dir).await?;
    let waiters = read_entries(&cx.client, &dir, queue.entries[queue.holders().len()..].to_vec(), false).await?;
    let describe = |waiter: &ListedEntry| {
        let mut by = cx.held_by(waiter);
        by.ahead = queue.position_of(&waiter.entry_name.node).and_then(|ahead| u32::try_from(ahead).ok());
        (by.token, by.waiting) = (None, true);
        by
    };
    Ok(waiters.iter().map(describe).collect())
}

pub(crate) async fn fence_condition(cx: &Context, name: &LockName, holder: Holder) -> Result<Option<FenceCondition>> {
    const ANY_VERSION: i32 = -1;
    let holders = holders(cx, name, Space::Locks).await?;
    let held = holders.into_iter().find(|entry| entry.holder() == Some(holder) && !entry.is_vacant());
    Ok(held.map(|entry| FenceCondition { czxid: entry.token(), path: entry.path, version: ANY_VERSION }))
}
