//! Releases of locks and permits.
//!
//! A release undoes each state that a [request](super::acquire) may have left, in this order:
//!
//! | state | step |
//! |---|---|
//! | Waiting | Remove the claim's ticket. |
//! | In flight | Withdraw its unanswered transactions. |
//! | Granted or possibly written | Delete its key. For a minimum hold, replace the holder with a [`Blocker`] instead. |
//! | On a dedicated session | End the session. |
//!
//! Invariants:
//!
//! 1. `is_released` is set first, so a concurrent renewal does not report the missing key as a loss.
//! 2. Transactions are withdrawn before the key is deleted, so that a delayed one cannot take it again.
//! 3. Every delete checks the key's index or session, so a late copy cannot release another holder's lease.
//! 4. The key is deleted before its session ends, because ending a session that has a key starts a lock-delay.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{Claim, Error, ErrorKind, ReleaseOutcome, Result, Space};

use super::acquire::carrier::withdraw;
use super::acquire::permit::Races;
use super::claim::{Carrier, carrier_of, state};
use super::editor::Editors;
use super::hold::{end_later, open_hold};
use super::holders::Holders;
use super::{Context, Outcome, queue};
use crate::client::CallKind;
use crate::layout::kv::KvOp;
use crate::layout::record::Blocker;

/// The maximum number of attempts to release a lock whose value is being changed.
const MAX_LOCK_ATTEMPTS: usize = 3;
/// A release without a hold stops retrying once its editor has ended this many batches, and leaves the semaphore's
/// document to the next holder. The batches of other changes count too, because each retry waits behind them.
const MAX_RELEASE_BATCHES: u64 = 4;

pub(crate) async fn release(
    cx: &Arc<Context>,
    editors: &Editors,
    claim: &Claim,
    linger: Duration,
) -> Result<ReleaseOutcome> {
    state(claim).is_released = true;
    let may_have_ticket = state(claim).may_have_ticket;
    if may_have_ticket {
        Box::pin(queue::leave(cx, claim)).await?;
    }
    let Some(carrier) = carrier_of(claim) else { return Ok(ReleaseOutcome::NotHeld) };
    if state(claim).is_in_flight {
        Box::pin(withdraw(cx, claim, &carrier)).await?;
    }
    let ends_at = cx.clock.now().after(linger);
    let has_hold = !linger.is_zero() && state(claim).held.is_some();
    let blocker = if has_hold { Some(Box::pin(open_hold(cx, linger)).await?) } else { None };
    // Checked at each attempt: once the hold is over, the blocker may have expired, and a plain release is enough.
    let active_blocker = || match &blocker {
        Some(blocker) if cx.clock.now() < ends_at => Some(blocker),
        _ => None,
    };
    let released = match claim.share().space() {
        Space::Permits => Box::pin(release_permit(cx, editors, claim, &carrier, active_blocker)).await,
        Space::Locks => release_lock(cx, claim, &carrier, active_blocker).await,
    };
    if let Some(blocker) = blocker {
        match &released {
            // The claim held nothing, so the blocker was not used.
            Ok(false) => cx.client.destroy_session(&blocker.id).await,
            // After a lost reply the blocker may have the key, so it must last for the whole hold.
            Ok(true) | Err(_) => end_later(cx, claim, blocker, cx.clock.until(ends_at)),
        }
    }
    let was_held = released?;
    state(claim).forget_key();
    if let Carrier::Dedicated(id) = &carrier {
        cx.client.destroy_session(id).await;
    }
    let has_waiters = std::mem::take(&mut state(claim).has_waiters);
    if was_held && has_waiters && !has_hold {
        Box::pin(queue::call_first(cx, claim)).await;
    }
    Ok(if was_held { ReleaseOutcome::Held } else { ReleaseOutcome::NotHeld })
}

/// Returns false if the claim does not hold the lock.
async fn release_lock<'a>(
    cx: &Context,
    claim: &Claim,
    carrier: &Carrier,
    active_blocker: impl Fn() -> Option<&'a Blocker>,
) -> Result<bool> {
    let key = cx.keys.lock_key(claim.name());
    let held_index = state(claim).held;
    if let Some(index) = held_index {
        // The usual release needs no read.
        if active_blocker().is_none() {
            let is_deleted = delete_lock(cx, claim, &key, index).await?;
            if is_deleted {
                return Ok(true);
            }
        }
    } else {
        let may_be_written = state(claim).may_be_written;
        if !may_be_written && !claim.is_in_doubt() {
            return Ok(false);
        }
    }
    // The key must be read: its index is unknown or has changed, or a blocker must replace the holder.
    for _ in 0..MAX_LOCK_ATTEMPTS {
        let holders = Holders::read(cx, CallKind::Release, claim.name(), Space::Locks).await?;
        let blocker = active_blocker();
        if !carrier.holds(claim, &holders.main) {
            return Ok(false);
        }
        let is_released = if blocker.is_some() {
            holders.replace(&holders.main, blocker).await?.is_some()
        } else {
            delete_lock(cx, claim, &key, holders.main.modify_index).await?
        };
        if is_released {
            return Ok(true);
        }
    }
    let text = format!("releasing \"{}\" failed: its key keeps changing; try again", claim.name());
    Err(Error::refused(ErrorKind::Unavailable, text))
}

/// Deletes the key if it was last changed at this index, and notes whether anyone waits for it.
async fn delete_lock(cx: &Context, claim: &Claim, key: &str, index: u64) -> Result<bool> {
    let flag = queue::flag(cx, claim);
    let mut ops = vec![KvOp::check_index(key, index), KvOp::delete(key)];
    ops.extend(flag.as_deref().map(KvOp::get));
    let Ok(pairs) = cx.releases.transact(&ops).await? else { return Ok(false) };
    state(claim).has_waiters = pairs.iter().any(|pair| Some(&pair.key) == flag.as_ref() && pair.exists());
    Ok(true)
}

/// Returns false if the claim has no permit.
async fn release_permit<'a>(
    cx: &Arc<Context>,
    editors: &Editors,
    claim: &Claim,
    carrier: &Carrier,
    active_blocker: impl Fn() -> Option<&'a Blocker>,
) -> Result<bool> {
    let mut races = Races::new();
    // A blocker counts only if the document lists it, so a release with a hold cannot use the fallback below.
    while active_blocker().is_some() {
        let (holders, waiters) = queue::read(cx, CallKind::Release, claim).await?;
        state(claim).has_waiters = waiters.waiting().next().is_some();
        let Some(own) = holders.keys().into_iter().find(|pair| carrier.holds(claim, pair)) else { return Ok(false) };
        if holders.replace(own, active_blocker()).await?.is_some() {
            return Ok(true);
        }
        if active_blocker().is_some() {
            races.lost(claim.name()).await?;
        }
    }
    let editor = editors.of(cx, claim.name());
    let gives_up_at = editor.ended_batches() + MAX_RELEASE_BATCHES;
    loop {
        if let Outcome::Applied(was_held) = editor.remove(claim, carrier.id()).await? {
            return Ok(was_held);
        }
        if editor.ended_batches() >= gives_up_at {
            break;
        }
    }
    // A session without its key is not a holder, and the next holder corrects the document.
    let key = cx.keys.permit_key(claim.name(), carrier.id());
    let ops = [KvOp::check_session(&key, carrier.id()), KvOp::delete(&key)];
    let deleted = cx.client.transact(CallKind::Release, "releasing a permit", &ops, false).await?;
    Ok(deleted.is_ok())
}
