//! Bookkeeping for a name that has no row: its first token, and the sweep that bounds the table's size.
//!
//! A row outlives its lease to keep the token. In a large table, each new name deletes a few free rows, after raising
//! the floor to their tokens. New rows start above the floor.
//!
//! `lease_floor` also counts the rows. Before a name gets a row, the store compares that count with the table if
//! another connection has written since the last comparison. A shortfall means that rows were deleted by hand, and
//! starts a new realm. Above 1,000 rows the comparison runs at most every 100 ms, so a token can repeat for that long
//! before the realm changes.

use lock_core::Space;
use rusqlite::{OptionalExtension, params};

use crate::client::Transaction;
use crate::error::{OpError, OpResult, corrupt};
use crate::layout::record::Row;
use crate::layout::statements::Sql;
use crate::protocol::realm;

/// Above this many rows, held or free, each new name triggers a sweep.
const MAX_UNSWEPT_ROWS: i64 = 10_000;
/// The rows that a sweep visits: more than one, so that the table shrinks, and few enough for a short transaction.
const SWEEP_ROWS: i64 = 16;

/// Counts one more row. Returns its first token and, if a sweep is due, the name at which it starts.
pub(super) fn count(tx: &mut Transaction<'_>) -> OpResult<(i64, Option<String>)> {
    let counted = tx.statement(Sql::CountRow)?.query_row([], |row| <(i64, i64, String)>::try_from(row)).optional()?;
    let (floor, rows, swept) = counted.ok_or_else(|| corrupt("an invalid or exhausted token floor"))?;
    realm::check_for_lost_rows(tx, rows - 1)?;
    Ok((floor + 1, (rows > MAX_UNSWEPT_ROWS).then_some(swept)))
}

/// Deletes the free rows among the next few, and raises the floor to their tokens so that these keep increasing.
pub(super) fn sweep(tx: &mut Transaction<'_>, from: &str) -> OpResult<()> {
    let now = tx.now();
    let mut visited = 0;
    let mut last = String::new();
    let mut highest = 0;
    let mut free = Vec::new();
    let mut rows = tx.statement(Sql::Sweep)?.query(params![from, SWEEP_ROWS, now])?;
    while let Some(found) = rows.next()? {
        visited += 1;
        last = found.get(0)?;
        let space: i64 = found.get(1)?;
        let is_shared: bool = found.get(2)?;
        match Row::read(found, 3, Space::Locks, now) {
            Ok(Row { token, held: None, .. }) if !is_shared => {
                highest = highest.max(token);
                free.push((last.clone(), space));
            }
            // A corrupt row is kept, and a request for its name reports it.
            Ok(_) | Err(OpError::Refused(_)) => {}
            Err(error) => return Err(error),
        }
    }
    drop(rows);
    let next = if visited < SWEEP_ROWS { "" } else { &last };
    tx.statement(Sql::RaiseFloor)?.execute(params![highest, free.len() as i64, next])?;
    for (name, space) in &free {
        tx.statement(Sql::Delete)?.execute(params![name, space])?;
        tx.statement(Sql::DeleteEndedSharers)?.execute(params![name, space, now])?;
        tx.statement(Sql::DeleteMark)?.execute(params![name, space])?;
    }
    Ok(())
}
