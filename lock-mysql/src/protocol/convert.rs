//! Converting a lease between reading and writing.

use lock_core::{Claim, Lease, Result, Share};
use lock_sql::{Description, row_name_of, to_micros};

use crate::layout::statement::Value;
use crate::protocol::Context;
use crate::protocol::acquire::shared::{read_name_rows, remove_ended_shares};

/// The maximum number of attempts. A conversion is retried after expired shares were removed.
const MAX_ATTEMPTS: usize = 4;

pub(super) async fn convert(cx: &Context, claim: &Claim, token: u64, to: Share) -> Result<Option<Lease>> {
    let statement = if to.is_exclusive() { &cx.statements.upgrade } else { &cx.statements.downgrade };
    let values = [
        row_name_of(claim).into(),
        claim.holder().into(),
        Value::Number(to_micros(claim.ttl())),
        Description::with(claim, to, None).into(),
        Value::Number(to.limit().into()),
        Value::Number(token),
    ];
    for _ in 0..MAX_ATTEMPTS {
        let reply = cx.client.run(statement.with(&values)).await?;
        let rows = read_name_rows(cx, &reply, claim)?;
        let token = if to.is_exclusive() { rows.whole_token(claim) } else { rows.share_token() };
        if let Some(token) = token {
            return Ok(Some(cx.decoder.lease(claim, token)));
        }
        let was_removed = to.is_exclusive() && rows.is_stale;
        if !was_removed && (!rows.has_ended_share() || !remove_ended_shares(cx, claim).await?) {
            break;
        }
    }
    Ok(None)
}
