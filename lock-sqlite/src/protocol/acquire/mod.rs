//! Requests a name or a share of it.

pub(super) mod admission;
mod new_row;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use lock_core::kit::evicted_waiter;
use lock_core::{Attempt, Claim, Contention, Result};
use rusqlite::params;

use self::admission::{Admission, Blocked, evaluate};
use super::{leases, queue};
use crate::client::{Client, Heartbeat, OpKind, Transaction};
use crate::error::OpResult;
use crate::layout::keys::Key;
use crate::layout::record::{Mark, Row, bytes_of, elapsed};
use crate::layout::statements::Sql;

/// A claim has this state once it has been refused. The flag is set by each refusal, and cleared when a wait ends.
///
/// While it is set, the next request will probably be refused too, and starts without a sync. That is only a prediction.
pub(super) struct IsBlocked(pub(super) AtomicBool);

pub(crate) async fn request(client: &Client, claim: &Claim) -> Result<Attempt> {
    let is_blocked =
        claim.store_state_if_any::<IsBlocked>().is_some_and(|state| state.0.swap(false, Ordering::Relaxed));
    let kind = if is_blocked { OpKind::UnsyncedRequest } else { OpKind::Request };
    let key = Key::of(claim);
    let owned = claim.clone();
    let gives_up_at = Instant::now() + client.busy_timeout / 2;
    Ok(match client.try_run(kind, move |tx| attempt(tx, &key, &owned, gives_up_at)).await? {
        Attempt::Held(held) => {
            claim.store_state(|| IsBlocked(AtomicBool::new(true))).0.store(true, Ordering::Relaxed);
            Attempt::Held(held.polled_every(client.poll_interval))
        }
        granted => {
            if claim.queues() {
                Heartbeat::of(client.inode, &Key::of(claim), claim.holder()).stop();
            }
            granted
        }
    })
}

/// Returns `None` if it needs to write and this is a read transaction. From `gives_up_at` on, a blocked claim is
/// answered without its entry and mark instead, so that a stalled writer does not turn contention into an error.
fn attempt(tx: &mut Transaction<'_>, key: &Key, claim: &Claim, gives_up_at: Instant) -> OpResult<Option<Attempt>> {
    // A new claim of the same holder is not evicted.
    if claim.store_state_if_any::<IsBlocked>().is_some() && queue::is_evicted(tx, key, claim.holder())? {
        return Err(evicted_waiter(claim.name()).into());
    }
    let row = leases::find(tx, key)?;
    let admission = evaluate(tx, key, row.as_ref(), claim)?;
    tx.needs_sync |= !matches!(admission, Admission::Blocked(_));
    let token = match admission {
        Admission::Blocked(blocked) => {
            let mark = row.and_then(|row| row.mark);
            let write = pending_write(tx, key, claim, mark, &blocked);
            if write.is_some() && !tx.writes && Instant::now() < gives_up_at {
                return Ok(None);
            }
            let is_queued = match write {
                Some(Write::Entry { has_heartbeat }) if tx.writes => queue::enter(tx, key, claim, has_heartbeat)?,
                _ => blocked.queues,
            };
            return Ok(Some(Attempt::Held(refuse(tx, key, mark, claim, blocked, is_queued)?)));
        }
        _ if !tx.writes => return Ok(None),
        Admission::Granted(own) => {
            leases::extend(tx, key, own.holder, claim.ttl(), own.is_sharer)?;
            own.token
        }
        Admission::Free { has_entries } => {
            let token = grant(tx, key, row.as_ref(), claim, claim.share().is_exclusive())?;
            if has_entries {
                queue::serve(tx, key, claim.holder())?;
            }
            token
        }
    };
    Ok(Some(Attempt::Granted(leases::granted(tx, claim.ttl(), token))))
}

/// What a blocked claim must store, so that later claims do not pass it.
enum Write {
    /// Its queue entry, which is missing or outdated.
    Entry { has_heartbeat: bool },
    /// The mark of a writer that is not queued. [`refuse`] stores it.
    Mark,
}

/// Extends the heartbeat of a claim that queues, which needs no write transaction, and returns what does need one.
fn pending_write(
    tx: &Transaction<'_>,
    key: &Key,
    claim: &Claim,
    mark: Option<Mark>,
    blocked: &Blocked,
) -> Option<Write> {
    if !blocked.queues {
        let needs_mark = wants_mark(claim, mark, blocked) && is_mark_due(tx, claim, mark);
        return needs_mark.then_some(Write::Mark);
    }
    let has_heartbeat = queue::beat(tx, key, claim);
    // Without a heartbeat, only a write keeps the entry alive.
    if has_heartbeat && blocked.entry.is_some_and(|entry| queue::is_current(tx, &entry, claim)) {
        return None;
    }
    Some(Write::Entry { has_heartbeat })
}

/// Answers a blocked claim. In a write transaction it also leaves the mark of a writer that is not queued.
fn refuse(
    tx: &mut Transaction<'_>,
    key: &Key,
    mark: Option<Mark>,
    claim: &Claim,
    blocked: Blocked,
    is_queued: bool,
) -> OpResult<Contention> {
    let mut retry_after = blocked.ends_in;
    if !is_queued && wants_mark(claim, mark, &blocked) {
        let interval = mark_interval(claim);
        if tx.writes && is_mark_due(tx, claim, mark) {
            tx.execute(Sql::SetMark, key, params![bytes_of(claim.holder()), tx.after(interval * 2)])?;
        }
        retry_after = retry_after.min(interval);
    }
    // The version is the time of the retry, so that a wait can tell when the obstacle will end sooner.
    let held = Contention::new(blocked.by, retry_after).with_version(tx.after(retry_after).unsigned_abs());
    Ok(if is_queued { held.with_leased_entry() } else { held })
}

/// An exclusive waiter that is or was blocked by sharers must keep later sharers out. Without a queue entry, as in a
/// quorum, it does so with a mark.
pub(super) fn wants_mark(claim: &Claim, mark: Option<Mark>, blocked: &Blocked) -> bool {
    let is_shared = blocked.by.token.is_some() && !blocked.by.share.is_exclusive();
    let has_mark = mark.is_some_and(|mark| mark.holder == claim.holder());
    claim.leaves_mark() && claim.share().is_exclusive() && (has_mark || is_shared)
}

/// A mark lasts for two of these retry intervals.
fn mark_interval(claim: &Claim) -> Duration {
    claim.ttl() / 3
}

/// A fresh mark is not rewritten, because each write makes the waiters of all names check again.
fn is_mark_due(tx: &Transaction<'_>, claim: &Claim, mark: Option<Mark>) -> bool {
    let is_old = |mark: Mark| elapsed(tx.now(), mark.until) <= mark_interval(claim) * 3 / 2;
    mark.is_none_or(|mark| mark.holder == claim.holder() && is_old(mark))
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
    let holder = claim.holder();
    let now = tx.now();
    let (sql, flags_or_limit) = if whole {
        (if row.is_some() { Sql::Grant } else { Sql::Insert }, Row::exclusive_flags(row, holder, claim.share()))
    } else {
        tx.execute(if row.is_some() { Sql::ShareName } else { Sql::InsertSharedName }, key, params![token])?;
        tx.execute(Sql::DeleteEndedSharers, key, params![now])?;
        (Sql::InsertSharer, claim.share().limit().into())
    };
    let info = serde_json::to_string(claim.info()).unwrap_or_default();
    let value = claim.value();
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
