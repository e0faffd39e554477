//! Notices a reboot on Windows, which documents no boot ID.
//!
//! Each write stores its time. The clock never goes back within a boot, so an earlier reading proves a reboot. Unlike
//! a guessed boot ID, this cannot end the lease of a running holder.
//!
//! For example, the last write grants a lease of 30 s, 100 s after a boot. If the file is first opened 50 s into the
//! next boot, that lease is ended. At 110 s the reboot goes unnoticed, and the lease lasts another 20 s. It never lasts
//! longer than it had left at the last write.

use rusqlite::{Connection, Transaction, TransactionBehavior};

use crate::client::system::boot_time;
use crate::error::OpResult;
use crate::layout::{queue, reboot};

const CREATE_TABLE: &str = "create table if not exists last_write (id integer primary key, at integer not null) strict";

/// Readings of different threads can be out of order by one tick of the counter. This is far longer than a tick.
const MAX_DISORDER_NANOS: i64 = 1_000_000;

/// Stores the time of the current write transaction.
pub(super) fn note_write(db: &Connection, now: i64) -> rusqlite::Result<()> {
    db.execute("replace into last_write(id, at) values (1, ?1)", [now]).map(drop)
}

/// Ends all leases and queue entries if the clock has restarted. Every connection calls this before its first request.
pub(super) fn end_earlier_leases(db: &Connection) -> OpResult<()> {
    db.execute_batch(CREATE_TABLE)?;
    if !has_restarted(db)? {
        return Ok(());
    }
    let transaction = Transaction::new_unchecked(db, TransactionBehavior::Immediate)?;
    // Another process may have done this meanwhile, and granted a lease.
    if has_restarted(db)? {
        reboot::end_leases(db, boot_time())?;
        if queue::exists(db)? {
            db.execute_batch("delete from queue")?;
        }
        note_write(db, boot_time())?;
    }
    Ok(transaction.commit()?)
}

fn has_restarted(db: &Connection) -> rusqlite::Result<bool> {
    // Read the file before the clock. Otherwise a write in between would look like a reboot.
    let last_write: i64 = db.query_row("select coalesce(max(at), 0) from last_write", [], |row| row.get(0))?;
    Ok(boot_time() < last_write.saturating_sub(MAX_DISORDER_NANOS))
}
