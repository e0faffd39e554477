//! [`Pending`]: what the batches of all kinds are made of.

use std::collections::HashMap;
use std::hash::Hash;

use lock_core::kit::{self, PendingOp};
use lock_core::{Attempt, Claim, ReleaseOutcome, Result};
use sqlx::Row as _;
use sqlx::postgres::PgRow;

use crate::database::Database;
use crate::error;
use crate::pool::{PooledConnection, Reply};
use crate::statement::Statement;

/// What is asked for, and the caller that waits for its outcome.
pub(super) type Pending<Op, Reply> = PendingOp<Op, Reply>;
/// A request. The outcome `None`: another transaction has locked the row.
pub(super) type PendingRequest = Pending<Claim, Option<Attempt>>;
pub(super) type PendingRelease = Pending<Claim, ReleaseOutcome>;

/// Maximum number of claims in one statement. A batch of new names takes three round trips until it is
/// released: so one connection serves 4,000 callers from 20 ms away well within the call time-out.
pub(super) const MAX_BATCH_CLAIMS: usize = 384;
/// The same for shares, whose statements compare each claim with each other one.
pub(super) const MAX_BATCH_SHARES: usize = 128;

/// A batcher of one kind of calls. One call in flight gathers the most for the next; the others are
/// for full batches, and for calls that do not end.
pub(super) fn batcher<Op, Reply>(database: &Database, max_entries: usize) -> kit::Batcher<Op, Reply>
where
    Op: Send + 'static,
    Reply: Send + 'static,
{
    database.batcher(kit::Batcher::new("postgres", max_entries).with_in_flight(1, database.config().connections))
}

/// A connection for this batch, as [`ConnectionPool::acquire_for`](kit::ConnectionPool::acquire_for).
pub(super) async fn connect<Op, Reply>(
    database: &Database,
    batch: Vec<Pending<Op, Reply>>,
) -> Option<(PooledConnection, Vec<Pending<Op, Reply>>)> {
    match database.pool() {
        Ok(pool) => pool.acquire_for(batch).await,
        Err(error) => {
            PendingOp::reject_all(batch, &error);
            None
        }
    }
}

/// The calls of a batch by this key, in the order of arrival.
pub(super) fn group_by<Op, Reply, Key: Eq + Hash>(
    batch: Vec<Pending<Op, Reply>>,
    key: impl Fn(&Op) -> Key,
) -> Vec<Vec<Pending<Op, Reply>>> {
    let mut positions = HashMap::new();
    let mut groups: Vec<Vec<Pending<Op, Reply>>> = Vec::new();
    for pending in batch {
        let position = *positions.entry(key(&pending.op)).or_insert(groups.len());
        match groups.get_mut(position) {
            Some(group) => group.push(pending),
            None => groups.push(vec![pending]),
        }
    }
    groups
}

/// The element of `all` that this row of a reply is about: the column `entry` counts from 1.
pub(super) fn entry_of<'a, T>(row: &PgRow, all: &'a mut [T]) -> Option<&'a mut T> {
    let number: i64 = row.try_get("entry").ok()?;
    all.get_mut(usize::try_from(number.checked_sub(1)?).ok()?)
}

/// The outcome of a release for which the reply has no row. If the statement was sent twice, that may be
/// the effect of the first time.
pub(super) fn without_row(reply: &Reply, statement: &Statement) -> Result<ReleaseOutcome> {
    match reply.was_resent {
        true => Err(error::in_doubt(&reply.server, statement.action)),
        false => Ok(ReleaseOutcome::NotHeld),
    }
}
