//! Reads and writes of leases that several steps share.
//!
//! All leases belong to this boot: those of an earlier boot are ended when the file is first opened.

use std::time::Duration;

use lock_core::{FencingToken, Holder, Lease, Retention};
use rusqlite::params;

use crate::client::Transaction;
use crate::error::OpResult;
use crate::layout::keys::Key;
use crate::layout::record::{LiveLease, Mark, Row, bytes_of};
use crate::layout::statements::Sql;

/// Reads the row of a name, with its mark.
pub(crate) fn find(tx: &mut Transaction<'_>, key: &Key) -> OpResult<Option<Row>> {
    let now = tx.now();
    let mut row = tx.query(Sql::Find, key, &[], |row| Row::read(row, 0, key.space, now))?.pop();
    if let Some(row) = row.as_mut().filter(|row| row.is_shared) {
        row.mark = tx.query(Sql::FindMark, key, params![now], Mark::read)?.pop();
    }
    Ok(row)
}

/// Reads the row of a name and the lease of `holder`, if it has one.
pub(crate) fn find_held(tx: &mut Transaction<'_>, key: &Key, holder: Holder) -> OpResult<Option<(Row, LiveLease)>> {
    let Some(row) = find(tx, key)? else { return Ok(None) };
    Ok(lease_of(tx, key, &row, holder)?.map(|lease| (row, lease)))
}

/// The exclusive or shared lease of `holder`.
pub(super) fn lease_of(tx: &mut Transaction<'_>, key: &Key, row: &Row, holder: Holder) -> OpResult<Option<LiveLease>> {
    match row.lease_of(holder) {
        None if row.is_shared => sharer(tx, Sql::FindSharer, key, holder),
        lease => Ok(lease.cloned()),
    }
}

/// Runs [`Sql::FindSharer`] or [`Sql::FirstOtherSharer`].
pub(super) fn sharer(tx: &mut Transaction<'_>, sql: Sql, key: &Key, holder: Holder) -> OpResult<Option<LiveLease>> {
    Ok(tx.query(sql, key, params![bytes_of(holder), tx.now()], |row| LiveLease::read_sharer(row, key.space))?.pop())
}

/// Extends the lease of `holder` to a full TTL from now. Returns false if it has none.
pub(super) fn extend(
    tx: &mut Transaction<'_>,
    key: &Key,
    holder: Holder,
    ttl: Duration,
    shared: bool,
) -> OpResult<bool> {
    let values = params![bytes_of(holder), tx.after(ttl), tx.now()];
    Ok(shared && tx.execute(Sql::ExtendSharer, key, values)? || tx.execute(Sql::Extend, key, values)?)
}

/// What blocks a name after its lease has ended.
pub(crate) struct Placeholder {
    pub(crate) until: i64,
    /// Replaces the lease's `info`.
    pub(crate) info: Option<String>,
}

/// Ends a lease. A placeholder keeps its place, with `token`. For an exclusive lease, `token` also becomes the last
/// token of the name.
pub(crate) fn end(
    tx: &mut Transaction<'_>,
    key: &Key,
    lease: &LiveLease,
    token: i64,
    placeholder: Option<Placeholder>,
) -> OpResult<()> {
    let holder = bytes_of(lease.holder);
    let nobody = || bytes_of(Holder::fresh());
    match (lease.is_sharer, placeholder) {
        (false, None) => tx.execute(Sql::Free, key, params![token])?,
        (false, Some(Placeholder { until, info })) => {
            tx.execute(Sql::Vacate, key, params![token, nobody(), until, info])?
        }
        (true, None) => tx.execute(Sql::DeleteSharer, key, params![holder])?,
        (true, Some(Placeholder { until, info })) => {
            tx.execute(Sql::VacateSharer, key, params![holder, token, nobody(), until, info])?
        }
    };
    Ok(())
}

/// Removes expired sharers and the mark once `holder` has the name exclusively. Another holder's mark stays.
pub(super) fn clear_sharers(tx: &mut Transaction<'_>, key: &Key, row: &Row, holder: Holder) -> OpResult<()> {
    tx.execute(Sql::DeleteEndedSharers, key, params![tx.now()])?;
    if row.mark_of_another(holder).is_none() {
        tx.execute(Sql::DeleteMark, key, &[])?;
    }
    Ok(())
}

pub(crate) fn fencing_token(tx: &Transaction<'_>, number: i64) -> FencingToken {
    FencingToken::new(tx.realm.clone(), number.unsigned_abs())
}

pub(super) fn granted(tx: &Transaction<'_>, ttl: Duration, token: i64) -> Lease {
    Lease::new(ttl, Some(fencing_token(tx, token)), Retention::Complete)
}
