//! Requests for locks.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use lock_core::{Attempt, Claim, Contention, Error, HeldBy, Result, Space};

use super::carrier::{self, created, granted};
use crate::error::not_a_lock;
use crate::layout::kv::{KvOp, LOCK_FLAGS, Pair};
use crate::layout::record::{encode_claim, holder_in};
use crate::protocol::claim::{Carrier, carrier_of, state};
use crate::protocol::holders::Holders;
use crate::protocol::wait::{delayed, held};
use crate::protocol::{Context, Refusal};

/// The retry interval after two lost races.
const RACE_RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Returns `None` if the claim's session has ended.
pub(super) async fn request(cx: &Arc<Context>, claim: &Claim) -> Result<Option<Attempt>> {
    let read = || Box::pin(Holders::current(cx, claim.name(), Space::Locks));
    let mut seen = Pair::default();
    if carrier::needs_dedicated(cx, claim) && carrier_of(claim).is_none() {
        // Reads before opening a session, so that a request for a held lock writes nothing.
        let holders = read().await?;
        if holders.main.is_held() {
            return Ok(Some(Attempt::Held(held(&holders).await?)));
        }
        seen = holders.main;
    }
    let Some(carrier) = carrier::open(cx, claim).await? else { return Ok(None) };
    for _ in 0..2 {
        match take(cx, claim, &carrier, &seen).await? {
            Ok(attempt) => return Ok(Some(attempt)),
            Err(Refusal::SessionGone) => return Ok(None),
            Err(Refusal::Delayed) => {
                carrier::discard(cx, claim).await;
                // A hold that outlived its agent lasts longer than the delay.
                let holders = read().await?;
                return Ok(Some(Attempt::Held(if holders.main.is_held() { held(&holders).await? } else { delayed() })));
            }
            Err(Refusal::Changed) => {}
        }
        let holders = read().await?;
        if carrier.holds(claim, &holders.main) {
            return Ok(Some(granted(cx, claim, &carrier, &holders.main)));
        }
        // An earlier session of this claim does not count: its lease is over, although Consul still has it.
        if holders.main.is_held() && holder_in(&holders.main) != Some(claim.holder()) {
            carrier::discard(cx, claim).await;
            return Ok(Some(Attempt::Held(held(&holders).await?)));
        }
        seen = holders.main;
    }
    carrier::discard(cx, claim).await;
    Ok(Some(Attempt::Held(Contention::new(HeldBy::default(), RACE_RETRY_INTERVAL))))
}

/// Takes the key if it is still as it was `seen`.
///
/// `lock` alone would succeed for every claim on the session that has the key. A key that an earlier holder left is
/// deleted first, so that its create index is that of this grant.
async fn take(cx: &Context, claim: &Claim, carrier: &Carrier, seen: &Pair) -> Result<Result<Attempt, Refusal>> {
    let key = cx.keys.lock_key(claim.name());
    let value = claim.value().map_or_else(|| encode_claim(claim, carrier.id()), |value| value.to_vec());
    let mut ops = match seen.exists() {
        false => vec![KvOp::check_absent(&key)],
        true if seen.flags == LOCK_FLAGS => vec![KvOp::check_index(&key, seen.modify_index), KvOp::delete(&key)],
        true => return Err(not_a_lock(&key)),
    };
    ops.push(KvOp::lock(&key, carrier.id(), &value, LOCK_FLAGS));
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
