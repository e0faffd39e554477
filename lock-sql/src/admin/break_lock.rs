//! Breaking a lock.

use lock_core::kit::sql::{Home, row_name};
use lock_core::{BreakMode, Eviction, FencingToken, HeldBy, Holder, LockName, Result};

use crate::client::Response as _;
use crate::protocol::Dialect;

/// Ends the lease of the holder that was `seen`, if it still has one.
pub async fn break_lock<D: Dialect>(
    dialect: &D,
    name: &LockName,
    seen: &HeldBy,
    how: BreakMode,
) -> Result<Option<Eviction>> {
    let Some(holder) = seen.holder else { return Ok(None) };
    let homes = if dialect.shares_error().is_none() { Home::of_seen(seen.share) } else { &[Home::Name] };
    let values = [row_name(name, seen.share.space()).into(), holder.into(), Holder::fresh().into()];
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
