//! Pruning the whole table.

use std::time::Duration;

use lock_core::Result;

use crate::client::Response as _;
use crate::layout::record::to_micros;
use crate::protocol::{Dialect, entry};

/// Deletes, in small steps, the rows of all names that have been unused for `idle`, and returns their number.
pub async fn prune<D: Dialect>(dialect: &D, idle: Duration) -> Result<u64> {
    let (last, earlier) = dialect.statements().prune.split_last().expect("BUG: a dialect has a statement for pruning");
    entry::prune(dialect, idle).await?;
    let (mut after, mut removed) = (String::new(), 0);
    loop {
        let values = [to_micros(idle).into(), D::PRUNE_ROWS.into(), after.into()];
        for statement in earlier {
            dialect.run(statement, &values).await?;
        }
        let reply = dialect.run(last, &values).await?;
        let row = reply.rows().next().ok_or_else(|| reply.unexpected())?;
        removed += reply.number(row, "removed").ok_or_else(|| reply.unexpected())?.unsigned_abs();
        after = reply.text(row, "last").unwrap_or_default().to_owned();
        if after.is_empty() {
            return Ok(removed);
        }
    }
}
