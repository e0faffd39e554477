//! The tables, the layout version and the migration from layout 1.

use std::path::Path;

use rusqlite::{Connection, ErrorCode, OptionalExtension};

use crate::error::{OpResult, invalid_file};

/// The `application_id` of our files: "leas".
const APPLICATION_ID: i64 = 0x6c65_6173;
/// The layout version of this program.
const SCHEMA_VERSION: i64 = 2;
/// The previous layout, which had no sharers and a single namespace.
const MIGRATED_VERSION: i64 = 1;

/// The tables other than those of [`LEASES`].
const SCHEMA: &str = "
    create table meta (
        id integer primary key check (id = 1),
        realm text not null,
        machine text,
        boot text not null,
        place text
    ) strict;
    create table lease_floor (
        id integer primary key check (id = 1),
        floor integer not null,
        rows integer not null,
        swept text not null
    ) strict;
    insert into lease_floor values (1, 0, 0, '');
";

/// The lease tables. `lease` has a row per name, including its lease if that is exclusive, and `share` has a row per
/// sharer. Free rows stay so that their tokens keep increasing, until the sweep in `protocol/acquire/new_row.rs`
/// removes them.
///
/// `lease` has few columns, because SQLite rewrites the whole row on each change: the flags are one integer (see
/// `record.rs`), and rarely used data has separate tables. Only migrated rows have a `boot`.
const LEASES: &str = "
    create table lease (
        name text not null,
        space integer not null,
        token integer not null,
        holder blob,
        expires_at integer,
        since integer,
        info text,
        flags integer not null default 0,
        value blob,
        boot text,
        primary key (name, space)
    ) strict, without rowid;
    create table mark (
        name text not null,
        space integer not null,
        holder blob not null,
        until integer not null,
        primary key (name, space)
    ) strict, without rowid;
    create table share (
        name text not null,
        space integer not null,
        holder blob not null,
        token integer not null,
        most integer not null,
        expires_at integer not null,
        since integer not null,
        info text,
        flags integer not null default 0,
        value blob,
        primary key (name, space, holder)
    ) strict, without rowid;
    create index share_by_end on share(name, space, expires_at);
";

/// Copies the leases and tokens of layout 1, except for leases of an earlier boot, which that layout ignored on
/// reading. The `revoked` column goes, so the statements of layout 1, which ignore sharers, can grant nothing.
const MIGRATE_LEASES: &str = "
    insert into lease(name, space, token, holder, boot, expires_at, since, info, flags)
        select name, 0, token, iif(boot = (select boot from meta), holder, null), boot, expires_at, since, info, revoked
        from old_lease;
    drop table old_lease;
";

const MISSING_TABLE: &str = "values ('lease'), ('lease_floor'), ('mark'), ('meta'), ('share')
    except select name from sqlite_schema where type = 'table'";

/// The usable kinds of file.
pub(crate) enum FileKind {
    Empty,
    /// Layout 1.
    Old,
    Ours,
}

/// Identifies the file, inside a transaction. It only reads, because the file may belong to another program.
pub(crate) fn kind(path: &Path, db: &Connection) -> OpResult<FileKind> {
    let number = |select: &str| db.query_row(select, [], |row| row.get::<_, i64>(0));
    let application = number("pragma application_id")?;
    let version = number("pragma user_version")?;
    let mismatch = if application == APPLICATION_ID && version == SCHEMA_VERSION {
        let Some(table) = db.query_row(MISSING_TABLE, [], |row| row.get::<_, String>(0)).optional()? else {
            return Ok(FileKind::Ours);
        };
        format!(
            "has no table {table}; stop its users and delete it with its -wal and -shm files, which starts a new realm"
        )
    } else if application == APPLICATION_ID && version == MIGRATED_VERSION {
        if number("select count(*) from sqlite_schema where name = 'share'")? == 0 {
            return Ok(FileKind::Old);
        }
        format!(
            "was changed by another program; set user_version back to {SCHEMA_VERSION}, and keep application data in another file"
        )
    } else if application == APPLICATION_ID && version > SCHEMA_VERSION {
        format!(
            "has the newer layout {version}, but this version supports layout {SCHEMA_VERSION}; upgrade leasehold, or use another file"
        )
    } else if application == APPLICATION_ID {
        format!("has the unknown layout {version} (expected {SCHEMA_VERSION}); use another file")
    } else if application == 0 && version == 0 && number("select count(*) from sqlite_schema")? == 0 {
        return Ok(FileKind::Empty);
    } else {
        "is a database of another program; give the path of a lock file or of a new file".to_owned()
    };
    Err(invalid_file(path, mismatch).into())
}

/// Returns true if the table exists with this column, or with any for `*`.
pub(crate) fn has_column(db: &Connection, table: &str, column: &str) -> rusqlite::Result<bool> {
    // Older versions of rusqlite have no `column_exists`.
    match db.prepare(&format!("select {column} from main.{table}")) {
        Err(error) if matches!(error.sqlite_error_code(), None | Some(ErrorCode::Unknown)) => Ok(false),
        prepared => prepared.map(|_| true),
    }
}

/// Some files with layout 1 have no `meta.place`.
fn has_place_column(db: &Connection) -> rusqlite::Result<bool> {
    db.query_row("select count(*) > 0 from pragma_table_info('meta') where name = 'place'", [], |row| row.get(0))
}

/// Creates the tables in an empty file.
pub(crate) fn create(db: &Connection) -> rusqlite::Result<()> {
    install(db, &format!("{SCHEMA} {LEASES}"))
}

/// Migrates the tables of layout 1.
pub(crate) fn migrate(db: &Connection) -> rusqlite::Result<()> {
    let add_place = if has_place_column(db)? { "" } else { "alter table meta add column place text;" };
    install(db, &format!("{add_place} alter table lease rename to old_lease; {LEASES} {MIGRATE_LEASES}"))
}

fn install(db: &Connection, sql: &str) -> rusqlite::Result<()> {
    db.execute_batch(&format!("{sql} pragma application_id = {APPLICATION_ID}; pragma user_version = {SCHEMA_VERSION}"))
}
