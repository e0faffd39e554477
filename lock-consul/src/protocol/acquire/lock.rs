//! Requests for locks.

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
use crate::protocol::{Context, Refusal, queue};

/// The most reads of one request. Each follows a lost race or a sweep.
const MAX_READS: usize = 4;
/// The retry interval after that.
const RACE_RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Returns `None` if the claim's session has ended.
pub(super) async fn request(cx: &Arc<Context>, claim: &Claim) -> Result<Option<Attempt>> {
    if let Some((carrier, index)) = holding(claim)
        && let Some(attempt) = Box::pin(confirm(cx, claim, &carrier, index)).await?
    {
        return Ok(Some(attempt));
    }
    // A waiter's polls only read, and so does a request that would have to open a session for a held lock.
    let is_waiting = state(claim).may_have_ticket;
    let reads_first = is_waiting || (carrier::needs_dedicated(cx, claim) && carrier_of(claim).is_none());
    let (mut opened, mut refusal) = (None, Refusal::Changed);
    if !reads_first {
        let Some(carrier) = carrier::open(cx, claim).await? else { return Ok(None) };
        let no_waiters = queue::flag(cx, claim).map(|flag| KvOp::check_absent(&flag));
        match take(cx, claim, &carrier, &Pair::default(), Vec::from_iter(no_waiters)).await? {
            Ok(attempt) => return Ok(Some(attempt)),
            Err(refused) => (opened, refusal) = (Some(carrier), refused),
        }
    }
    Box::pin(read_and_take(cx, claim, opened, refusal)).await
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

/// Continues after a `refusal`. `opened` is the session, if this request has opened or renewed it.
async fn read_and_take(
    cx: &Arc<Context>,
    claim: &Claim,
    mut opened: Option<Carrier>,
    mut refusal: Refusal,
) -> Result<Option<Attempt>> {
    for _ in 0..MAX_READS {
        if refusal == Refusal::SessionGone {
            return Ok(None);
        }
        let (holders, waiters) = queue::read(cx, CallKind::Request, claim).await?;
        let holders = holders.without_ended_holds().await?;
        let main = &holders.main;
        let is_own =
            holder_in(main) == Some(claim.holder()) || carrier_of(claim).is_some_and(|it| it.holds(claim, main));
        if !is_own && (!queue::admits(claim, &holders, &waiters)? || refusal == Refusal::Delayed) {
            carrier::discard(cx, claim).await;
            opened = None;
            // A hold that outlived its agent lasts longer than the delay.
            let held = if refusal == Refusal::Delayed && !main.is_held() { delayed() } else { held(&holders).await? };
            match queue::refuse(cx, claim, &holders, &waiters, held).await? {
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
            Ok(attempt) => return Ok(Some(attempt)),
            Err(refused) => refusal = refused,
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
) -> Result<Result<Attempt, Refusal>> {
    let key = cx.keys.lock_key(claim.name());
    let value = claim.value().map_or_else(|| encode_claim(claim, carrier.id()), |value| value.to_vec());
    let mut ops = match seen.exists() {
        false => vec![KvOp::check_absent(&key)],
        true if seen.flags == LOCK_FLAGS => vec![KvOp::check_index(&key, seen.modify_index), KvOp::delete(&key)],
        true => return Err(not_a_lock(&key)),
    };
    ops.push(KvOp::lock(&key, carrier.id(), &value, LOCK_FLAGS));
    ops.extend(queue_ops);
    let checks = cx.neighbour_checks.fetch_update(Relaxed, Relaxed, |left| left.checked_sub(1));
    let neighbour = checks.is_ok().then(|| cx.keys.semaphore_key(claim.name()));
    ops.extend(neighbour.as_deref().map(KvOp::get));
    let pairs = match take_once(cx, claim, carrier, ops).await? {
        Ok(pairs) => pairs,
        Err(refusal) => return Ok(Err(refusal)),
    };
    let neighbour = pairs.iter().rfind(|pair| Some(&pair.key) == neighbour.as_ref());
    if let Some(pair) = neighbour.filter(|pair| pair.is_held() && pair.flags == LOCK_FLAGS && pair.value.is_empty()) {
        cx.neighbour_checks.store(0, Relaxed);
        let (name, key) = (claim.name(), &pair.key);
        tracing::warn!(
            target: lock_core::kit::MISTAKE_TARGET,
            may_not_exclude = true,
            "`consul lock` holds {key}, which does not exclude \"{name}\"; lock \"{name}/.lock\" instead"
        );
    }
    Ok(Ok(granted(cx, claim, carrier, created(&pairs, &key)?)))
}

/// Runs a transaction that takes a claim's key. Once it is answered, no copy of it can be applied.
///
/// The conditions of a copy that an agent delayed hold again after the release, and a shared session
/// outlives the claim. So the transaction also requires that the claim's withdrawal key is absent.
async fn take_once(
    cx: &Context,
    claim: &Claim,
    carrier: &Carrier,
    mut ops: Vec<KvOp>,
) -> Result<Result<Vec<Pair>, Refusal>> {
    if let Carrier::Shared(shared) = carrier {
        ops.push(KvOp::check_absent(&carrier::withdrawal_key(cx, claim, &shared.id)));
    }
    state(claim).may_be_written = true;
    let was_in_flight = std::mem::replace(&mut state(claim).is_in_flight, true);
    let lost_calls = cx.client.lost_calls();
    let taken = cx.take(ops).await;
    let is_unknown = taken.as_ref().is_err_and(Error::may_have_taken_effect);
    if !was_in_flight && !is_unknown && lost_calls == cx.client.lost_calls() {
        let mut state = state(claim);
        (state.is_in_flight, state.may_be_written) = (false, matches!(taken, Ok(Ok(_))));
        return taken;
    }
    let taken = taken?;
    Box::pin(carrier::withdraw(cx, claim, carrier)).await?;
    // A copy may have been applied before the withdrawal, so the caller must read the key.
    Ok(taken.map_err(|refusal| if refusal == Refusal::Delayed { Refusal::Changed } else { refusal }))
}
