//! Passing a lock to the next waiter of this process, in one statement.

use lock_core::{Claim, Lease, Result};

use crate::layout::record::{claim_values, token_limit};
use crate::layout::statement::Value;
use crate::protocol::Context;

pub(super) async fn pass(cx: &Context, from: &Claim, to: &Claim) -> Result<Option<Lease>> {
    let [name, holder, ttl, description] = claim_values(to);
    let values = [name, from.holder().into(), holder, ttl, description, Value::Number(token_limit(from))];
    let reply = cx.client.run(&cx.statements.hand_over, &values).await?;
    let Some(row) = reply.rows.first() else { return Ok(None) };
    Ok(Some(cx.decoder.lease(to, &cx.decoder.decode(&reply, row)?)))
}
