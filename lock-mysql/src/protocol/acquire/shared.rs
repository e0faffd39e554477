//! Requests for shares, and for locks whose name has shares.
//!
//! One transaction locks the name's row, counts the shares, grants the lease if it can, and returns [`NameRows`]. The
//! client only interprets those rows: it looks for the claim's own lease first, and then for the reason for a refusal.
//! The requests in one message form lists, each of which is one transaction for all its names.

use std::sync::atomic::Ordering;
use std::time::Duration;

use lock_core::{Claim, Contention, Error, Result};
use lock_sql::{Answer, Home, MARK_INTERVAL, Obstacle, Request, Turn, row_name_of, to_micros, unknown_waiter};

use crate::client::batch::Outcome;
use crate::client::reply::Reply;
use crate::layout::record::{Row, grant_values, holder, number, text};
use crate::layout::statement::{Statement, Value};
use crate::layout::statements::Granting;
use crate::protocol::Context;
use crate::protocol::outcome::row_locked;
use crate::protocol::prune::{maybe_prune, prune_shares};

/// The rows of a name after a request.
#[derive(Default)]
pub(crate) struct NameRows {
    name: Option<Row>,
    /// The share of the claim.
    own: Option<Row>,
    /// The share that ends first among the others.
    other: Option<Row>,
    /// The remaining time of another claim's mark.
    marked: Duration,
    /// Only a fenced transaction of the last holder prevented the grant.
    is_fenced: bool,
    /// The name has waiters, which the claim may not pass.
    is_reserved: bool,
    /// The grant was decided on an earlier state than these rows show.
    pub(crate) is_stale: bool,
}

impl NameRows {
    /// Returns the claim's token, if it holds the name exclusively.
    pub(crate) fn whole_token(&self, claim: &Claim) -> Option<u64> {
        self.name.as_ref().filter(|row| row.is_held_by(claim.holder())).map(|row| row.token)
    }

    /// The token of the claim, if it has a share.
    pub(crate) fn share_token(&self) -> Option<u64> {
        self.own.as_ref().map(|row| row.token)
    }

    /// Returns true if another holder's share has expired, and its row must be removed.
    pub(crate) fn has_ended_share(&self) -> bool {
        self.other.as_ref().is_some_and(|row| row.remaining.is_zero())
    }
}

/// Answers a request that timed out on a lock in the server. The name counts as held only if a probe can still commit,
/// because a stalled commit or a locked table says nothing about holders.
pub(crate) async fn blocked(cx: &Context, error: Error) -> Result<Answer> {
    match cx.client.run(cx.statements.commit_probe.with(&[])).await {
        Ok(_) => Ok(row_locked()),
        Err(_) => Err(error),
    }
}

/// Answers a refused request whose rows show no holder. It is repeated, unless this was the last attempt.
fn refused_without_holder(request: Request<'_>) -> Answer {
    if request.is_last { row_locked() } else { Answer::Busy }
}

/// Requests a share, or a lock whose name has or had shares.
///
/// The answer is [`Answer::Busy`] if the name had expired shares, or has a locked fence row. In the last attempt, a
/// locked fence row counts as a holder.
pub(crate) async fn request_share(cx: &Context, request: Request<'_>) -> Result<Answer> {
    let Request { claim, turn, .. } = request;
    let is_whole = Home::of(claim)[0] == Home::Name;
    let leaves_mark = is_whole && request.leaves_mark;
    if leaves_mark {
        request.has_mark.store(true, Ordering::Relaxed);
    }
    let (granting, values) = if is_whole {
        let mark_micros = if leaves_mark { to_micros(2 * MARK_INTERVAL) } else { 0 };
        (&cx.statements.take_over, grant_values(claim, mark_micros.into()))
    } else {
        let limit = u64::from(claim.share().limit());
        (&cx.statements.grant, grant_values(claim, limit.into()))
    };
    let reply = match run_grant(cx, claim, granting.get(turn), &values).await? {
        Outcome::Done(reply) => reply,
        // The row is busy with other grants, which may leave room for this share.
        Outcome::RowLocked(error) if !is_whole && !cx.logs_statements => return Err(error),
        Outcome::RowLocked(error) => return blocked(cx, error).await,
    };
    let rows = read_name_rows(cx, &reply, claim)?;

    if let Some(own) = &rows.own {
        // A lease that others can share must not be granted as an exclusive one.
        let is_too_weak = is_whole || (claim.share().is_exclusive() && !own.share().is_exclusive());
        if is_too_weak {
            return Ok(cx.decoder.held(own));
        }
    }
    if let Some(token) = rows.whole_token(claim).or(rows.share_token()) {
        if rows.has_ended_share() {
            prune_shares(cx, claim);
        }
        if turn == Turn::Admitted && !is_whole {
            // The release that made room for this waiter may have made room for more.
            cx.fitting.check(claim);
        }
        return Ok(Answer::Granted(cx.decoder.lease(claim, token)));
    }

    // The request was refused. The first reason that applies decides the answer.
    let Some(name) = &rows.name else {
        // The new row was pruned at once.
        return Ok(Answer::Busy);
    };
    if name.is_taken() {
        return Ok(cx.decoder.held(name));
    }
    if rows.is_reserved {
        return Ok(Answer::Reserved);
    }
    if rows.is_stale {
        return Ok(Answer::Busy);
    }
    if rows.has_ended_share() {
        // An expired share counts until its row is removed.
        let may_have_room = remove_ended_shares(cx, claim).await?;
        return Ok(if may_have_room { Answer::Busy } else { row_locked() });
    }
    if rows.is_fenced {
        return Ok(refused_without_holder(request));
    }
    let (obstacle, by, remaining) = match &rows.other {
        // Only shares block an exclusive claim, not marks.
        Some(row) if is_whole || rows.marked.is_zero() => (Obstacle::Shares, cx.decoder.held_by(row), row.remaining),
        // The blocking shares were released meanwhile, which does not lock the name's row.
        None if rows.marked.is_zero() => return Ok(refused_without_holder(request)),
        // The mark of another claim, which holds nothing.
        _ => (Obstacle::Unannounced, unknown_waiter(), rows.marked),
    };
    // The next request must extend the claim's mark before it expires.
    let retry_after = if leaves_mark { remaining.min(MARK_INTERVAL) } else { remaining };
    Ok(Answer::Held(obstacle, Contention::new(by, retry_after)))
}

