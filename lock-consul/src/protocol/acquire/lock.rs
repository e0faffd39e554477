//! Requests for locks.
//!
//! A request normally assumes that the lock is free and has no waiters, which costs one transaction. If Consul refuses
//! that, the request reads the key and the queue, and then either queues the claim or takes the key as it was read.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use lock_core::{Attempt, Claim, Contention, Error, HeldBy, Result};

use super::carrier::{self, created, granted};
use crate::client::CallKind;
use crate::error::not_a_lock;
use crate::layout::kv::{KvOp, LOCK_FLAGS, Pair};
use crate::layout::record::{encode_claim, holder_in};
use crate::protocol::claim::{Carrier, carrier_of, holding, state};
use crate::protocol::wait::{delayed, held};
use crate::protocol::{Context, Outcome, Refusal, queue};

/// The maximum number of reads in one request. Each follows a lost race or a sweep.
const MAX_READS: usize = 4;
/// The retry interval after a request has used all its reads.
const RACE_RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Requests a lock. Returns `None` if the claim's session has ended.
pub(super) async fn request(cx: &Arc<Context>, claim: &Claim) -> Result<Option<Attempt>> {
    if let Some((carrier, index)) = holding(claim)
        && let Some(attempt) = Box::pin(confirm(cx, claim, &carrier, index)).await?
    {
        return Ok(Some(attempt));
    }
    // Read first if a write would probably fail, or would need a new session that is wasted if the lock is held.
    let is_waiting = state(claim).may_have_ticket;
    let reads_first = is_waiting || (carrier::needs_dedicated(cx, claim) && carrier_of(claim).is_none());
    if reads_first {
        return Box::pin(read_and_take(cx, claim, None, None)).await;
    }
    let Some(carrier) = carrier::open(cx, claim).await? else { return Ok(None) };
    let no_waiters = queue::flag(cx, claim).map(|flag| KvOp::check_absent(&flag));
    let refusal = match take(cx, claim, &carrier, &Pair::default(), Vec::from_iter(no_waiters)).await? {
        Outcome::Applied(attempt) => return Ok(Some(attempt)),
        Outcome::Refused(refusal) => refusal,
    };
    Box::pin(read_and_take(cx, claim, Some(carrier), Some(refusal))).await
}

/// Returns the claim's grant on a shared session again, if its key still has this modify index.
///
/// A renewal makes every grant in flight repeat its request. There may be thousands, so these reads are batched.
async fn confirm(cx: &Context, claim: &Claim, carrier: &Carrier, index: u64) -> Result<Option<Attempt>> {
    // A repeated request must renew a dedicated session.
    let Carrier::Shared(shared) = carrier else { return Ok(None) };
    if !shared.session.is_valid() {
        return Ok(None);
    }
    let mark = cx.mark();
    let ops = [KvOp::get(&mark.key), KvOp::get(&cx.keys.lock_key(claim.name()))];
    let Ok(pairs) = cx.confirmations.transact(&ops).await? else { return Ok(None) };
    if !pairs.iter().any(|pair| mark.is_in(pair)) {
        return Ok(None);
    }
    let own = pairs.iter().find(|pair| pair.modify_index == index && carrier.holds(claim, pair));
    Ok(own.map(|pair| granted(cx, claim, carrier, pair)))
}

/// Reads the lock, and then takes it or queues the claim. Returns `None` if the claim's session has ended.
///
/// `opened` is the session, if this request has opened or renewed it.
async fn read_and_take(
    cx: &Arc<Context>,
    claim: &Claim,
    mut opened: Option<Carrier>,
    mut last_refusal: Option<Refusal>,
) -> Result<Option<Attempt>> {
    for _ in 0..MAX_READS {
        if last_refusal == Some(Refusal::SessionGone) {
            return Ok(None);
        }
        let (holders, waiters) = queue::read(cx, CallKind::Request, claim).await?;
        let holders = holders.without_ended_holds().await?;
        let main = &holders.main;
        let is_own = holder_in(main) == Some(claim.holder())
            || carrier_of(claim).is_some_and(|carrier| carrier.holds(claim, main));
        let is_delayed = last_refusal == Some(Refusal::Delayed);
        let must_wait = !is_own && (!queue::admits(claim, &holders, &waiters)? || is_delayed);
        if must_wait {
            carrier::discard(cx, claim).await;
            opened = None;
            // Prefer the holder to the lock-delay, because a minimum hold that outlived its agent lasts longer.
            let contention = if is_delayed && !main.is_held() { delayed() } else { held(&holders).await? };
            match queue::refuse(cx, claim, &holders, &waiters, contention).await? {
                Some(held) => return Ok(Some(Attempt::Held(held))),
                None => continue,
            }
        }
        if opened.is_none() {
            opened = carrier::open(cx, claim).await?;
        }
        let Some(carrier) = &opened else { return Ok(None) };
        // An earlier session of this claim does not count: its lease is over, although Consul still has it.
        if carrier.holds(claim, main) {
            return Ok(Some(granted(cx, claim, carrier, main)));
        }
        match take(cx, claim, carrier, main, waiters.removals(claim.holder())).await? {
            Outcome::Applied(attempt) => return Ok(Some(attempt)),
            Outcome::Refused(refusal) => last_refusal = Some(refusal),
        }
    }
    carrier::discard(cx, claim).await;
    Ok(Some(Attempt::Held(Contention::new(HeldBy::default(), RACE_RETRY_INTERVAL))))
}

