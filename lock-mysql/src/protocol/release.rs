//! Releasing shares.

use std::time::Duration;

use lock_core::{Claim, Holder, Result};
use lock_sql::to_micros;

use crate::client::batch::Outcome;
use crate::layout::record::lease_values;
use crate::protocol::Context;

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
