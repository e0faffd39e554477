//! Releasing leases.
//!
//! | state of the lease | effect of its release |
//! |---|---|
//! | Held in the name's row | The row is freed, and keeps its token. |
//! | A share | Its row is deleted. |
//! | A share with a minimum hold | Its row becomes vacant, and counts until the hold ends. |
//! | A share that fences an open transaction | Its row becomes vacant, and counts until the transaction ends. |
//! | Not held | The caller gets `false`. |
//!
//! Invariants:
//!
//! 1. A release names its holder and highest token, so a late copy cannot end a newer lease.
//! 2. A batched release is sent again alone only if the batch changed nothing. Otherwise the second statement would
//!    report a released lease as lost.

use std::sync::Arc;
use std::time::Duration;

use lock_core::kit::{Batcher, PendingOp, Submission};
use lock_core::{Claim, Holder, Result};
use lock_sql::{row_name_of, to_micros};

use crate::client::batch::Outcome;
use crate::client::reply::{Reply, StatementResult};
use crate::layout::record::{has_name, holder, lease_of, lease_values};
use crate::layout::statements::batches::release_batch;
use crate::protocol::Context;
use crate::protocol::batch::{run_batch, send_alone};

/// Releases a lease in the name's row, in a batch if others do so concurrently. Returns whether it was held.
pub(super) async fn release_name(cx: &Context, claim: &Claim) -> Result<bool> {
    let _permit = match Batcher::submit(&cx.releases, || claim.clone()).await? {
        Submission::Alone(permit) => Some(permit),
        Submission::Batched(Some(was_held)) => return Ok(was_held),
        // The batch changed nothing, so this release is sent alone.
        Submission::Batched(None) => None,
    };
    let reply = cx.client.run(cx.statements.release.with(&lease_values(claim))).await?;
    Ok(reply.changed())
}

/// Sends a batch of releases.
pub(super) async fn execute(cx: Arc<Context>, batch: Vec<PendingOp<Claim, Option<bool>>>) {
    let Some((mut connection, batch)) = crate::protocol::batch::connect(&cx.client, batch).await else { return };
    let step = release_batch(batch.iter().map(|pending| &pending.op));
    match run_batch(&cx.client, &mut connection, &step).await {
        Ok(Some(reply)) => {
            let held = reply.leases();
            for PendingOp { op: claim, reply: caller, .. } in batch {
                let was_held = held.contains(&lease_of(&claim));
                caller.send(Ok(Some(was_held)));
            }
        }
        Ok(None) => send_alone(batch),
        Err(error) => PendingOp::reject_all(batch, &error),
    }
}

/// Releases a share, and returns whether it was held.
pub(super) async fn release_share(cx: &Context, claim: &Claim, linger: Duration) -> Result<bool> {
    let mut values = lease_values(claim).to_vec();
    if !linger.is_zero() {
        values.extend([to_micros(linger).into(), Holder::fresh().into()]);
        let reply = cx.client.run(cx.statements.release_lingering_share.with(&values)).await?;
        return Ok(reply.changed());
    }
    match cx.client.try_run(cx.statements.release_share.with(&values)).await? {
        Outcome::Done(reply) if has_deleted(&reply, claim) => {
            cx.fitting.check(claim);
            Ok(true)
        }
        // The share may fence a transaction, in which case its row cannot be deleted.
        Outcome::Done(_) | Outcome::RowLocked(_) => {
            let reply = cx.client.run(cx.statements.release_fenced_share.with(&values)).await?;
            Ok(reply.changed())
        }
    }
}

/// Returns true if the release of a share, which may have been one of a list, deleted the claim's row.
fn has_deleted(reply: &Reply, claim: &Claim) -> bool {
    let [_start, held, _delete, kept, _commit] = &reply.results[..] else { return reply.changed() };
    let name = row_name_of(claim);
    let has_claim = |result: &StatementResult| {
        result.rows.iter().any(|row| has_name(row, &name) && holder(row) == Some(claim.holder()))
    };
    has_claim(held) && !has_claim(kept)
}
