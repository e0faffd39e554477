//! Listing and evicting waiters, and removing the keys of dead ones.

use std::time::Duration;

use lock_core::{Error, ErrorKind, Eviction, HeldBy, LockName, Result, Space};

use crate::client::CallKind;
use crate::layout::kv::{KvOp, MAX_TXN_OPS};
use crate::layout::queue::{Queue, Ticket, flag_key, is_abandoned};
use crate::protocol::Context;
use crate::protocol::holders::Holders;

const MAX_EVICTION_ATTEMPTS: usize = 8;

async fn read_queue(cx: &Context, name: &LockName, space: Space) -> Result<Queue> {
    let prefix = cx.keys.queue_prefix(name, space);
    // Consul omits unreadable keys from a tree, so only a single key tells an empty queue from a hidden one.
    let (_, pairs) = cx.client.read_with_tree(CallKind::Request, &flag_key(&prefix), &prefix).await?;
    Ok(Queue::parse(prefix, pairs))
}

pub(crate) async fn list(cx: &Context, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
    let mut waiters: Vec<_> = read_queue(cx, name, space).await?.waiting().map(Ticket::describe).collect();
    if !waiters.is_empty() {
        let holders = Holders::read(cx, CallKind::Request, name, space).await?.listed().len();
        for (by, ahead) in waiters.iter_mut().zip(holders..) {
            by.ahead = u32::try_from(ahead).ok();
        }
    }
    Ok(waiters)
}

/// A grant removes the ticket on the condition that it is unchanged, so only one of the two succeeds.
pub(crate) async fn evict(cx: &Context, name: &LockName, seen: &HeldBy) -> Result<Option<Eviction>> {
    for _ in 0..MAX_EVICTION_ATTEMPTS {
        let queue = read_queue(cx, name, seen.share.space()).await?;
        let Some(ticket) = queue.waiting().find(|it| Some(it.holder()) == seen.holder) else { return Ok(None) };
        if cx.client.transact(CallKind::Request, "evicting a waiter", &[ticket.evict()], false).await?.is_ok() {
            return Ok(Some(Eviction::new(ticket.describe(), None, Duration::ZERO)));
        }
    }
    let text = format!("evicting a waiter for \"{name}\" failed: its ticket keeps changing; try again");
    Err(Error::refused(ErrorKind::Unavailable, text))
}

/// Deletes the queue keys that no waiter has written for a minute, and returns their number.
pub(crate) async fn prune(cx: &Context) -> Result<u64> {
    let mut keys = cx.client.list_keys(&cx.keys.prefix).await?;
    keys.retain(|key| cx.keys.is_in_queue(key));
    let mut deleted = 0;
    for page in keys.chunks(MAX_TXN_OPS) {
        let pairs = cx.client.read(CallKind::Request, page).await?;
        for pair in pairs.into_iter().filter(is_abandoned) {
            let ops = [KvOp::delete_if(&pair.key, pair.modify_index)];
            deleted += u64::from(cx.client.transact(CallKind::Request, "pruning", &ops, true).await?.is_ok());
        }
    }
    Ok(deleted)
}
