//! [`acquire`]: the first request of an acquisition, which is all that a free lock needs.

use std::sync::Arc;
use std::time::Duration;

use super::pending::{Answer, Grant, Pending};
use super::queue::Place;
use super::request::{AcquireRequest, Releases, WaitLimit};
use super::shared::Engine;
use super::waiting::WaitingAcquire;
use crate::support::observe;
use crate::types::{Moment, Result};

/// Acquires; `None` if the lock is held and the caller does not wait.
pub(crate) async fn acquire(engine: &Arc<Engine>, wanted: &AcquireRequest) -> Result<Option<Grant>> {
    // Closing waits until this is dropped. It is declared first, so that a withdrawal has started by then.
    let _admitted = engine.admit()?;
    engine.check_open_for(wanted)?;
    let is_single_attempt = matches!(wanted.wait_limit, WaitLimit::None | WaitLimit::For(Duration::ZERO));
    if is_single_attempt
        && let Some(releases) = wanted.awaits
        && engine.withdrawals.has_unsettled(Releases::All)
    {
        // A guard that this process has dropped must not cause a refusal. If its release hangs, the request reports
        // what the store says.
        Box::pin(engine.finish_dropped(&wanted.name, releases)).await;
    }

    let started = engine.clock.now();
    let grant = match wanted.wait_limit {
        WaitLimit::None => try_once(engine, wanted, started).await?,
        WaitLimit::For(_) | WaitLimit::Unlimited => Some(wait(engine, wanted, started).await?),
    };
    if let Some(grant) = &grant {
        observe::acquired(grant.claim.observed(), grant.accepted, grant.accepted.since(started));
    }
    Ok(grant)
}

async fn try_once(engine: &Arc<Engine>, wanted: &AcquireRequest, started: Moment) -> Result<Option<Grant>> {
    let mut pending = Pending::new(engine, wanted);
    let mut sent = started;
    if !pending.is_ready() {
        Box::pin(pending.get_ready(Some(started))).await?;
        sent = engine.clock.now();
    }
    pending.send(sent);
    match pending.answer(engine.call_timeout, None).await? {
        Answer::Granted => pending.accept().await.map(Some),
        Answer::Held(_) => {
            observe::contended(pending.claim.observed());
            Ok(None)
        }
    }
}

async fn wait(engine: &Arc<Engine>, wanted: &AcquireRequest, started: Moment) -> Result<Grant> {
    let mut place = Place::join(engine, wanted);
    let mut first = None;
    if place.ticket.arrived_alone() && place.pending.is_ready() {
        place.pending.send(started);
        tokio::select! {
            biased;
            answer = place.pending.answer(engine.call_timeout, wanted.wait_ends(started)) => first = Some(answer),
            // A later caller may be granted first, and only the loop can take over that grant.
            () = place.ticket.joined() => {}
        }
    }
    if let Some(Ok(Answer::Granted)) = first {
        match place.pending.accept().await {
            Ok(grant) => {
                place.leave_served(&grant);
                return Ok(grant);
            }
            Err(error) => first = Some(Err(error)),
        }
    }
    // Boxed, so that the future of a lock that is free stays small.
    Box::pin(WaitingAcquire::new(engine, wanted, started, &place.ticket).acquire(place, first)).await
}
