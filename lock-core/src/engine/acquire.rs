//! [`acquire`]: the first request of an acquisition, which is all that a free lock needs.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::pending::{Grant, Pending, RequestOutcome, too_late};
use super::place::Place;
use super::request::{AcquireRequest, WaitLimit};
use super::shared::{Engine, closed};
use super::waiting::WaitingAcquire;
use crate::observe;
use crate::types::Result;

/// Acquires; `None` if the lock is held and the caller does not wait.
pub(crate) async fn acquire(engine: &Arc<Engine>, wanted: AcquireRequest) -> Result<Option<Grant>> {
    // Without this, a caller's loop over a store that answers at once would starve other tasks.
    tokio::task::coop::consume_budget().await;
    // Closing waits until this is dropped. It is declared first, so that a withdrawal has started by then.
    let _admitted = engine.admit()?;
    let is_single_attempt = matches!(wanted.wait_limit, WaitLimit::None | WaitLimit::For(Duration::ZERO));
    if is_single_attempt && engine.withdrawing.load(Ordering::Acquire) > 0 {
        // A guard that this process has dropped must not cause a refusal. If its release hangs, the request reports
        // what the store says.
        Box::pin(engine.finish_dropped(&wanted.name)).await;
    }

    let started = engine.clock.now();
    let waits = wanted.wait_limit != WaitLimit::None;
    // A caller that waits joins the waiters of this process, if there are any, instead of sending a request.
    let ticket = if waits { engine.queues.join_existing(&wanted, started) } else { None };
    let until = match wanted.wait_limit {
        WaitLimit::None => Some(started),
        WaitLimit::For(limit) => Some(started.after(limit)),
        WaitLimit::Unlimited => None,
    };
    let mut pending = Pending::new(engine, wanted.claim(&engine.info));
    let mut first = None;
    if ticket.is_none() {
        // Validity counts from before the request is sent.
        let mut sent = started;
        if !pending.is_ready() {
            Box::pin(pending.get_ready(until)).await?;
            sent = engine.clock.now();
        }
        pending.send(sent);
        match pending.answer(engine.call_timeout).await {
            Ok(RequestOutcome::Granted { grant, answered }) => {
                observe::acquired(grant.claim.observed(), answered, answered.since(started));
                return Ok(Some(grant));
            }
            // For a caller that waits, the loop handles every other answer, including errors.
            answer if waits => first = Some(answer),
            Ok(RequestOutcome::Held(_)) => {
                observe::contended(pending.claim.observed());
                return Ok(None);
            }
            Ok(RequestOutcome::TooLate) => return Err(too_late(&pending.claim)),
            Ok(RequestOutcome::Closed) => return Err(closed()),
            Err(error) => return Err(error),
        }
    }

    let waiter = WaitingAcquire::new(engine, wanted, started, until);
    // Boxed, so that the future of a lock that is free stays small.
    let grant = Box::pin(waiter.acquire(Place::new(engine, pending, ticket), first)).await?;
    Ok(Some(grant))
}
