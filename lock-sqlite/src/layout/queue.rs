//! The table of waiters. The first waiter creates it.

use std::num::NonZeroU32;

use lock_core::{HeldBy, Holder, HolderInfo, Share, Space};
use rusqlite::{Connection, Error as SqliteError, Row as Columns};

use super::record::{elapsed, holder_of};
use super::schema::has_column;
use crate::error::OpResult;

/// Each entry records its boot, because the table is not cleared after a reboot.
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

/// The columns that [`Entry::read`] decodes, followed by those that only [`read_waiter`] needs.
pub(crate) const ENTRY_COLUMNS: &str =
    r#"holder, most, lapses_at, position, coalesce(info glob '*"heartbeat":true*', 0), writes, since, info"#;

/// An entry of the queue.
#[derive(Clone, Copy)]
pub(crate) struct Entry {
    pub(crate) holder: Holder,
    pub(crate) limit: u32,
    pub(crate) lapses_at: i64,
    pub(crate) position: i64,
    /// It also lapses with its waiter's heartbeat.
    pub(crate) has_heartbeat: bool,
}

impl Entry {
    pub(crate) fn read(row: &Columns<'_>) -> OpResult<Entry> {
        let holder = holder_of(row.get_ref(0)?.as_blob().map_err(SqliteError::from)?)?;
        Ok(Entry {
            holder,
            limit: row.get(1)?,
            lapses_at: row.get(2)?,
            position: row.get(3)?,
            has_heartbeat: row.get(4)?,
        })
    }
}

/// The `info` of an entry. Quoting keeps a user's text from imitating the field `heartbeat`.
pub(crate) fn entry_info(info: &HolderInfo, has_heartbeat: bool) -> String {
    let mut json = serde_json::to_value(info).unwrap_or_default();
    if has_heartbeat && let Some(fields) = json.as_object_mut() {
        fields.insert("heartbeat".to_owned(), true.into());
    }
    json.to_string()
}

/// Returns true if the file has the table.
pub(crate) fn exists(db: &Connection) -> rusqlite::Result<bool> {
    has_column(db, "queue", "lapses_at")
}

/// Returns true unless another program's table or view has taken the name.
pub(crate) fn is_usable(db: &Connection) -> rusqlite::Result<bool> {
    let is_free = "select count(*) = 0 from sqlite_schema where name = 'queue' collate nocase";
    Ok(db.query_row(is_free, [], |row| row.get(0))? || exists(db)?)
}

/// Describes the waiter of an entry. `held_for` is how long it has waited.
pub(crate) fn read_waiter(row: &Columns<'_>, entry: &Entry, space: Space, now: i64) -> OpResult<HeldBy> {
    let mut by = HeldBy::holder(entry.holder);
    let most = entry.limit;
    let writes: bool = row.get(5)?;
    by.share = match space {
        Space::Permits => Share::Permit(NonZeroU32::new(most).unwrap_or(NonZeroU32::MIN)),
        Space::Locks if most > 1 => Share::Read,
        Space::Locks if writes => Share::Write,
        Space::Locks => Share::Lock,
    };
    by.held_for = Some(elapsed(row.get(6)?, now));
    by.waiting = true;
    by.info = row.get::<_, Option<String>>(7)?.and_then(|info| serde_json::from_str(&info).ok());
    Ok(by)
}
