//! The eviction of waiters by operators.
//!
//! Exclusion depends on the queue: deleting the key of a waiter that has just been admitted would give the name two
//! holders. So the deletion is conditional on the keys that keep the waiter out. Keys ahead can only leave or admit
//! more, so a waiter that they still block was never admitted.

use std::time::Duration;

use lock_core::{Error, ErrorKind, Eviction, HeldBy, LockName, Result};

use crate::client::connect::CallKind;
use crate::client::session::{grant, revoke};
use crate::client::txn::{delete, get, modified_at, put, txn};
use crate::layout::record::held_by;
use crate::protocol::Context;
use crate::protocol::holders::read_queue;

/// Longer than the time between a waiter's requests.
const MARKER_TTL: Duration = Duration::from_secs(60);
/// By default, etcd accepts 128 conditions in a transaction.
const MAX_BLOCKERS: usize = 127;
const MAX_ATTEMPTS: usize = 8;

pub(crate) async fn evict_waiter(cx: &Context, name: &LockName, seen: &HeldBy) -> Result<Option<Eviction>> {
    let refuse =
        |why: &str| Error::invalid_config(format!("cannot evict a waiter for \"{name}\": {why}; stop its process"));
    // Go's election does not check its own key after a wait, and would lead beside the next holder.
    let holder = seen.holder.ok_or_else(|| refuse("it is another program"))?;
    let (range, marker) = (cx.keys.range(seen.share.space(), name), cx.keys.eviction_marker(holder));
    for _ in 0..MAX_ATTEMPTS {
        let (_, queue) = read_queue(&cx.client, &range).await?;
        let mut waiters = queue.waiting.iter().map(|(_, key)| (held_by(key, &cx.realm()), key));
        let Some((mut evicted, key)) = waiters.find(|(by, _)| by.holder == Some(holder)) else { return Ok(None) };
        let blockers = queue.blockers(&range, key);
        if blockers.len() > MAX_BLOCKERS {
            return Err(refuse(&format!("its semaphore has more than {MAX_BLOCKERS} permits")));
        }
        let unchanged = blockers.into_iter().chain([key]).map(|key| modified_at(&key.key, key.mod_revision));
        let (lease_id, _) = grant(&cx.client, MARKER_TTL).await?;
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
