//! Requests for locks.
//!
//! A claim first requests the existing row, and inserts it if it is missing. A statement cannot write a row twice, so
//! a batch sends only the first request for each name. The row that it saw also answers the others.

use lock_core::runtime::background;
use lock_core::{Claim, Result};
use lock_sql::{Answer, Dialect as _, Turn, spawn_on};

use crate::layout::record::claim_values;
use crate::protocol::Context;
use crate::protocol::prune::maybe_prune;

/// Requests a lock, for a claim that is not in the queue.
pub(super) async fn request_lock(cx: &Context, claim: &Claim, turn: Turn) -> Result<Answer> {
    let values = claim_values(claim);
    let reply = cx.run(cx.statements.request.get(turn), &values).await?;
    if let Some(row) = reply.rows.first() {
        return Ok(cx.decoder.answer(claim, &cx.decoder.decode(&reply, row)?));
    }
    let reply = cx.run(&cx.statements.insert, &values).await?;
    // Without a row, another transaction has inserted it first.
    let Some(row) = reply.rows.first() else { return Ok(Answer::Busy) };
    let answer = cx.decoder.answer(claim, &cx.decoder.decode(&reply, row)?);
    if matches!(answer, Answer::Granted(_)) {
        let added: i64 = reply.get(row, "added")?;
        start_pruning(cx, usize::try_from(added).unwrap_or_default());
    }
    Ok(answer)
}

/// Pruning runs in a task, so that it does not delay the grant.
fn start_pruning(cx: &Context, added: usize) {
    if added > 0
        && let Some(cx) = cx.this.upgrade()
        && let Ok(runtime) = background()
    {
        spawn_on(&runtime, Box::pin(async move { maybe_prune(&cx, added).await }));
    }
}
