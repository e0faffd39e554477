//! Breaking locks, evicting waiters and pruning.

use std::time::Duration;

use lock_core::kit::sql::{Home, row_name};
use lock_core::{BreakMode, Eviction, FencingToken, HeldBy, Holder, LockName, Result};

use crate::client::Response as _;
use crate::layout::record::to_micros;
use crate::protocol::dialect::Dialect;
use crate::protocol::queue::prune_entries;

/// Ends the lease of the holder that was `seen`, if it still has one, or evicts such a waiter.
pub async fn break_lock<D: Dialect>(
    dialect: &D,
    name: &LockName,
    seen: &HeldBy,
    how: BreakMode,
) -> Result<Option<Eviction>> {
    let Some(holder) = seen.holder else { return Ok(None) };
    let homes = if dialect.shares_error().is_none() { Home::of_seen(seen.share) } else { &[Home::Name] };
    let values = [row_name(name, seen.share.space()).into(), holder.into(), Holder::fresh().into()];
    if seen.waiting {
        let reply = dialect.run(&dialect.queue().statements.evict, &values[..2]).await?;
        return Ok(reply.changed()?.then(|| Eviction::new(seen.clone(), None, Duration::ZERO)));
    }
    for home in homes {
        let statements = dialect.statements().of(*home);
        let statement = match how {
            BreakMode::Revoke => &statements.revoke,
            BreakMode::Now => &statements.free,
        };
        let reply = dialect.run(statement, &values).await?;
        // The lease can end between the statement's read and its change.
        let was_changed = reply.changed()?;
        let Some(row) = reply.rows().next().filter(|_| was_changed) else { continue };
        let by = dialect.held_by(&reply, row).ok_or_else(|| reply.unexpected())?;
        let used = by.token.as_ref().map(|token| {
            let number = reply.number(row, "used").map_or(token.number() + 1, i64::unsigned_abs);
            FencingToken::new(token.realm().clone(), number)
        });
        let free_in = by.remaining.filter(|_| how == BreakMode::Revoke).unwrap_or_default();
        return Ok(Some(Eviction::new(by, used, free_in)));
    }
    Ok(None)
}

/// Deletes, in small steps, the rows of all names that have been unused for `idle`, and returns their number.
pub async fn prune<D: Dialect>(dialect: &D, idle: Duration) -> Result<u64> {
    let (last, earlier) = dialect.statements().prune.split_last().expect("BUG: a dialect has a statement for pruning");
    prune_entries(dialect, idle).await?;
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
