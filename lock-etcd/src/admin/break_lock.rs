//! Breaking a lock: an operator evicts its holder.

use std::time::Duration;

use lock_core::{BreakMode, Error, Eviction, FencingToken, HeldBy, LockName, Result};

use super::inspect::lease_times;
use crate::client::connect::CallKind;
use crate::client::session::{grant, revoke};
use crate::client::txn::{created_at, delete, modified_at, on_lease, put, txn};
use crate::layout::record::{encode_vacant, held_by};
use crate::protocol::Context;
use crate::protocol::holders::read_holders;

/// Evicts the holder that was `seen`, by moving its key to another lease.
///
/// The key keeps its create revision, and so its place in the queue for all clients, but is no longer the holder's.
pub(crate) async fn break_lock(
    cx: &Context,
    name: &LockName,
    seen: &HeldBy,
    mode: BreakMode,
) -> Result<Option<Eviction>> {
    let (_, holders) = read_holders(cx, seen.share.space(), name).await?;
    let is_seen = |by: &HeldBy| by.holder == seen.holder && (seen.holder.is_some() || by.info == seen.info);
    let found = holders.into_iter().map(|key| (held_by(&key, &cx.realm()), key)).find(|(by, _)| is_seen(by));
    let Some((mut evicted, held)) = found else { return Ok(None) };
    let Some((remaining, granted)) = lease_times(&cx.client, held.lease_id).await? else { return Ok(None) };
    evicted.remaining = Some(remaining);
    // The holder can renew until its key has moved, and is then valid for a whole TTL.
    let (lease_id, ttl) = grant(&cx.client, granted).await?;
    let execute = |txn| cx.client.execute(CallKind::Request, "breaking a lock", txn);
    let unchanged = [created_at(&held.key, held.create_revision), modified_at(&held.key, held.mod_revision)];
    let moved = execute(txn(unchanged, [put(&held.key, &encode_vacant(&held), lease_id)], [])).await?;
    if !moved.succeeded {
        // An earlier attempt of this call may have changed the key before its reply was lost.
        if moved.in_doubt {
            let text = format!("the response to breaking \"{name}\" was lost; inspect the lock again");
            return Err(Error::unexpected_reply(text));
        }
        revoke(&cx.client, lease_id).await;
        return Ok(None);
    }
    let token = Some(FencingToken::new(cx.realm(), moved.revision.unsigned_abs()));
    if mode == BreakMode::Revoke {
        return Ok(Some(Eviction::new(evicted, token, ttl)));
    }
    execute(txn([on_lease(&held.key, lease_id)], [delete(&held.key)], [])).await?;
    revoke(&cx.client, lease_id).await;
    Ok(Some(Eviction::new(evicted, token, Duration::ZERO)))
}
