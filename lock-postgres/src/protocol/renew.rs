//! Renewing leases.

use lock_core::Result;
use lock_sql::{Entry, Home, Round};
use tokio::time::sleep;

use crate::client::calls::locked_row_pauses;
use crate::error;
use crate::layout::record::{lease_keys, to_micros};
use crate::layout::statement::Value;
use crate::protocol::Context;

/// Renews leases in one table. Those whose rows are locked are retried after a pause.
pub(super) async fn renew<'a>(cx: &Context, round: &mut Round<'a>, entries: &[Entry<'a>]) -> Result<()> {
    let statement = if round.home == Home::Name { &cx.statements.renew } else { &cx.statements.renew_shares };
    let mut entries = entries.to_vec();
    let mut pauses = locked_row_pauses();
    loop {
        let [names, holders] = lease_keys(entries.iter().map(|(_, claim)| *claim));
        let ttls = Value::Numbers(entries.iter().map(|(_, claim)| to_micros(claim.ttl())).collect());
        let reply = cx.client.renew(statement, &[names, holders, ttls]).await?;
        let mut rest = Vec::new();
        for row in &reply.rows {
            let entry = entries[reply.entry(row, entries.len())?];
            match (reply.get(row, "renewed")?, reply.get(row, "locked")?) {
                (false, true) => rest.push(entry),
                (is_renewed, _) => round.report(entry, is_renewed),
            }
        }
        if rest.is_empty() {
            return Ok(());
        }
        let pause = pauses.next().ok_or_else(|| error::row_locked(&cx.client.config().location(), statement.action))?;
        sleep(pause).await;
        entries = rest;
    }
}
