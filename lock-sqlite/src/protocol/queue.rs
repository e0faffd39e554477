//! Reads and writes of a name's queue. It only ever refuses a claim, so exclusion does not depend on it.
//!
//! A refused waiter adds an entry. A process that is stopped inside a write blocks the file, so a repeated request only
//! reads. The waiter shows that it runs with a heartbeat, which is a kernel lock on one byte of the file. Entries of
//! systems without 64-bit lock offsets last 2 s and are written at each request.
//!
//! An entry that has lapsed, or is from another boot, is ignored and later deleted.

use std::ops::RangeInclusive;
use std::time::Duration;

use lock_core::{Claim, Contention, HeldBy, Holder, Share};
use rusqlite::params;

use crate::client::file::identity::Inode;
use crate::client::{Heartbeat, Transaction};
use crate::error::OpResult;
use crate::layout::keys::Key;
use crate::layout::queue::{self, Entry};
use crate::layout::record::{bytes_of, elapsed};
use crate::layout::statements::Sql;

/// How long a stalled waiter that nobody overtakes stays queued, and how often a connection prunes the table.
const PRUNE_NANOS: i64 = 60_000_000_000;

/// The TTL of an entry with a heartbeat. It is long, to save writes: the heartbeat shows much sooner that a waiter is
/// dead.
const STORED_TTL: Duration = Duration::from_secs(30);
/// Such an entry is extended when it has less time left than this.
const EXTEND_BEFORE: Duration = Duration::from_secs(5);
/// How long an evicted waiter has to learn of its eviction.
const EVICTION_TTL: Duration = Duration::from_secs(60);

/// A summary of the first live entries ahead of a position.
pub(super) struct Ahead {
    pub(super) count: i64,
    /// The smallest of their limits.
    pub(super) least: i64,
    /// The position of the first one with that limit.
    pub(super) strictest: i64,
    /// Those that are not readers, each of which needs a release before it can go.
    pub(super) turns: u32,
    /// When the first of them lapses.
    pub(super) lapse_in: Duration,
}

/// Returns true if the name has any entry, live or not.
pub(super) fn has_entries(tx: &mut Transaction<'_>, key: &Key) -> OpResult<bool> {
    Ok(queue::exists(tx.db)? && !tx.query(Sql::AnyEntry, key, &[], |_| Ok(()))?.is_empty())
}

/// A holder's entry, even if it has lapsed. The table must exist.
pub(super) fn find(tx: &mut Transaction<'_>, key: &Key, holder: Holder) -> OpResult<Option<Entry>> {
    Ok(tx.query(Sql::FindEntry, key, params![bytes_of(holder)], Entry::read)?.pop())
}

/// The time until an entry lapses; zero if it has.
fn remaining(inode: Inode, key: &Key, entry: &Entry, now: i64) -> Duration {
    let heartbeat = entry.has_heartbeat.then(|| Heartbeat::of(inode, key, entry.holder));
    let left = heartbeat.and_then(|heartbeat| heartbeat.remaining(now, Contention::entry_ttl(&key.name)));
    elapsed(now, entry.lapses_at).min(left.unwrap_or(Duration::MAX))
}

/// Summarizes up to `limit` entries, or returns `None` if there are none. After `checked` live ones, the rest are
/// counted without checking their heartbeats. The table must exist.
pub(super) fn ahead(
    tx: &mut Transaction<'_>,
    key: &Key,
    position: Option<i64>,
    limit: i64,
    checked: i64,
) -> OpResult<Option<Ahead>> {
    let inode = tx.open.file.inode;
    let now = tx.now();
    let mut ahead = Ahead { count: 0, least: i64::MAX, strictest: 0, turns: 0, lapse_in: Duration::MAX };
    tx.scan(Sql::Entries, key, params![now, 0, position.unwrap_or(i64::MAX) - 1], |row| {
        let entry = Entry::read(row)?;
        let left = if ahead.count < checked { remaining(inode, key, &entry, now) } else { Duration::MAX };
        if !left.is_zero() {
            ahead.count += 1;
            ahead.turns += u32::from(entry.limit < Share::Read.limit());
            ahead.lapse_in = ahead.lapse_in.min(left);
            if i64::from(entry.limit) < ahead.least && ahead.count <= checked {
                ahead.least = entry.limit.into();
                ahead.strictest = entry.position;
            }
        }
        Ok(ahead.count < limit)
    })?;
    Ok((ahead.count > 0).then_some(ahead))
}

