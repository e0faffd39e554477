//! Decides whether a claim can be granted. It only reads, so that requests and waits share it.
//!
//! A writer that waits without an entry, as a quorum's does, leaves a writer's mark to keep later readers out. The
//! holder of such a mark goes first, because it and the queued readers would otherwise block each other.

use std::time::Duration;

use lock_core::{Claim, HeldBy, Share};
use rusqlite::params;

use crate::client::Transaction;
use crate::error::OpResult;
use crate::layout::keys::Key;
use crate::layout::queue::Entry;
use crate::layout::record::{LiveLease, Row, bytes_of, elapsed};
use crate::layout::statements::Sql;
use crate::protocol::{leases, queue};

/// Waiters and sharers are counted up to this number, unless the decision needs more.
const MAX_COUNTED: i64 = 100;
/// The number of live waiters whose heartbeats are checked, unless the decision needs more.
const MIN_CHECKED: i64 = 4;

pub(crate) enum Admission {
    Free {
        has_entries: bool,
    },
    /// The claim already has this lease, for example after a lost reply.
    Granted(LiveLease),
    Blocked(Blocked),
}

pub(crate) struct Blocked {
    pub(crate) by: HeldBy,
    /// When the obstacle can end without a write.
    pub(crate) ends_in: Duration,
    /// The number of releases that the waiters ahead need.
    pub(crate) turns: u32,
    /// The claim wants an entry. A holder that asks for more than its share gets none.
    pub(crate) queues: bool,
    /// The entry that it has, live or not.
    pub(crate) entry: Option<Entry>,
}

pub(crate) fn evaluate(tx: &mut Transaction<'_>, key: &Key, row: Option<&Row>, claim: &Claim) -> OpResult<Admission> {
    let holder = claim.holder();
    let share = claim.share();
    let lease = row.map_or(Ok(None), |row| own_or_blocking_lease(tx, key, row, claim))?;
    let queues = claim.queues() && lease.as_ref().is_none_or(|lease| lease.holder != holder);
    let mut by = match lease {
        // After a downgrade, the holder's share admits more holders than it now asks for, so it does not count.
        Some(own) if own.holder == holder && (!own.is_sharer || own.share.limit() <= share.limit()) => {
            return Ok(Admission::Granted(own));
        }
        lease => lease.map(|lease| lease.held_by(&tx.realm, tx.now())),
    };
    let has_entries = (queues || by.is_none()) && queue::has_entries(tx, key)?;
    let mark = row.and_then(|row| row.mark);
    // A waiter has both a mark and an entry only if its own share ended during its wait. It and the readers before it then
    // wait for each other, until that mark expires.
    if by.is_none()
        && !share.is_exclusive()
        && let Some(mark) = mark
        && mark.holder != holder
    {
        by = Some(mark.held_by(tx.now()));
    }
    let entry = if has_entries { queue::find(tx, key, holder)? } else { None };
    let position = entry.map(|entry| entry.position);
    // A writer with a mark and no entry goes first, because the queued readers wait for it.
    let has_only_mark = position.is_none() && mark.is_some_and(|mark| mark.holder == holder);
    let is_first = !has_entries || has_only_mark;
    let checked = if by.is_some() { MIN_CHECKED } else { MIN_CHECKED.max(share.limit().into()) };
    let ahead = if is_first { None } else { queue::ahead(tx, key, position, MAX_COUNTED, checked)? };
    let mut blocked = match (by, &ahead) {
        (Some(by), _) => Blocked { ends_in: by.remaining.unwrap_or_default(), by, turns: 0, queues, entry },
        (None, None) => return Ok(Admission::Free { has_entries }),
        (None, Some(ahead)) => match reserved_by(tx, key, claim, position, ahead)? {
            Some((by, ends_in)) => Blocked { ends_in, by, turns: 0, queues, entry },
            None => return Ok(Admission::Free { has_entries }),
        },
    };
    if queues {
        let is_exclusive = row.is_some_and(|row| row.held.is_some());
        let holders = if is_exclusive { 1 } else { count_sharers(tx, key, claim, MAX_COUNTED)?.0 };
        let (waiters, turns) = ahead.map_or((0, 0), |ahead| (ahead.count, ahead.turns));
        let are_all_counted = holders.max(waiters) < MAX_COUNTED;
        blocked.by.ahead = if are_all_counted { u32::try_from(holders + waiters).ok() } else { None };
        blocked.turns = turns;
    }
    Ok(Admission::Blocked(blocked))
}

/// The claim's lease, or else the lease that expires first if the name is full.
fn own_or_blocking_lease(tx: &mut Transaction<'_>, key: &Key, row: &Row, claim: &Claim) -> OpResult<Option<LiveLease>> {
    if row.held.is_some() || !row.is_shared {
        return Ok(row.held.clone());
    }
    let own = leases::sharer(tx, Sql::FindSharer, key, claim.holder())?;
    // Only readers share a lock, and they have no limit.
    if own.is_some() || claim.share() == Share::Read {
        return Ok(own);
    }
    // A name has no more holders than the smallest of their limits.
    let limit = i64::from(claim.share().limit());
    let (others, least) = count_sharers(tx, key, claim, limit)?;
    if others < limit.min(least) { Ok(None) } else { leases::sharer(tx, Sql::FirstOtherSharer, key, claim.holder()) }
}

/// The number of other sharers up to `limit`, and the smallest of their limits.
fn count_sharers(tx: &mut Transaction<'_>, key: &Key, claim: &Claim, limit: i64) -> OpResult<(i64, i64)> {
    let values = params![bytes_of(claim.holder()), tx.now(), limit];
    let mut counts = tx.query(Sql::CountOtherSharers, key, values, |row| Ok(<(i64, i64)>::try_from(row)?))?;
    Ok(counts.pop().unwrap_or((0, i64::MAX)))
}

/// If the name has room only for the waiters `ahead`, returns the strictest of them, and when that can change
/// without a write.
fn reserved_by(
    tx: &mut Transaction<'_>,
    key: &Key,
    claim: &Claim,
    position: Option<i64>,
    ahead: &queue::Ahead,
) -> OpResult<Option<(HeldBy, Duration)>> {
    let limit = i64::from(claim.share().limit());
    // The number of readers does not matter: any other entry has the limit 1.
    let (holders, least) =
        if claim.share() == Share::Read { (0, limit) } else { count_sharers(tx, key, claim, limit)? };
    let is_full = |ahead: &queue::Ahead| holders + ahead.count >= limit.min(least).min(ahead.least);
    let all = if !is_full(ahead) && ahead.count == MAX_COUNTED {
        queue::ahead(tx, key, position, limit, limit)?
    } else {
        None
    };
    let ahead = all.as_ref().unwrap_or(ahead);
    if !is_full(ahead) {
        return Ok(None);
    }
    let sharer = leases::sharer(tx, Sql::FirstOtherSharer, key, claim.holder())?;
    let ends_in = ahead.lapse_in.min(sharer.map_or(Duration::MAX, |lease| elapsed(tx.now(), lease.expires_at)));
    // Its heartbeat may have stopped just now.
    let mut by = queue::waiters(tx, key, ahead.strictest..=ahead.strictest)?.pop().unwrap_or_default();
    by.waiting = true;
    Ok(Some((by, ends_in)))
}
