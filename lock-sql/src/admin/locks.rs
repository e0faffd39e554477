//! Inspecting, breaking and pruning locks.

use std::time::Duration;

use crate::layout::rows::{Home, before_first, name_of_row, row_name};
use lock_core::{BreakMode, Error, ErrorKind, Eviction, FencingToken, HeldBy, Holder, LockName, Result, Share, Space};

use crate::client::Response;
use crate::layout::record::to_micros;
use crate::protocol::dialect::Dialect;
use crate::protocol::position::read_waiter;
use crate::protocol::queue::{prune_entries, read_position};

/// Returns the holders of a name.
pub async fn inspect<D: Dialect>(dialect: &D, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
    let reply = dialect.run(&dialect.statements().inspect, &[row_name(name, space).into()]).await?;
    let mut holders = Vec::new();
    for row in reply.rows() {
        let by = dialect.held_by(&reply, row).ok_or_else(|| reply.unexpected())?;
        check_readable(dialect, name, space, &by)?;
        holders.push(by);
    }
    Ok(holders)
}

/// Fails for a semaphore whose permits this user may not read. Its own row says only that it has been in use, and
/// stays that way if its holders die.
fn check_readable<D: Dialect>(dialect: &D, name: &LockName, space: Space, by: &HeldBy) -> Result<()> {
    if space == Space::Permits && by.holder.is_none() && dialect.shares_error().is_some() {
        let text = format!("this user may not read the permits of \"{name}\"; grant select on all the lock tables");
        return Err(Error::refused(ErrorKind::Denied, text));
    }
    Ok(())
}

/// Returns the waiters for a name, in order. Reading them needs only the `select` privilege.
pub async fn waiters<D: Dialect>(dialect: &D, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
    let values = [row_name(name, space).into(), Holder::fresh().into(), 1_u64.into()];
    let statements = &dialect.queue().statements;
    let reply = match dialect.run(&statements.waiters, &values[..1]).await {
        // Without the table, nobody is queued.
        Err(error) if error.kind() == ErrorKind::InvalidConfig => {
            return Ok(Vec::new());
        }
        reply => reply?,
    };
    let waiters = reply.rows().map(|row| read_waiter(&reply, row)).collect::<Option<Vec<_>>>();
    let mut waiters = waiters.ok_or_else(|| reply.unexpected())?;
    if !waiters.is_empty() {
        let holders = read_position(dialect, &statements.look, &values, Share::Lock).await?.holders;
        for (by, ahead) in waiters.iter_mut().zip(holders..) {
            by.ahead = u32::try_from(ahead).ok();
        }
    }
    Ok(waiters)
}

/// Returns the next held names, with their holders.
pub async fn list<D: Dialect>(
    dialect: &D,
    space: Space,
    after: Option<&LockName>,
    limit: usize,
) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
    let statement = match space {
        Space::Locks => &dialect.statements().list_locks,
        Space::Permits => &dialect.statements().list_permits,
    };
    let after = after.map_or_else(|| before_first(space), |after| row_name(after, space));
    let reply = dialect.run(statement, &[after.into(), (limit as u64).into()]).await?;
    let mut names: Vec<(LockName, Vec<HeldBy>)> = Vec::new();
    for row in reply.rows() {
        let name = reply.text(row, "name").and_then(name_of_row);
        let (name, by) = name.zip(dialect.held_by(&reply, row)).ok_or_else(|| reply.unexpected())?;
        check_readable(dialect, &name, space, &by)?;
        match names.last_mut().filter(|(last, _)| *last == name) {
            Some((_, holders)) => holders.push(by),
            None => names.push((name, vec![by])),
        }
    }
    Ok(names)
}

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
        if !reply.changed()? {
            continue;
        }
        let Some(row) = reply.rows().next() else { continue };
        let by = dialect.held_by(&reply, row).ok_or_else(|| reply.unexpected())?;
        let used = by.token.as_ref().map(|token| {
            let number = reply.number(row, "used").map_or(token.number() + 1, i64::unsigned_abs);
            FencingToken::new(token.realm().clone(), number)
        });
        let free_in = match how {
            BreakMode::Revoke => by.remaining.unwrap_or_default(),
            BreakMode::Now => Duration::ZERO,
        };
        return Ok(Some(Eviction::new(by, used, free_in)));
    }
    Ok(None)
}

/// Deletes, in small steps, the rows of all names that have been unused for `idle`, and returns their number.
pub async fn prune<D: Dialect>(dialect: &D, idle: Duration) -> Result<u64> {
    prune_entries(dialect, idle).await?;
    let run = |statement, values: [D::Value; 3]| async move { dialect.run(statement, &values).await };
    prune_in_steps(&dialect.statements().prune, idle, D::PRUNE_ROWS, run).await
}

/// Repeats the [statements for pruning](crate::CommonStatements::prune) until they have visited the whole table.
///
/// # Panics
///
/// If there is no statement.
pub async fn prune_in_steps<'a, S, V, R, F>(
    statements: &'a [S],
    idle: Duration,
    rows: u64,
    run: impl Fn(&'a S, [V; 3]) -> F,
) -> Result<u64>
where
    V: From<String> + From<u64>,
    R: Response,
    F: Future<Output = Result<R>>,
{
    let (last, earlier) = statements.split_last().expect("BUG: a dialect has a statement for pruning");
    let mut after = String::new();
    let mut removed = 0;
    loop {
        let values = || [to_micros(idle).into(), rows.into(), after.clone().into()];
        for statement in earlier {
            run(statement, values()).await?;
        }
        let reply = run(last, values()).await?;
        let row = reply.rows().next().ok_or_else(|| reply.unexpected())?;
        removed += reply.number(row, "removed").ok_or_else(|| reply.unexpected())?.unsigned_abs();
        after = reply.text(row, "last").unwrap_or_default().to_owned();
        if after.is_empty() {
            return Ok(removed);
        }
    }
}
