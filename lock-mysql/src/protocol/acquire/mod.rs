//! Requesting a lease.

pub(crate) mod batch;
pub(crate) mod shared;

use lock_core::kit::Submission;
use lock_core::kit::sql::{Home, row_name_of};
use lock_core::{Attempt, Claim, Effect, Error, Lease, Result, Share};
use lock_sql::{Turn, may_have_mark, reserved, turn};

use crate::client::batch::Outcome;
use crate::client::reply::Reply;
use crate::layout::record::{Row, State, grant_values, number};
use crate::layout::statement::Statement;
use crate::protocol::Context;
use crate::protocol::acquire::shared::{blocked, request_share};
use crate::protocol::prune::maybe_prune;

/// Requests a lease once. `None` means that others have just changed the name.
pub(super) async fn request(cx: &Context, claim: &Claim, is_last: bool) -> Result<Option<Attempt>> {
    // Nearly all that ask for a lock find it without shares, but a writer comes among readers.
    let expects_shares = claim.share() == Share::Write || Home::of(claim)[0] == Home::Share || may_have_mark(claim);
    // Only the request for a share tells a fenced transaction from a lost race, or deletes a queue entry.
    match expects_shares || is_last || turn(claim) == Turn::Admitted {
        true => request_share(cx, claim, is_last).await,
        false => request_lock(cx, claim).await,
    }
}

/// Requests a lock once. `None`: others have just changed the name.
async fn request_lock(cx: &Context, claim: &Claim) -> Result<Option<Attempt>> {
    let permit = match cx.requests.submit(|| claim.clone()).await? {
        Submission::Alone(permit) => Some(permit),
        Submission::Batched(Some(attempt)) => return Ok(Some(attempt)),
        Submission::Batched(None) => None,
    };
    if let Some(attempt) = grant_lock(cx, cx.statements.request.get(turn(claim)), claim).await? {
        return Ok(Some(attempt));
    }
    drop(permit);
    let Some((row, is_reserved)) = look(cx, claim).await? else {
        let attempt = grant_lock(cx, &cx.statements.insert_and_request, claim).await;
        maybe_prune(cx, 1).await;
        return attempt;
    };
    if row.state == State::Shared {
        return request_share(cx, claim, false).await;
    }
    if is_reserved && !row.is_taken() {
        return Ok(Some(reserved()));
    }
    // Otherwise it was released since, its fence row is locked, or the realm has changed.
    let is_in_the_way = row.is_taken() && !row.is_held_by(claim.holder());
    Ok(is_in_the_way.then(|| cx.decoder.held(&row)))
}

/// Reads the row of the claim's name, and whether it is reserved for waiters.
async fn look(cx: &Context, claim: &Claim) -> Result<Option<(Row, bool)>> {
    let reply = cx.client.run(cx.statements.look.get(turn(claim)).with(&[row_name_of(claim).into()])).await?;
    let is_reserved = reply.rows().any(|row| number(row, "reserved") == Some(1_u8));
    Ok(cx.decoder.rows(&reply)?.pop().map(|row| (row, is_reserved)))
}

/// Runs a statement that grants a lock, if it can. The last of its results says whether it did.
async fn grant_lock(cx: &Context, statement: &Statement, claim: &Claim) -> Result<Option<Attempt>> {
    let values = grant_values(claim, cx.decoder.realm.current().to_string().into());
    let reply = match cx.client.try_run(statement.with(&values)).await? {
        Outcome::Done(reply) => reply,
        Outcome::RowLocked(error) => return blocked(cx, error).await.map(Some),
    };
    Ok(granted(cx, &reply, claim).await?.map(Attempt::Granted))
}

/// The lease that a statement granted, if it did.
pub(super) async fn granted(cx: &Context, reply: &Reply, claim: &Claim) -> Result<Option<Lease>> {
    let Some(result) = reply.results.last().filter(|result| result.affected == 1) else { return Ok(None) };
    if result.last_insert_id != 0 {
        return Ok(Some(cx.decoder.lease(claim, result.last_insert_id)));
    }
    // Tokens start at 1. The server resets the reported value after each statement of a trigger.
    let row = look(cx, claim).await.map_err(|error| {
        let text = format!("{}: the token of \"{}\" could not be read after its grant", reply.server, claim.name());
        Error::new(error.kind(), Effect::Unknown, text).with_source(error)
    })?;
    Ok(row.filter(|(row, _)| row.is_held_by(claim.holder())).map(|(row, _)| cx.decoder.lease(claim, row.token)))
}