/// Takes the key if it is still as it was `seen`, together with `queue_ops`.
///
/// `lock` alone would succeed for every claim on the session that has the key. A key that an earlier holder left is
/// deleted first, so that its create index is that of this grant.
async fn take(
    cx: &Context,
    claim: &Claim,
    carrier: &Carrier,
    seen: &Pair,
    queue_ops: Vec<KvOp>,
) -> Result<Outcome<Attempt>> {
    let key = cx.keys.lock_key(claim.name());
    let value = match claim.value() {
        Some(published) => published.to_vec(),
        None => encode_claim(claim, carrier.id()),
    };
    let mut ops = if !seen.exists() {
        vec![KvOp::check_absent(&key)]
    } else if seen.flags == LOCK_FLAGS {
        vec![KvOp::check_index(&key, seen.modify_index), KvOp::delete(&key)]
    } else {
        return Err(not_a_lock(&key));
    };
    ops.push(KvOp::lock(&key, carrier.id(), &value, LOCK_FLAGS));
    ops.extend(queue_ops);
    let neighbour = neighbour_to_check(cx, claim);
    if let Some(neighbour) = &neighbour {
        ops.push(KvOp::get(neighbour));
    }
    let pairs = match take_once(cx, claim, carrier, ops).await? {
        Outcome::Applied(pairs) => pairs,
        Outcome::Refused(refusal) => return Ok(Outcome::Refused(refusal)),
    };
    if let Some(neighbour) = &neighbour {
        warn_if_neighbour_is_held(cx, claim, neighbour, &pairs);
    }
    let pair = created(&pairs, &key)?;
    Ok(Outcome::Applied(granted(cx, claim, carrier, pair)))
}

/// Returns the key that `consul lock` uses for the claim's name, unless this handle has used up its checks.
fn neighbour_to_check(cx: &Context, claim: &Claim) -> Option<String> {
    let may_check = cx.neighbour_checks.try_update(Relaxed, Relaxed, |left| left.checked_sub(1)).is_ok();
    if may_check { Some(cx.keys.semaphore_key(claim.name())) } else { None }
}

/// Warns if `consul lock` holds `key`, and then stops the checks.
fn warn_if_neighbour_is_held(cx: &Context, claim: &Claim, key: &str, pairs: &[Pair]) {
    let Some(pair) = pairs.iter().rfind(|pair| pair.key == key) else { return };
    let is_consul_lock = pair.is_held() && pair.flags == LOCK_FLAGS && pair.value.is_empty();
    if is_consul_lock {
        cx.neighbour_checks.store(0, Relaxed);
        let name = claim.name();
        tracing::warn!(
            target: lock_core::kit::MISTAKE_TARGET,
            may_not_exclude = true,
            "`consul lock` holds {key}, which does not exclude \"{name}\"; lock \"{name}/.lock\" instead"
        );
    }
}

/// Runs a transaction that takes a claim's key. Once it is answered, no copy of it can be applied.
///
/// An agent may delay a copy until after the release. The key is then free again, and a shared session still exists,
/// so the copy would succeed. To prevent that, the transaction requires that the claim's withdrawal key is absent.
async fn take_once(cx: &Context, claim: &Claim, carrier: &Carrier, mut ops: Vec<KvOp>) -> Result<Outcome<Vec<Pair>>> {
    if let Carrier::Shared(shared) = carrier {
        ops.push(KvOp::check_absent(&carrier::withdrawal_key(cx, claim, &shared.id)));
    }
    // Both flags are set before the call, because this future may be dropped during it.
    state(claim).may_be_written = true;
    let was_in_flight = std::mem::replace(&mut state(claim).is_in_flight, true);
    let lost_calls_before = cx.client.lost_calls();
    let result = cx.take(ops).await;
    let is_unknown = result.as_ref().is_err_and(Error::may_have_taken_effect);
    // The client may have lost this call at one agent, and repeated it at another.
    let may_have_copy = was_in_flight || is_unknown || cx.client.lost_calls() != lost_calls_before;
    if !may_have_copy {
        let mut state = state(claim);
        state.is_in_flight = false;
        state.may_be_written = matches!(result, Ok(Outcome::Applied(_)));
        return result;
    }
    // After an error the claim stays in flight, and a later request or its release withdraws the copies.
    let outcome = result?;
    Box::pin(carrier::withdraw(cx, claim, carrier)).await?;
    match outcome {
        // A copy may have been applied before the withdrawal, so the caller must read the key.
        Outcome::Refused(Refusal::Delayed) => Ok(Outcome::Refused(Refusal::Changed)),
        outcome => Ok(outcome),
    }
}
