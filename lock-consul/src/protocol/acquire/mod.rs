//! Requests for locks and permits.

pub(super) mod carrier;
mod lock;
pub(super) mod permit;

use std::sync::Arc;

use lock_core::{Attempt, Claim, Error, ErrorKind, LossReason, Result, Share};

use crate::error::with_effect;
use crate::protocol::Context;
use crate::protocol::claim::{Carrier, begin_request, state};

pub(crate) async fn request(cx: &Arc<Context>, claim: &Claim) -> Result<Attempt> {
    let _only_request = begin_request(claim).await;
    state(claim).is_released = false;
    let attempt = cx.sessions.request(&cx.clock, || request_once(cx, claim)).await?;
    if matches!(attempt, Attempt::Held(_)) {
        // An earlier grant was broken. A renewal must not report that as the loss of a later one.
        state(claim).forget_key();
    }
    Ok(attempt)
}

async fn request_once(cx: &Arc<Context>, claim: &Claim) -> Result<Attempt> {
    let is_denied = |attempt: &Result<Attempt>| attempt.as_ref().is_err_and(|error| error.kind() == ErrorKind::Denied);
    let attempt = try_sessions(cx, claim).await;
    if !is_denied(&attempt) || std::mem::replace(&mut state(claim).ignores_queue, true) {
        return attempt;
    }
    // A token for single keys may lock them, but not write their queues.
    let attempt = Box::pin(try_sessions(cx, claim)).await;
    state(claim).ignores_queue = !is_denied(&attempt);
    attempt
}

async fn try_sessions(cx: &Arc<Context>, claim: &Claim) -> Result<Attempt> {
    for _ in 0..2 {
        let attempt = match claim.share() {
            Share::Permit(permits) => Box::pin(permit::request(cx, claim, permits.get())).await,
            _ => lock::request(cx, claim).await,
        };
        // An earlier step may have taken the key.
        if let Some(attempt) = attempt.map_err(|error| with_effect(error, state(claim).may_be_written))? {
            return Ok(attempt);
        }
        // Consul has ended the claim's session with all its keys.
        let carrier = state(claim).carrier.take();
        if let Some(Carrier::Shared(shared)) = carrier {
            shared.session.end(LossReason::SessionEnded);
        }
        state(claim).forget_key();
    }
    Err(Error::refused(ErrorKind::Unavailable, "Consul ended two consecutive sessions immediately"))
}
