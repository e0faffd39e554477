//! Releasing leases.

use std::sync::Arc;
use std::time::Duration;

use lock_core::kit::{Batcher, PendingOp, Submission};
use lock_core::{Claim, Holder, Result};
use lock_sql::to_micros;

use crate::client::batch::Outcome;
use crate::layout::record::{lease_of, lease_values};
use crate::layout::statements::batches::release_batch;
use crate::protocol::Context;
use crate::protocol::batch::{run_batch, send_alone};

/// Releases a lease in the name's row, in a batch if others do so concurrently. Returns whether it was held.
pub(super) async fn release_name(cx: &Context, claim: &Claim) -> Result<bool> {
    let _permit = match Batcher::submit(&cx.releases, || claim.clone()).await? {
        Submission::Alone(permit) => Some(permit),
        Submission::Batched(Some(was_held)) => return Ok(was_held),
        Submission::Batched(None) => None,
    };
    Ok(cx.client.run(cx.statements.release.with(&lease_values(claim))).await?.changed())
}

/// Sends a batch of releases.
pub(super) async fn execute(cx: Arc<Context>, batch: Vec<PendingOp<Claim, Option<bool>>>) {
    let Some((mut connection, batch)) = crate::protocol::batch::connect(&cx.client, batch).await else { return };
    let step = release_batch(batch.iter().map(|pending| &pending.op));
    match run_batch(&cx.client, &mut connection, &step).await {
        Ok(Some(reply)) => {
            let held = reply.leases();
            for PendingOp { op, reply, .. } in batch {
                reply.send(Ok(Some(held.contains(&lease_of(&op)))));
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
        return Ok(cx.client.run(cx.statements.release_lingering_share.with(&values)).await?.changed());
    }
    match cx.client.try_run(cx.statements.release_share.with(&values)).await? {
        Outcome::Done(reply) if reply.changed() => Ok(true),
        // It may fence a transaction, which keeps its row.
        _ => Ok(cx.client.run(cx.statements.release_fenced_share.with(&values)).await?.changed()),
    }
}
