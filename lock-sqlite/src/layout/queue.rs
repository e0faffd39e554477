//! The table of waiters. The first waiter creates it, and earlier releases ignore it.

use std::num::NonZeroU32;

use lock_core::{HeldBy, Share, Space};
use rusqlite::{Connection, Error as SqliteError, Row as Columns};

use super::record::{elapsed, holder_of};
use super::schema::has_column;
use crate::error::OpResult;

/// Each entry records its boot, because an earlier release that opens the file after a reboot does not clear the table.
pub(crate) const CREATE: &str = "
    create table if not exists queue (
        name text not null,
        space integer not null,
        position integer not null,
        holder blob not null,
        most integer not null,
        writes integer not null,
        since integer not null,
        lapses_at integer not null,
        info text,
        boot text not null,
        primary key (name, space, position),
        unique (name, space, holder)
    ) strict, without rowid
";

/// The columns that [`read_waiter`] decodes.
pub(crate) const WAITER_COLUMNS: &str = "holder, most, writes, since, lapses_at, info";

/// Returns true if the file has the table.
pub(crate) fn exists(db: &Connection) -> rusqlite::Result<bool> {
    has_column(db, "queue", "lapses_at")
}

/// Returns true unless another program's table or view has taken the name.
pub(crate) fn is_usable(db: &Connection) -> rusqlite::Result<bool> {
    let is_free = "select count(*) = 0 from sqlite_schema where name = 'queue' collate nocase";
    Ok(db.query_row(is_free, [], |row| row.get(0))? || exists(db)?)
}

/// Describes a waiter. `held_for` is how long it has waited, and `remaining` when its entry lapses.
pub(crate) fn read_waiter(row: &Columns<'_>, space: Space, now: i64) -> OpResult<HeldBy> {
    let mut by = HeldBy::holder(holder_of(row.get_ref(0)?.as_blob().map_err(SqliteError::from)?)?);
    let (most, writes): (u32, bool) = (row.get(1)?, row.get(2)?);
    by.share = match space {
        Space::Permits => Share::Permit(NonZeroU32::new(most).unwrap_or(NonZeroU32::MIN)),
        Space::Locks if most > 1 => Share::Read,
        Space::Locks if writes => Share::Write,
        Space::Locks => Share::Lock,
    };
    by.held_for = Some(elapsed(row.get(3)?, now));
    by.remaining = Some(elapsed(now, row.get(4)?));
    by.info = row.get::<_, Option<String>>(5)?.and_then(|info| serde_json::from_str(&info).ok());
    Ok(by)
}
