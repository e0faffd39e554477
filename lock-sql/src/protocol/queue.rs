//! Creating, reading and deleting queue entries.
//!
//! A refused newcomer enters the queue in a second call, and then keeps refreshing its entry. Calls for the queue are
//! limited, so a saturated connection loses order rather than throughput.
//!
//! A newcomer is refused while anyone waits. On PostgreSQL, the exception is a reader that finds only readers waiting.
//! It is granted at once, so that the queue empties after a writer, however many readers follow.
//!
//! On PostgreSQL the table is unlogged, so waiters enter it again after a crash or failover. Quorum members and
//! PostgreSQL's advisory mode ignore the queue, and can overtake its waiters.

use std::time::Duration;

use crate::layout::rows::row_name_of;
use lock_core::kit::{evicted_waiter, reuses_holder};
use lock_core::{Claim, Result, Share};

use crate::client::Response as _;
use crate::layout::record::{Description, to_micros};
use crate::protocol::claim::state;
use crate::protocol::dialect::{Dialect, Waits};
use crate::protocol::position::QueuePosition;
use crate::protocol::queue_access::is_unusable;

/// One new entry in this many prunes the table.
const PRUNE_ONE_IN: u128 = 251;
/// How long a lapsed entry keeps its place, unless a later waiter is served.
const KEEP_LAPSED: Duration = Duration::from_secs(600);

/// Runs a statement, unless the queue table is unusable.
async fn run_if_usable<D: Dialect>(dialect: &D, statement: &D::Statement, values: &[D::Value]) -> Result<()> {
    if !dialect.queue().is_enabled {
        return Ok(());
    }
    let outcome = dialect.run(statement, values).await.map(drop);
    if outcome.as_ref().is_err_and(is_unusable) { Ok(()) } else { outcome }
}

/// Runs a statement that returns the queue position of a claim for `share`.
pub(crate) async fn read_position<D: Dialect>(
    dialect: &D,
    statement: &D::Statement,
    values: &[D::Value],
    share: Share,
) -> Result<QueuePosition> {
    let reply = dialect.run(statement, values).await?;
    QueuePosition::read(dialect, &reply, share).ok_or_else(|| reply.unexpected())
}

/// Reads the claim's queue position, with `look` or `look_ahead`.
pub(crate) async fn look<D: Dialect>(dialect: &D, statement: &D::Statement, claim: &Claim) -> Result<QueuePosition> {
    let values = [row_name_of(claim).into(), claim.holder().into(), u64::from(claim.share().limit()).into()];
    read_position(dialect, statement, &values, claim.share()).await
}

/// Makes the claim's entry last for `ttl`, creating it if necessary, and reads its position.
pub(crate) async fn enter<D: Waits>(dialect: &D, claim: &Claim, ttl: Duration) -> Result<QueuePosition> {
    // Noted before sending, because the reply may be lost.
    let is_new = !std::mem::replace(&mut state::<D>(claim).has_entry, true);
    if is_new
        && claim.holder().as_u128().is_multiple_of(PRUNE_ONE_IN)
        && let Err(error) = prune_entries(dialect, KEEP_LAPSED).await
    {
        tracing::debug!(target: "leasehold", store = D::NAME, %error, "could not prune the queue table");
    }
    dialect.watch_departures(claim);
    let values = [
        row_name_of(claim).into(),
        claim.holder().into(),
        u64::from(claim.share().limit()).into(),
        Description::with(claim, claim.share(), None).into(),
        to_micros(ttl).into(),
    ];
    let statements = &dialect.queue().statements;
    let found = read_position(dialect, &statements.enter, &values, claim.share()).await?;
    if !found.is_evicted {
        return Ok(found);
    }
    if is_new && reuses_holder(claim) {
        // The marker was meant for an earlier wait of the same holder.
        dialect.run(&statements.leave, &values[..2]).await?;
        return read_position(dialect, &statements.enter, &values, claim.share()).await;
    }
    Err(evicted_waiter(claim.name()))
}

/// Extends the entry of a claim whose last position was `before`. Returns false if the queue has to be read.
pub(crate) async fn extend<D: Waits>(
    dialect: &D,
    claim: &Claim,
    before: &QueuePosition,
    ttl: Duration,
) -> Result<bool> {
    if before.by.waiting {
        return Ok(false);
    }
    let Some(holder) = before.by.holder else { return Ok(false) };
    dialect.watch_departures(claim);
    let name = row_name_of(claim);
    let predecessor = before.predecessor.clone().unwrap_or_default();
    let values = [name.into(), claim.holder().into(), to_micros(ttl).into(), predecessor.into(), holder.into()];
    dialect.run(&dialect.queue().statements.extend, &values).await?.changed()
}

/// Deletes the claim's entry, if it may have one.
pub(crate) async fn leave<D: Dialect>(dialect: &D, claim: &Claim) -> Result<()> {
    if claim.queues() && state::<D>(claim).has_entry {
        let values = [row_name_of(claim).into(), claim.holder().into()];
        run_if_usable(dialect, &dialect.queue().statements.leave, &values).await?;
        state::<D>(claim).has_entry = false;
    }
    Ok(())
}

/// Deletes the entries of dead waiters that no grant has removed.
pub(crate) async fn prune_entries<D: Dialect>(dialect: &D, idle: Duration) -> Result<()> {
    run_if_usable(dialect, &dialect.queue().statements.prune, &[to_micros(idle.min(KEEP_LAPSED)).into()]).await
}
