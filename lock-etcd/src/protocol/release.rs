//! Releases, and the withdrawal of waiters.

use std::time::Duration;

use etcd_client::{Compare, Txn, TxnOp, TxnOpResponse};
use lock_core::{Claim, Effect, Error, ErrorKind, ReleaseOutcome, Result};

use super::claim::{ClaimState, Entry};
use super::{Context, leader};
use crate::client::session::{grant, revoke};
use crate::client::txn::{delete, get, get_prefix, has_value, oldest, on_lease, put, txn};
use crate::error::Failure;
use crate::layout::record::encode_vacant;

/// Releases the claim. If it holds the name, the name stays blocked for `linger`.
pub(crate) async fn release(cx: &Context, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
    cx.client.identity.unregister_claim(claim);
    let state = ClaimState::of(claim);
    state.set_released(true);
    let Some(entry) = state.entry() else { return Ok(ReleaseOutcome::NotHeld) };
    let tombstone = tombstone(cx, claim, &entry);
    if !linger.is_zero() && entry.token.is_some() && vacate(cx, &entry, linger, tombstone.as_ref()).await? {
        return Ok(ReleaseOutcome::Held);
    }
    withdraw(cx, claim, &entry, tombstone.as_ref()).await
}

/// Withdraws and forgets an entry that the claim does not continue with.
pub(super) async fn discard(cx: &Context, claim: &Claim) -> Result<()> {
    let state = ClaimState::of(claim);
    let Some(entry) = state.entry() else { return Ok(()) };
    if entry.create_revision != 0 || is_in_doubt(claim) {
        withdraw(cx, claim, &entry, tombstone(cx, claim, &entry).as_ref()).await?;
    } else {
        // A key that was broken stays on another lease.
        entry.pooled_key.set_reusable(claim.token().is_none());
        revoke_if_dedicated(cx, &entry).await;
    }
    cx.client.identity.unregister_claim(claim);
    state.clear_entry();
    Ok(())
}

/// True if a request of this claim may still be applied.
fn is_in_doubt(claim: &Claim) -> bool {
    claim.is_in_doubt() || ClaimState::of(claim).is_in_doubt()
}

/// Writes the key that keeps a late request from creating the entry again, if one may still arrive. A dedicated lease
/// is revoked instead.
fn tombstone(cx: &Context, claim: &Claim, entry: &Entry) -> Option<TxnOp> {
    let write = || put(&cx.keys.tombstone(entry.lease.id, claim.holder()), b"", entry.lease.id);
    (is_in_doubt(claim) && entry.lease.shared.is_some()).then(write)
}

async fn revoke_if_dedicated(cx: &Context, entry: &Entry) {
    if entry.lease.shared.is_none() {
        revoke(&cx.client, entry.lease.id).await;
    }
}

/// Replaces the entry with a record without a holder, on a lease of `linger`. The key keeps its create revision, and
/// so blocks the name for all clients. Returns false if the claim had no key.
async fn vacate(cx: &Context, entry: &Entry, linger: Duration, tombstone: Option<&TxnOp>) -> Result<bool> {
    let (lease_id, _) = grant(&cx.client, linger).await?;
    let with_tombstone = |op| Vec::from_iter(std::iter::once(op).chain(tombstone.cloned()));
    for entry in std::iter::once(entry.clone()).chain(entry.moved()) {
        let Some(unchanged) = entry.is_unchanged() else { continue };
        let record = encode_vacant(&entry.key_with(entry.value(), entry.create_revision));
        let replace =
            txn(unchanged, with_tombstone(put(&entry.key, &record, lease_id)), with_tombstone(get(&entry.key)));
        let reply = match cx.send_release(&entry, replace).await {
            // The session has ended, and the claim's key with it.
            Err(failed) if failed.lease_is_gone => break,
            reply => reply?,
        };
        // An earlier attempt, whose reply was lost, may have replaced it.
        if reply.succeeded || reply.key(0).is_some_and(|key| key.lease_id == lease_id) {
            revoke_if_dedicated(cx, &entry).await;
            return Ok(true);
        }
    }
    revoke(&cx.client, lease_id).await;
    Ok(false)
}

