//! Listing and evicting waiters.

use std::time::Duration;

use lock_core::{Error, ErrorKind, Eviction, HeldBy, LockName, Result, Space};

use crate::client::CallKind;
use crate::layout::queue::{Queue, Ticket, flag_key};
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