/// The waiters with live entries at these positions, in order.
pub(crate) fn waiters(tx: &mut Transaction<'_>, key: &Key, positions: RangeInclusive<i64>) -> OpResult<Vec<HeldBy>> {
    if !queue::exists(tx.db)? {
        return Ok(Vec::new());
    }
    let inode = tx.open.file.inode;
    let now = tx.now();
    let mut waiters = tx.query(Sql::Entries, key, params![now, positions.start(), positions.end()], |row| {
        let entry = Entry::read(row)?;
        let mut by = queue::read_waiter(row, &entry, key.space, now)?;
        by.remaining = Some(remaining(inode, key, &entry, now));
        Ok(by)
    })?;
    waiters.retain(|by| by.remaining != Some(Duration::ZERO));
    Ok(waiters)
}

/// Extends the claim's heartbeat. Returns false if it cannot have one, and must write its entry at each request.
pub(super) fn beat(tx: &Transaction<'_>, key: &Key, claim: &Claim) -> bool {
    Heartbeat::of(tx.open.file.inode, key, claim.holder()).extend(tx.after(Contention::entry_ttl(claim.name())))
}

/// Returns true if a claim with a heartbeat need not write its entry.
pub(super) fn is_current(tx: &Transaction<'_>, entry: &Entry, claim: &Claim) -> bool {
    entry.has_heartbeat && entry.limit == claim.share().limit() && elapsed(tx.now(), entry.lapses_at) > EXTEND_BEFORE
}

/// Extends the claim's entry, or adds one at the end. Returns false if the file cannot have a queue.
pub(super) fn enter(tx: &mut Transaction<'_>, key: &Key, claim: &Claim, has_heartbeat: bool) -> OpResult<bool> {
    if !queue::exists(tx.db)? {
        if !queue::is_usable(tx.db)? {
            return Ok(false);
        }
        tx.db.execute_batch(queue::CREATE)?;
    }
    let ttl = Contention::entry_ttl(claim.name());
    let now = tx.now();
    let until = tx.after(if has_heartbeat { ttl.max(STORED_TTL) } else { ttl });
    let info = queue::entry_info(claim.info(), has_heartbeat);
    let holder = bytes_of(claim.holder());
    let most = claim.share().limit();
    let writes = claim.share() == Share::Write;
    if !tx.execute(Sql::ExtendEntry, key, params![holder, most, writes, until, info])? {
        tx.execute(Sql::InsertEntry, key, params![holder, most, writes, until, info, now])?;
    }
    if tx.pruned_at.is_none_or(|at| now - at >= PRUNE_NANOS) {
        tx.pruned_at = Some(now);
        tx.statement(Sql::PruneEntries)?.execute([now - PRUNE_NANOS])?;
    }
    Ok(true)
}

/// Deletes the entry of a holder that is granted, and the lapsed ones that it overtakes. The table must exist.
pub(super) fn serve(tx: &mut Transaction<'_>, key: &Key, holder: Holder) -> OpResult<()> {
    let position = find(tx, key, holder)?.map_or(i64::MAX, |entry| entry.position);
    let inode = tx.open.file.inode;
    let now = tx.now();
    for entry in tx.query(Sql::Entries, key, params![now, 0, position - 1], Entry::read)? {
        if remaining(inode, key, &entry, now).is_zero() {
            tx.execute(Sql::DeleteEntry, key, params![bytes_of(entry.holder)])?;
        }
    }
    tx.execute(Sql::DeleteServedEntries, key, params![tx.now(), position]).map(drop)
}

/// Deletes the entry of a waiter that gives up, or the marker of its eviction.
pub(super) fn leave(tx: &mut Transaction<'_>, key: &Key, holder: Holder) -> OpResult<()> {
    if queue::exists(tx.db)? {
        tx.execute(Sql::DeleteEntry, key, params![bytes_of(holder)])?;
    }
    Ok(())
}

/// Replaces the entry of a waiter by a marker for its next request. Returns `None` if it does not wait.
pub(crate) fn evict(tx: &mut Transaction<'_>, key: &Key, holder: Holder) -> OpResult<Option<HeldBy>> {
    let entry = if queue::exists(tx.db)? { find(tx, key, holder)? } else { None };
    let Some(Entry { position, .. }) = entry else { return Ok(None) };
    let evicted = waiters(tx, key, position..=position)?.pop();
    if evicted.is_some() {
        tx.execute(Sql::EvictEntry, key, params![bytes_of(holder), tx.after(EVICTION_TTL)])?;
    }
    Ok(evicted)
}

pub(super) fn is_evicted(tx: &mut Transaction<'_>, key: &Key, holder: Holder) -> OpResult<bool> {
    let values = params![bytes_of(holder), tx.now()];
    Ok(queue::exists(tx.db)? && !tx.query(Sql::FindEviction, key, values, |_| Ok(()))?.is_empty())
}
