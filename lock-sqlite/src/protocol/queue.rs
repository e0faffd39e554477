//! Reads and writes of a name's queue. It only ever refuses a claim, so exclusion does not depend on it.

use std::time::Duration;

use lock_core::{Claim, Contention, HeldBy, Holder, Share};
use rusqlite::params;

use crate::client::Transaction;
use crate::error::OpResult;
use crate::layout::keys::Key;
use crate::layout::queue;
use crate::layout::record::{bytes_of, elapsed};
use crate::layout::statements::Sql;

/// How long a stalled waiter that nobody overtakes keeps its place, and how often a connection prunes the table.
const PRUNE_NANOS: i64 = 60_000_000_000;

/// A summary of the first live entries ahead of a position.
pub(super) struct Ahead {
    pub(super) count: i64,
    /// The smallest of their limits.
    pub(super) least: i64,
    /// Those that are not readers, each of which needs a release before it can go.
    pub(super) turns: u32,
    /// When the first of them lapses.
    pub(super) lapse_in: Duration,
}

/// Returns true if the name has any entry, live or not.
pub(super) fn has_entries(tx: &mut Transaction<'_>, key: &Key) -> OpResult<bool> {
    Ok(queue::exists(tx.db)? && !tx.query(Sql::AnyEntry, key, &[], |_| Ok(()))?.is_empty())
}

/// The position of a holder's entry, even if it has lapsed. The table must exist.
pub(super) fn position(tx: &mut Transaction<'_>, key: &Key, holder: Holder) -> OpResult<Option<i64>> {
    Ok(tx.query(Sql::FindEntry, key, params![bytes_of(holder)], |row| Ok(row.get(0)?))?.pop())
}

/// Summarizes up to `limit` entries, or returns `None` if there are none. The table must exist.
pub(super) fn ahead(tx: &mut Transaction<'_>, key: &Key, position: Option<i64>, limit: i64) -> OpResult<Option<Ahead>> {
    let now = tx.now();
    let mut found = tx.query(Sql::EntriesAhead, key, params![now, position.unwrap_or(i64::MAX), limit], |row| {
        Ok(Ahead { count: row.get(0)?, least: row.get(1)?, turns: row.get(2)?, lapse_in: elapsed(now, row.get(3)?) })
    })?;
    Ok(found.pop())
}

/// The first `limit` live entries, in order.
pub(crate) fn waiters(tx: &mut Transaction<'_>, key: &Key, limit: i64) -> OpResult<Vec<HeldBy>> {
    if !queue::exists(tx.db)? {
        return Ok(Vec::new());
    }
    let now = tx.now();
    tx.query(Sql::Waiters, key, params![now, limit], |row| queue::read_waiter(row, key.space, now))
}

/// Extends the claim's entry, or adds one at the end. Returns false if the file cannot have a queue.
pub(super) fn enter(tx: &mut Transaction<'_>, key: &Key, claim: &Claim) -> OpResult<bool> {
    if !queue::exists(tx.db)? {
        if !queue::is_usable(tx.db)? {
            return Ok(false);
        }
        tx.db.execute_batch(queue::CREATE)?;
    }
    let (now, until) = (tx.now(), tx.after(Contention::entry_ttl(claim.name())));
    let (holder, most, writes) = (bytes_of(claim.holder()), claim.share().limit(), claim.share() == Share::Write);
    if !tx.execute(Sql::ExtendEntry, key, params![holder, most, writes, until])? {
        let info = serde_json::to_string(claim.info()).unwrap_or_default();
        tx.execute(Sql::InsertEntry, key, params![holder, most, writes, until, now, info])?;
    }
    if tx.pruned_at.is_none_or(|at| now - at >= PRUNE_NANOS) {
        tx.pruned_at = Some(now);
        tx.statement(Sql::PruneEntries)?.execute([now - PRUNE_NANOS])?;
    }
    Ok(true)
}

/// Deletes the entry of a holder that is granted, and the lapsed ones that it overtakes. The table must exist.
pub(super) fn serve(tx: &mut Transaction<'_>, key: &Key, holder: Holder) -> OpResult<()> {
    let position = position(tx, key, holder)?.unwrap_or(i64::MAX);
    tx.execute(Sql::DeleteServedEntries, key, params![tx.now(), position]).map(drop)
}

/// Deletes the entry of a waiter that gives up.
pub(super) fn leave(tx: &mut Transaction<'_>, key: &Key, holder: Holder) -> OpResult<()> {
    if queue::exists(tx.db)? {
        tx.execute(Sql::DeleteEntry, key, params![bytes_of(holder)])?;
    }
    Ok(())
}