/// Requests a lease. If the name has no row, one more step both inserts it and repeats the request. As separate steps,
/// each would wait behind a whole burst.
async fn run_grant(cx: &Context, claim: &Claim, granting: &Granting, values: &[Value]) -> Result<Outcome> {
    let name = row_name_of(claim);
    let outcome = run_until_decided(cx, &name, &granting.request, values).await?;
    let Outcome::Done(reply) = &outcome else { return Ok(outcome) };
    let has_row = reply.rows_of(&name).any(|row| text(row, "role") == Some(Some("name")));
    if has_row {
        return Ok(outcome);
    }
    // For the same reason, a step of pruning is sent beside it.
    let insert = run_until_decided(cx, &name, &granting.insert_and_request, values);
    let (outcome, ()) = tokio::join!(biased; insert, maybe_prune(cx, 1));
    outcome
}

/// Runs a step for this row name, and repeats it alone if it was in a list that left the name undecided.
async fn run_until_decided(cx: &Context, name: &str, statement: &Statement, values: &[Value]) -> Result<Outcome> {
    match cx.client.try_run(statement.with(values)).await? {
        Outcome::Done(reply) if reply.rows_of(name).any(|row| number(row, "undecided") == Some(1_u8)) => {
            cx.client.try_run(statement.with(values).alone()).await
        }
        outcome => Ok(outcome),
    }
}

/// Decodes the reply to a statement that changes a name's holders.
pub(crate) fn read_name_rows(cx: &Context, reply: &Reply, claim: &Claim) -> Result<NameRows> {
    let mut rows = NameRows::default();
    for found in reply.rows_of(&row_name_of(claim)) {
        let role = text(found, "role").flatten();
        // A list also returns the shares that it granted to other claims.
        if role == Some("own") && holder(found) != Some(claim.holder()) {
            continue;
        }
        let row = cx.decoder.read(found).flatten().ok_or_else(|| reply.unexpected())?;
        match role {
            Some("name") => {
                rows.marked = Duration::from_micros(number(found, "marked").unwrap_or(0));
                rows.is_fenced = number(found, "fenced") == Some(1_u8);
                rows.is_reserved = number(found, "reserved") == Some(1_u8);
                rows.is_stale = number(found, "stale") == Some(1_u8);
                rows.name = Some(row);
            }
            Some("own") => rows.own = Some(row),
            _ => rows.other = Some(row),
        }
    }
    Ok(rows)
}

/// Removes a name's expired shares. Returns false if fenced transactions keep all of them.
pub(crate) async fn remove_ended_shares(cx: &Context, claim: &Claim) -> Result<bool> {
    let name = row_name_of(claim);
    match run_until_decided(cx, &name, &cx.statements.remove_ended, &[name.clone().into()]).await? {
        Outcome::Done(reply) => {
            let has_removed = reply.results.first().is_some_and(|deleted| deleted.affected > 0);
            let is_none_left = reply.rows_of(&name).next().is_none();
            Ok(has_removed || is_none_left)
        }
        Outcome::RowLocked(error) => {
            blocked(cx, error).await?;
            Ok(false)
        }
    }
}
