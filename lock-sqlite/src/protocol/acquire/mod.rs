//! Requests a name or a share of it.

mod new_row;

use std::sync::atomic::{AtomicBool, Ordering};

use lock_core::{Attempt, Claim, Contention, HeldBy, Result, Share};
use rusqlite::params;

use super::leases;
use crate::client::{Client, OpKind, Transaction};
use crate::error::OpResult;
use crate::layout::keys::Key;
use crate::layout::record::{LiveLease, Mark, Row, bytes_of, elapsed};
use crate::layout::statements::Sql;

enum Standing {
    Free,
    /// The claim already has this lease, for example after a lost reply.
    Granted(LiveLease),
    Blocked(HeldBy),
}

pub(crate) async fn request(client: &Client, claim: &Claim) -> Result<Attempt> {
    // A waiter reads first, so that its retries do not compete with the holder's renewals for the write lock.
    let was_held = claim.store_state(|| AtomicBool::new(false));
    let kind = if was_held.load(Ordering::Relaxed) { OpKind::LikelyRead } else { OpKind::LikelyWrite };
    let (key, claim) = (Key::of(claim), claim.clone());
    let attempt = client.try_run(kind, move |tx| attempt(tx, &key, &claim)).await?;
    was_held.store(matches!(attempt, Attempt::Held(_)), Ordering::Relaxed);
    Ok(match attempt {
        Attempt::Held(held) => Attempt::Held(held.polled_every(client.poll_interval)),
        granted => granted,
    })
}

/// Returns `None` if it needs to write and this is a read transaction.
fn attempt(tx: &mut Transaction<'_>, key: &Key, claim: &Claim) -> OpResult<Option<Attempt>> {
    let row = leases::find(tx, key)?;
    let token = match row.as_ref().map_or(Ok(Standing::Free), |row| standing(tx, key, row, claim))? {
        Standing::Blocked(by) => return blocked(tx, key, row.and_then(|row| row.mark), claim, by),
        _ if !tx.writes => return Ok(None),
        Standing::Granted(own) => {
            leases::extend(tx, key, own.holder, claim.ttl(), own.is_sharer)?;
            own.token
        }
        Standing::Free => grant(tx, key, row.as_ref(), claim, claim.share().is_exclusive())?,
    };
    Ok(Some(Attempt::Granted(leases::granted(tx, claim.ttl(), token))))
}

fn standing(tx: &mut Transaction<'_>, key: &Key, row: &Row, claim: &Claim) -> OpResult<Standing> {
    let (holder, share) = (claim.holder(), claim.share());
    let lease = match &row.held {
        Some(held) => Some(held.clone()),
        None if !row.is_shared => return Ok(Standing::Free),
        None => match leases::sharer(tx, Sql::FindSharer, key, holder)? {
            None => blocking_sharer(tx, key, claim)?,
            own => own,
        },
    };
    Ok(match (lease, row.mark_of_another(holder)) {
        // After a downgrade, the holder's share admits more holders than it now asks for, so it does not count.
        (Some(own), _) if own.holder == holder && (!own.is_sharer || own.share.limit() <= share.limit()) => {
            Standing::Granted(own)
        }
        (Some(lease), _) => Standing::Blocked(lease.held_by(&tx.realm, tx.now())),
        (None, Some(mark)) if !share.is_exclusive() => Standing::Blocked(mark.held_by(tx.now())),
        (None, _) => Standing::Free,
    })
}

/// The sharer that expires first, if the name is full. A name has no more holders than the smallest of their limits.
fn blocking_sharer(tx: &mut Transaction<'_>, key: &Key, claim: &Claim) -> OpResult<Option<LiveLease>> {
    // Only readers share a lock, and they have no limit.
    if claim.share() == Share::Read {
        return Ok(None);
    }
    let Some(first) = leases::sharer(tx, Sql::FirstOtherSharer, key, claim.holder())? else { return Ok(None) };
    let limit = i64::from(claim.share().limit());
    let values = params![bytes_of(claim.holder()), tx.now(), limit];
    let counts = tx.query(Sql::CountOtherSharers, key, values, |row| Ok(<(i64, i64)>::try_from(row)?))?;
    Ok(counts.iter().any(|&(others, least)| others >= limit.min(least)).then_some(first))
}

/// Answers a blocked claim. An exclusive waiter that is or was blocked by sharers keeps later sharers out with a mark.
fn blocked(
    tx: &mut Transaction<'_>,
    key: &Key,
    mark: Option<Mark>,
    claim: &Claim,
    by: HeldBy,
) -> OpResult<Option<Attempt>> {
    let (holder, mut retry_after) = (claim.holder(), by.remaining.unwrap_or_default());
    let has_mark = mark.is_some_and(|mark| mark.holder == holder);
    if claim.queues() && claim.share().is_exclusive() && (has_mark || !by.share.is_exclusive()) {
        // A mark lasts for two retry intervals. A fresh one is not rewritten: each write wakes all waiters, and two
        // of them would wake each other forever.
        let interval = claim.ttl() / 3;
        if mark.is_none_or(|mark| has_mark && elapsed(tx.now(), mark.until) <= interval * 3 / 2) {
            if !tx.writes {
                return Ok(None);
            }
            tx.execute(Sql::SetMark, key, params![bytes_of(holder), tx.after(interval * 2)])?;
        }
        retry_after = retry_after.min(interval);
    }
    Ok(Some(Attempt::Held(Contention::new(by, retry_after).with_version(tx.version()?))))
}

/// Grants the whole name, or a share of it, and returns the new token.
pub(super) fn grant(
    tx: &mut Transaction<'_>,
    key: &Key,
    row: Option<&Row>,
    claim: &Claim,
    whole: bool,
) -> OpResult<i64> {
    let (token, sweep_from) = match row {
        Some(row) => (row.next_token()?, None),
        None => new_row::count(tx)?,
    };
    let (holder, now) = (claim.holder(), tx.now());
    let (sql, flags_or_limit) = if whole {
        (if row.is_some() { Sql::Grant } else { Sql::Insert }, Row::exclusive_flags(row, holder, claim.share()))
    } else {
        tx.execute(if row.is_some() { Sql::ShareName } else { Sql::InsertSharedName }, key, params![token])?;
        tx.execute(Sql::DeleteEndedSharers, key, params![now])?;
        (Sql::InsertSharer, claim.share().limit().into())
    };
    let (info, value) = (serde_json::to_string(claim.info()).unwrap_or_default(), claim.value());
    let until = tx.after(claim.ttl());
    tx.execute(sql, key, params![token, bytes_of(holder), until, now, info, value.as_deref(), flags_or_limit])?;
    if let Some(row) = row.filter(|row| whole && row.is_shared) {
        leases::clear_sharers(tx, key, row, holder)?;
    }
    if let Some(from) = sweep_from {
        new_row::sweep(tx, &from)?;
    }
    Ok(token)
}
