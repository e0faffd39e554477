//! Requesting a lease.

pub(crate) mod batch;
pub(crate) mod shared;

use std::sync::atomic::Ordering;

use lock_core::kit::sql::{Home, row_name_of};
use lock_core::kit::{Batcher, Submission, locked};
use lock_core::{Claim, Effect, Error, Result, Share};
use lock_sql::{Answer, Request, Turn};

use crate::client::batch::Outcome;
use crate::layout::record::{Row, State, grant_values, number};
use crate::layout::statement::Statement;
use crate::protocol::Context;
use crate::protocol::acquire::shared::{blocked, request_share};
use crate::protocol::prune::maybe_prune;

/// Requests a lease once.
pub(super) async fn request(cx: &Context, request: Request<'_>) -> Result<Answer> {
    let Request { claim, turn, is_last, .. } = request;
    // A plain lock rarely meets shares, but a writer usually does.
    let expects_shares =
        claim.share() == Share::Write || Home::of(claim)[0] == Home::Share || request.has_mark.load(Ordering::Relaxed);
    // Only the request for a share tells a fenced transaction from a lost race.
    if expects_shares || is_last {
        return request_share(cx, request).await;
    }
    if turn != Turn::Admitted {
        return request_lock(cx, request).await;
    }
    *locked(&cx.last_awaited) = Some(claim.name().clone());
    // A logged statement would lock the entries that it reads.
    if !cx.logs_statements
        && let Some(answer) = grant_lock(cx, &cx.statements.admit, claim, 1).await?
    {
        return Ok(answer);
    }
    request_share(cx, request).await
}

async fn request_lock(cx: &Context, request: Request<'_>) -> Result<Answer> {
    let Request { claim, turn, .. } = request;
    let permit = match Batcher::submit(&cx.requests, || (claim.clone(), turn)).await? {
        Submission::Alone(permit) => Some(permit),
        Submission::Batched(Some(answer)) => return Ok(answer),
        Submission::Batched(None) => None,
    };
    let statement = cx.statements.request.get(turn);
    if let Some(answer) = grant_lock(cx, statement, claim, statement.statements - 1).await? {
        return Ok(answer);
    }
    drop(permit);
    // The claim enters the queue next, which also reads the blocking holder.
    if turn == Turn::Newcomer
        && claim.queues()
        && locked(&cx.last_awaited).take_if(|name| name == claim.name()).is_some()
    {
        return Ok(Answer::Reserved);
    }
    let Some((row, is_reserved)) = look(cx, claim, turn).await? else {
        let statement = &cx.statements.insert_and_request;
        let answer = grant_lock(cx, statement, claim, statement.statements - 1).await;
        maybe_prune(cx, 1).await;
        return Ok(answer?.unwrap_or(Answer::Busy));
    };
    Ok(match () {
        () if row.state == State::Shared => request_share(cx, request).await?,
        () if is_reserved && !row.is_taken() => Answer::Reserved,
        () if row.is_taken() && !row.is_held_by(claim.holder()) => cx.decoder.held(&row),
        // It was released since, its fence row is locked, or the realm has changed.
        () => Answer::Busy,
    })
}

/// Reads the row of the claim's name, and whether it is reserved for waiters.
async fn look(cx: &Context, claim: &Claim, turn: Turn) -> Result<Option<(Row, bool)>> {
    let reply = cx.client.run(cx.statements.look.get(turn).with(&[row_name_of(claim).into()])).await?;
    let is_reserved = reply.rows().any(|row| number(row, "reserved") == Some(1_u8));
    Ok(cx.decoder.rows(&reply)?.pop().map(|row| (row, is_reserved)))
}

/// Runs a step whose statement at `position` grants a lock, if it can. `None` means that it did not.
async fn grant_lock(cx: &Context, step: &Statement, claim: &Claim, position: usize) -> Result<Option<Answer>> {
    let values = grant_values(claim, cx.decoder.realm.current().to_string().into());
    let reply = match cx.client.try_run(step.with(&values)).await? {
        Outcome::Done(reply) => reply,
        Outcome::RowLocked(error) => return blocked(cx, error).await.map(Some),
    };
    let Some(result) = reply.results.get(position).filter(|result| result.affected == 1) else { return Ok(None) };
    if result.last_insert_id != 0 {
        return Ok(Some(Answer::Granted(cx.decoder.lease(claim, result.last_insert_id))));
    }
    // Tokens start at 1. The server resets the reported value after each statement of a trigger.
    let row = look(cx, claim, Turn::Unqueued).await.map_err(|error| {
        let text = format!("{}: the token of \"{}\" could not be read after its grant", reply.server, claim.name());
        Error::new(error.kind(), Effect::Unknown, text).with_source(error)
    })?;
    let own = row.filter(|(row, _)| row.is_held_by(claim.holder()));
    Ok(own.map(|(row, _)| Answer::Granted(cx.decoder.lease(claim, row.token))))
}
