//! Breaking a lock: an operator evicts a holder or a waiter.

use std::time::Duration;

use lock_core::{BreakMode, Effect, Error, ErrorKind, Eviction, FencingToken, HeldBy, LockName, Result};

use super::inspect::lease_times;
use crate::client::connect::CallKind;
use crate::client::lease::{grant, revoke};
use crate::client::txn::{created_at, delete, get, modified_at, on_lease, put, txn};
use crate::layout::record::{encode_vacant, held_by};
use crate::protocol::Context;
use crate::protocol::holders::{read_holders, read_queue};

/// Longer than the time between a waiter's requests.
const EVICTION_MARKER_TTL: Duration = Duration::from_secs(60);
/// By default, etcd accepts 128 conditions in a transaction.
const MAX_BLOCKERS: usize = 127;
const MAX_EVICTION_ATTEMPTS: usize = 8;

/// Evicts the holder that was `seen`, by moving its key to another lease.
///
/// The key keeps its create revision, and so its place in the queue for all clients, but is no longer the holder's.
pub(crate) async fn break_lock(
    cx: &Context,
    name: &LockName,
    seen: &HeldBy,
    mode: BreakMode,
) -> Result<Option<Eviction>> {
    for _ in 0..MAX_EVICTION_ATTEMPTS {
        let (_, holders) = read_holders(cx, seen.share.space(), name).await?;
        let is_seen = |by: &HeldBy| by.holder == seen.holder && (seen.holder.is_some() || by.info == seen.info);
        let found = holders.into_iter().map(|key| (held_by(&key, &cx.realm()), key)).find(|(by, _)| is_seen(by));
        let Some((mut evicted, held)) = found else { return Ok(None) };
        let Some((remaining, granted)) = lease_times(&cx.client, held.lease_id).await? else { return Ok(None) };
        evicted.remaining = Some(remaining);
        // The holder can renew until its key has moved, and is then valid for a whole TTL.
        let (lease_id, ttl) = grant(&cx.client, granted).await?;
        let execute = |txn| cx.client.execute(CallKind::Request, "ending a lease", txn);
        let unchanged = [created_at(&held.key, held.create_revision), modified_at(&held.key, held.mod_revision)];
        let vacate = put(&held.key, &encode_vacant(&held), lease_id);
        let reply = execute(txn(unchanged, [vacate], [get(&held.key)])).await?;
        let moved_at = if reply.succeeded {
            reply.revision
        } else if let Some(key) = reply.key(0)
            && key.lease_id == lease_id
        {
            // An earlier attempt, whose reply was lost, has moved the key.
            key.mod_revision
        } else if reply.in_doubt {
            // That attempt may also have moved a key that has expired or been broken since.
            let text = format!("the response to ending the lease on \"{name}\" was lost; inspect the lock again");
            return Err(Error::new(ErrorKind::TimedOut, Effect::Unknown, text));
        } else {
            revoke(&cx.client, lease_id).await;
            // The holder may only have published a value.
            continue;
        };
        let token = Some(FencingToken::new(cx.realm(), moved_at.unsigned_abs()));
        if mode == BreakMode::Revoke {
            return Ok(Some(Eviction::new(evicted, token, ttl)));
        }
        execute(txn([on_lease(&held.key, lease_id)], [delete(&held.key)], [])).await?;
        revoke(&cx.client, lease_id).await;
        return Ok(Some(Eviction::new(evicted, token, Duration::ZERO)));
    }
    Err(Error::refused(
        ErrorKind::Unavailable,
        format!("ending the lease on \"{name}\" failed: the lock keeps changing; try again"),
    ))
}

/// Evicts the waiter that was `seen`.
///
/// Exclusion depends on the queue: deleting the key of a waiter that has just been admitted would give the name two
/// holders. So the deletion is conditional on the keys that keep the waiter out. Keys ahead can only leave or admit
/// more, so a waiter that they still block was never admitted.
///
/// The same transaction writes a marker, which a waiter reads only when it finds its key gone. So an evicted waiter
/// leaves the queue at once, and fails within 10 s, or 20 s if it is `fixed()`. Without the marker, as after a long
/// pause, it queues again at the back.
pub(crate) async fn evict_waiter(cx: &Context, name: &LockName, seen: &HeldBy) -> Result<Option<Eviction>> {
    let refuse =
        |why: &str| Error::invalid_config(format!("cannot evict a waiter for \"{name}\": {why}; stop its process"));
    // Go's election does not check its own key after a wait, and would lead beside the next holder.
    let holder = seen.holder.ok_or_else(|| refuse("it is another program"))?;
    let range = cx.keys.range(seen.share.space(), name);
    let marker = cx.keys.eviction_marker(holder);
    for _ in 0..MAX_EVICTION_ATTEMPTS {
        let (_, queue) = read_queue(&cx.client, &range).await?;
        let mut waiters = queue.waiting.iter().map(|(_, key)| (held_by(key, &cx.realm()), key));
        let Some((mut evicted, key)) = waiters.find(|(by, _)| by.holder == Some(holder)) else { return Ok(None) };
        let blockers = queue.blockers(&range, key);
        if blockers.len() > MAX_BLOCKERS {
            return Err(refuse(&format!("its semaphore has more than {MAX_BLOCKERS} permits")));
        }
        let unchanged = blockers.into_iter().chain([key]).map(|key| modified_at(&key.key, key.mod_revision));
        let (lease_id, _) = grant(&cx.client, EVICTION_MARKER_TTL).await?;
        let evict = txn(Vec::from_iter(unchanged), [delete(&key.key), put(&marker, b"", lease_id)], [get(&marker)]);
        let reply = cx.client.execute(CallKind::Request, "evicting a waiter", evict).await?;
        // An earlier attempt, whose reply was lost, may have succeeded.
        if reply.succeeded || reply.key(0).is_some_and(|marker| marker.lease_id == lease_id) {
            evicted.waiting = true;
            return Ok(Some(Eviction::new(evicted, None, Duration::ZERO)));
        }
        revoke(&cx.client, lease_id).await;
    }
    let text = format!("evicting a waiter for \"{name}\" failed: the queue keeps changing; try again");
    Err(Error::refused(ErrorKind::Unavailable, text))
}