/// Deletes the key of an entry that is leaving the short lease, if it is still there. A late move then changes nothing.
pub(super) async fn abandon_promotion(cx: &Context, entry: &Entry) -> Result<(), Failure> {
    let Some(not_moved) = entry.is_not_moved() else { return Ok(()) };
    Box::pin(cx.send_release(entry, txn(not_moved, [delete(&entry.key)], []))).await.map(drop)
}

/// Deletes the entry's key, and writes the `tombstone`.
pub(super) async fn withdraw(
    cx: &Context,
    claim: &Claim,
    entry: &Entry,
    tombstone: Option<&TxnOp>,
) -> Result<ReleaseOutcome> {
    cx.watches.remove_entry(entry);
    abandon_promotion(cx, entry).await?;
    let deletion = cx.watches.start_deletion(entry);
    let reply = match cx.send_release(entry, delete_own(entry, tombstone, deletion.is_some())).await {
        // The lease has ended with all its keys, and no request can create another on it.
        Err(failed) if failed.lease_is_gone => {
            entry.pooled_key.set_reusable(true);
            return Ok(ReleaseOutcome::NotHeld);
        }
        reply => reply?.flatten(),
    };
    let deleted_at = reply.ops.iter().position(|op| matches!(op, TxnOpResponse::Delete(_)));
    if let (Some(deletion), Some(index)) = (deletion, deleted_at) {
        deletion.finish(reply.revision, reply.key(index + 1));
    }
    revoke_if_dedicated(cx, entry).await;
    if !reply.succeeded
        && !reply.in_doubt
        && let Some(moved) = entry.moved()
    {
        return Box::pin(withdraw(cx, claim, &moved, tombstone)).await;
    }
    // A known key that was not found may be on another lease, where an operator has put it.
    let is_known = entry.create_revision != 0 || entry.rewrite.is_some();
    entry.pooled_key.set_reusable((reply.succeeded || !is_known) && !is_in_doubt(claim));
    if !reply.succeeded && reply.in_doubt && entry.token.is_some() {
        // An earlier attempt, whose reply was lost, may have deleted it.
        let text = format!("\"{}\" is released; whether it was held until now is unknown", claim.name());
        return Err(Error::new(ErrorKind::TimedOut, Effect::Unknown, text));
    }
    let was_head = entry.token.is_some() || reply.key(0).is_some_and(|head| head.key == entry.key);
    Ok(if reply.succeeded && was_head { ReleaseOutcome::Held } else { ReleaseOutcome::NotHeld })
}

/// Deletes the key if it is still the claim's. If it `hands_over`, it then reads the new head of the queue.
fn delete_own(entry: &Entry, tombstone: Option<&TxnOp>, hands_over: bool) -> Txn {
    // An entry that was far back is not the head, and neither is the one behind it.
    let head_if = |is_needed: bool| (is_needed && !entry.is_far_back()).then(|| get_prefix(&entry.range, oldest(1)));
    let delete_if = |is_own: Vec<Compare>, otherwise: Option<TxnOp>| {
        // Without a token, only a read tells whether the entry held the lock.
        let (before, after) = (head_if(entry.token.is_none()), head_if(hands_over));
        let ops = [before, Some(delete(&entry.key)), after, tombstone.cloned(), leader::delete_record(entry)];
        txn(is_own, Vec::from_iter(ops.into_iter().flatten()), Vec::from_iter(otherwise))
    };
    if let Some(unchanged) = entry.is_unchanged() {
        return delete_if(unchanged, tombstone.cloned());
    }
    // A reply was lost, so the key is recognised by its value.
    let has = |value| vec![on_lease(&entry.key, entry.lease.id), has_value(&entry.key, value)];
    delete_if(has(&entry.value_if_free), Some(TxnOp::txn(delete_if(has(&entry.value_if_queued), tombstone.cloned()))))
}
