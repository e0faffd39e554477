//! Reading holders and waiters.

use lock_core::kit::sql::{before_first, name_of_row, row_name};
use lock_core::{ErrorKind, HeldBy, Holder, LockName, Result, Share, Space};

use crate::client::Response as _;
use crate::protocol::dialect::Dialect;
use crate::protocol::queue::standing;
use crate::protocol::standing::read_waiter;

/// Returns the holders of a name.
pub async fn inspect<D: Dialect>(dialect: &D, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
    let reply = dialect.run(&dialect.statements().inspect, &[row_name(name, space).into()]).await?;
    reply.rows().map(|row| dialect.held_by(&reply, row).ok_or_else(|| reply.unexpected())).collect()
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
        let holders = standing(dialect, &statements.look, &values, Share::Lock).await?.holders;
        waiters.iter_mut().zip(holders..).for_each(|(by, ahead)| by.ahead = u32::try_from(ahead).ok());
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
        match names.last_mut().filter(|(last, _)| *last == name) {
            Some((_, holders)) => holders.push(by),
            None => names.push((name, vec![by])),
        }
    }
    Ok(names)
}
