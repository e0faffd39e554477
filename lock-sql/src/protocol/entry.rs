//! Creating, reading and deleting queue entries.

use std::time::Duration;

use lock_core::kit::sql::row_name_of;
use lock_core::{Claim, Contention, Error, ErrorKind, Result};

use crate::client::Response as _;
use crate::layout::queue::QueueStatements;
use crate::layout::record::{Description, to_micros};
use crate::protocol::Dialect;
use crate::protocol::claim::state;
use crate::protocol::queue::Queue;
use crate::protocol::standing::Standing;

/// One new entry in this many prunes the table.
const PRUNE_ONE_IN: u128 = 251;
/// How long a lapsed entry keeps its place, if nobody passes it.
const KEEP_LAPSED: Duration = Duration::from_secs(600);

/// Returns true if `error` can mean that the queue table, or a privilege on it, is gone.
pub(crate) fn is_unusable(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::InvalidConfig | ErrorKind::Denied)
}

/// Runs a statement that has nothing to do without the table.
pub(crate) async fn run_if_usable<D: Dialect>(
    dialect: &D,
    statement: fn(&QueueStatements<D::Statement>) -> &D::Statement,
    values: &[D::Value],
) -> Result<Option<D::Reply>> {
    let Some(queue) = dialect.queue() else { return Ok(None) };
    match dialect.run(statement(&queue.statements), values).await {
        Err(error) if is_unusable(&error) => Ok(None),
        reply => reply.map(Some),
    }
}

pub(crate) async fn standing<D: Dialect>(
    dialect: &D,
    statement: &D::Statement,
    values: &[D::Value],
) -> Result<Standing> {
    let reply = dialect.run(statement, values).await?;
    Standing::read(&reply, |row| dialect.held_by(&reply, row)).ok_or_else(|| reply.unexpected())
}

/// Reads where the claim stands, with `look` or `look_ahead`.
pub(crate) async fn look<D: Dialect>(dialect: &D, statement: &D::Statement, claim: &Claim) -> Result<Standing> {
    let values = [row_name_of(claim).into(), claim.holder().into(), u64::from(claim.share().limit()).into()];
    standing(dialect, statement, &values).await
}

/// Creates or extends the claim's entry, and reads where it stands.
pub(crate) async fn enter<D: Dialect>(dialect: &D, queue: &Queue<D::Statement>, claim: &Claim) -> Result<Standing> {
    // Noted before sending, because the reply may be lost.
    let is_new = !std::mem::replace(&mut state(claim).has_entry, true);
    if is_new
        && claim.holder().as_u128().is_multiple_of(PRUNE_ONE_IN)
        && let Err(error) = prune(dialect, KEEP_LAPSED).await
    {
        tracing::debug!(target: "leasehold", store = D::NAME, %error, "could not prune the queue table");
    }
    dialect.watch_departures(claim);
    let values = [
        row_name_of(claim).into(),
        claim.holder().into(),
        u64::from(claim.share().limit()).into(),
        Description::with(claim, claim.share(), None).into(),
        to_micros(Contention::entry_ttl(claim.name())).into(),
    ];
    standing(dialect, &queue.statements.enter, &values).await
}

/// Deletes the claim's entry, if it may have one.
pub(crate) async fn leave<D: Dialect>(dialect: &D, claim: &Claim) -> Result<()> {
    if claim.queues() && state(claim).has_entry {
        run_if_usable(dialect, |queue| &queue.leave, &[row_name_of(claim).into(), claim.holder().into()]).await?;
        state(claim).has_entry = false;
    }
    Ok(())
}

/// Deletes the entries of dead waiters that nobody has passed.
pub(crate) async fn prune<D: Dialect>(dialect: &D, idle: Duration) -> Result<()> {
    run_if_usable(dialect, |queue| &queue.prune, &[to_micros(idle.min(KEEP_LAPSED)).into()]).await.map(drop)
}
