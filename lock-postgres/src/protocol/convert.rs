//! Converting a lease between reading and writing.

use std::time::Duration;

use lock_core::{Claim, Lease, Result, Share};
use lock_sql::Description;
use tokio::time::sleep;

use crate::error;
use crate::layout::record::READERS;
use crate::layout::statement::Value;
use crate::protocol::Context;

/// The maximum number of attempts while other transactions change the name.
const MAX_ATTEMPTS: u64 = 8;

pub(super) async fn convert(cx: &Context, claim: &Claim, token: u64, to: Share) -> Result<Option<Lease>> {
    let description = Description::with(claim, to, claim.value().as_deref());
    let mut values = vec![Value::text(claim.name()), claim.holder().into(), description.into(), token.into()];
    let statement = if to.is_exclusive() {
        &cx.statements.upgrade
    } else {
        values.extend([Value::Number(to.limit().into()), Value::text(READERS)]);
        &cx.statements.downgrade
    };
    for tried in 0..MAX_ATTEMPTS {
        sleep(Duration::from_millis(tried.saturating_sub(1))).await;
        let reply = cx.client.run(statement, &values).await?;
        let Some(row) = reply.rows.first() else { return Ok(None) };
        let observed = cx.decoder.decode(&reply, row)?;
        if observed.granted {
            return Ok(Some(cx.decoder.lease(claim, &observed)));
        }
    }
    // The lease still fences a transaction, or the name keeps changing.
    Err(error::row_locked(&cx.client.config().location(), statement.action))
}
