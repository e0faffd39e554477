//! Releases of locks and permits.
//!
//! A release undoes each state that a [request](super::acquire) may have left, in this order:
//!
//! | state | step |
//! |---|---|
//! | Waiting | Remove the claim's offer and its ticket. |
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

use futures_util::FutureExt as _;
use lock_core::{Claim, Error, ErrorKind, ReleaseOutcome, Result, Space, runtime};

use super::acquire::carrier::withdraw;
use super::acquire::permit::Races;
use super::claim::{Carrier, carrier_of, state};
use super::editor::Editors;
use super::hold::{end_blocker, open_hold};
use super::holders::Holders;
use super::unused::delete_unused;
use super::{Context, Outcome, offer, queue};
use crate::client::CallKind;
use crate::error::with_effect;
use crate::layout::kv::KvOp;
use crate::layout::record::{Blocker, encode_vacant, record_in};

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
    let may_have_offer = state(claim).offer.is_some();
    if may_have_offer {
        Box::pin(offer::withdraw(cx, CallKind::Release, claim)).await?;
    }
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

/// Ends a hold after `time` if this process still runs, which also frees the name for other programs.
fn end_later(cx: &Arc<Context>, claim: &Claim, blocker: Blocker, time: Duration) {
    let ending = end_blocker(cx, claim, blocker, time);
    let semaphore = (claim.share().space() == Space::Permits).then(|| claim.name().clone());
    let handle = Arc::downgrade(cx);
    let end = async move {
        ending.await;
        // If the name is never used again, nothing else would delete its document.
        if let Some(name) = semaphore
            && let Some(cx) = handle.upgrade()
            && let Err(error) = delete_unused(&cx, &[name]).await
        {
            tracing::debug!(%error, "could not delete an unused semaphore");
        }
    };
    match runtime::background() {
        Ok(background) => drop(background.spawn(end.boxed())),
        Err(error) => tracing::debug!(%error, "the next client will end the hold"),
    }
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
    // A blocker counts only if the document lists it, so a release with a hold cannot use the fallback below.
    let passed = pass_permit(cx, claim, carrier, active_blocker).await;
    let has_offered = state(claim).offer.is_some();
    if let Some(was_held) = passed.map_err(|error| with_effect(error, has_offered))? {
        // An offer that stays cannot be served any more, and ends with the blocker.
        drop(offer::withdraw(cx, CallKind::Release, claim).await);
        return Ok(was_held);
    }
    let editor = editors.of(cx, claim.name());
    let gives_up_at = editor.ended_batches() + MAX_RELEASE_BATCHES;
    loop {
        if let Outcome::Applied(was_held) = editor.remove(claim, carrier.id()).await? {
            // The permit is also gone if the offer was served just before the hold ended.
            return Ok(was_held || has_offered);
        }
        if editor.ended_batches() >= gives_up_at {
            break;
        }
    }
    // A session without its key is not a holder, and the next holder corrects the document.
    let key = cx.keys.permit_key(claim.name(), carrier.id());
    let ops = [KvOp::check_session(&key, carrier.id()), KvOp::delete(&key)];
    let deleted = cx.client.transact(CallKind::Release, "releasing a permit", &ops, false).await?;
    Ok(deleted.is_ok() || has_offered)
}

/// Passes the claim's permit to the blocker, and returns whether it had one. Returns `None` if the hold ends first.
async fn pass_permit<'a>(
    cx: &Context,
    claim: &Claim,
    carrier: &Carrier,
    active_blocker: impl Fn() -> Option<&'a Blocker>,
) -> Result<Option<bool>> {
    let mut races = Races::new();
    while let Some(blocker) = active_blocker() {
        let (holders, waiters) = queue::read(cx, CallKind::Release, claim).await?;
        state(claim).has_waiters = waiters.waiting().next().is_some();
        let Some(own) = holders.keys().into_iter().find(|pair| carrier.holds(claim, pair)) else {
            let has_offer = state(claim).offer.is_some();
            if !has_offer {
                return Ok(Some(false));
            }
            // The document was read before the keys, and the offer may have been served in between. Without the claim's
            // key it cannot be served any more, so a second read is final.
            let holders = Holders::read(cx, CallKind::Release, claim.name(), Space::Permits).await?;
            return Ok(Some(holders.semaphore.live_key(&blocker.id).is_some()));
        };
        if holders.replace(own, active_blocker()).await?.is_some() {
            return Ok(Some(true));
        }
        if active_blocker().is_none() {
            break;
        }
        if races.should_offer() && waiters.offer_of(&blocker.id).is_none() {
            let record = encode_vacant(record_in(own).as_ref(), blocker);
            offer::offer_hold(cx, claim, carrier.id(), &blocker.id, &record).await?;
        }
        races.lost(claim.name()).await?;
    }
    Ok(None)
}
