//! The layout of the file, and the check whether a file has it.

use std::path::Path;
use std::time::{Duration, Instant};

use lock_core::{Error, ErrorKind, Filesystem, Realm, Result};
use rusqlite::{Connection, OptionalExtension, params};

use crate::error::{self, OpError};
use crate::machine::Machine;

/// The `application_id` of our files: "leas".
const APPLICATION_ID: i64 = 0x6c65_6173;
/// The layout version of this program.
const SCHEMA_VERSION: i64 = 2;
/// The version before: it had no sharers, and one space of names.
const MIGRATED_VERSION: i64 = 1;

/// The tables beside those of [`LEASES`].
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

/// The tables of the leases: `lease` has a row for each name, with its lease if there is one
/// holder, and `share` one for each holder of a name that has several. Free rows stay, so that their
/// tokens go on rising; the sweep in `tables.rs` removes them when there are many.
///
/// The columns of `lease` are few, since SQLite writes a whole row at each change: the flags are one
/// number (see `row.rs`), and rare things have tables of their own. Only rows that were migrated have
/// a `boot`.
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

/// Takes over the leases and tokens of the version before, which ended those of an earlier boot when
/// it read them. A program of that version which still runs does not know of sharers. It finds no
/// column `revoked`, so that it can go on renewing its leases, and can do nothing else.
const MIGRATE_LEASES: &str = "
    insert into lease(name, space, token, holder, boot, expires_at, since, info, flags)
        select name, 0, token, iif(boot = (select boot from meta), holder, null), boot, expires_at, since, info, revoked
        from old_lease;
    drop table old_lease;
";

/// Presents the version before in today's layout, to this connection only: temporary objects shadow
/// those of the file. The triggers let statements that write be prepared; they run only after
/// [`migrate`].
const OLD_VIEW: &str = "
    pragma temp_store = memory;
    create temp view lease as
        select name, 0 as space, token, iif(boot = '{boot}', holder, null) as holder, expires_at, since, info,
            revoked as flags, null as value
        from main.lease;
    create temp trigger no_insert instead of insert on lease begin select raise(abort, 'not migrated'); end;
    create temp trigger no_update instead of update on lease begin select raise(abort, 'not migrated'); end;
    create temp trigger no_delete instead of delete on lease begin select raise(abort, 'not migrated'); end;
    create temp table mark (name, space, holder, until);
    create temp table share (name, space, holder, token, most, expires_at, since, info, flags, value);
";
const DROP_OLD_VIEW: &str = "drop view temp.lease; drop table temp.mark; drop table temp.share";

/// Ends all leases. Those of an earlier boot ended with it, and their times are of another clock.
const END_LEASES: &str = "
    delete from share;
    delete from mark;
    update lease set holder = null, value = null, flags = 0 where holder is not null or flags <> 0;
";

/// The kind of a file, before anything is written to it.
enum FileKind {
    Empty,
    /// Of the version before.
    Old,
    Ours,
}

/// Checks that the file is ours or empty, and opens its write-ahead log. Waits for other processes
/// until `deadline`.
///
/// With a write-ahead log, readers and a writer do not block each other, and a commit is one write
/// and one sync.
///
/// # Errors
///
/// Invalid configuration if the file is another program's or of a newer layout; else as SQLite
/// says.
pub(crate) fn open_log(path: &Path, db: &Connection, deadline: Instant) -> Result<()> {
    // Two connections that switch to it at the same time get the error "busy" without any wait.
    retry_while_busy(deadline, || {
        read_kind(path, db)?;
        let mode: String = sql(path, db.query_row("pragma journal_mode = wal", [], |row| row.get(0)))?;
        if mode != "wal" {
            let text = format!(
                "cannot enable the write-ahead log for {} (journal mode is {mode}); move it to a local disk",
                path.display()
            );
            return Err(RetryError::Final(Error::invalid_config(text)));
        }
        // A commit is on the disk before it is answered.
        sql(path, db.execute_batch("pragma synchronous = full"))?;
        // The first read of a write-ahead log creates the files beside the lock file.
        read_kind(path, db).map(drop)
    })
}

/// Creates the tables if the file is empty, and records this machine, boot and place. Waits for
/// other processes until `deadline`.
///
/// A file of the version before stays unchanged, since migrating locks out the programs that still
/// use it. It is read through a view, and `true` is returned.
///
/// # Errors
///
/// Invalid configuration if the file is of another machine that is not to be adopted; else as
/// SQLite says.
pub(crate) fn initialize(
    path: &Path,
    db: &Connection,
    machine: &Machine,
    adopt: bool,
    deadline: Instant,
) -> Result<bool> {
    retry_while_busy(deadline, || {
        match read_kind(path, db)? {
            FileKind::Ours if is_recorded(path, db, machine)? => return Ok(false),
            // Otherwise it is refused below, or adopted on request.
            FileKind::Old if machine.shares_clock_with(&last_used(path, db)?) => {
                let view = OLD_VIEW.replace("{boot}", &machine.boot.replace('\'', "''"));
                return sql(path, db.execute_batch(&view)).map(|()| true);
            }
            // Before the tables exist, so that the next process repeats it after a failure.
            FileKind::Empty => sync_directories(path).map_err(RetryError::Final)?,
            _ => {}
        }
        sql(path, db.execute_batch("begin immediate"))?;
        let initialized = record(path, db, machine, adopt);
        let end = if initialized.is_ok() { "commit" } else { "rollback" };
        let ended = sql(path, db.execute_batch(end));
        if ended.is_err() && !db.is_autocommit() {
            let _ = db.execute_batch("rollback");
        }
        initialized.and(ended).map(|()| false)
    })
}

/// SQLite syncs only the file's own directory, which may be as new as the file.
fn sync_directories(path: &Path) -> Result<()> {
    path.canonicalize().and_then(|real| Filesystem::sync_directories(&real)).map_err(|failed| {
        let text = format!("{}: cannot sync its directories: {failed}; check the disk", path.display());
        Error::refused(ErrorKind::Unavailable, text)
    })
}

/// True if the file still has the version before, inside a transaction.
pub(crate) fn is_old(db: &Connection) -> rusqlite::Result<bool> {
    db.query_row("pragma user_version", [], |row| Ok(row.get::<_, i64>(0)? == MIGRATED_VERSION))
}

/// Removes the view of the version before, inside a transaction.
pub(crate) fn drop_old_view(db: &Connection) -> rusqlite::Result<()> {
    db.execute_batch(DROP_OLD_VIEW)
}

/// Migrates a file that was opened with the version before, inside a write transaction.
pub(crate) fn migrate(path: &Path, db: &Connection, machine: &Machine) -> Result<(), OpError> {
    drop_old_view(db)?;
    record(path, db, machine, false).map_err(|(RetryError::Busy(error) | RetryError::Final(error))| error.into())
}

/// The kind of the file, read in a transaction of its own. It only reads: the file may be another
/// program's.
fn read_kind(path: &Path, db: &Connection) -> Result<FileKind, RetryError> {
    // In one transaction, since another process may be creating the tables.
    sql(path, db.execute_batch("begin"))?;
    let found = kind_in_transaction(path, db);
    let ended = sql(path, db.execute_batch("rollback"));
    let found = found?;
    ended.map(|()| found)
}

/// The kind of the file, read inside a transaction.
fn kind_in_transaction(path: &Path, db: &Connection) -> Result<FileKind, RetryError> {
    let number = |pragma: &str| sql(path, db.query_row(pragma, [], |row| row.get::<_, i64>(0)));
    let application = number("pragma application_id")?;
    let version = number("pragma user_version")?;
    let mismatch = if application == APPLICATION_ID && version == SCHEMA_VERSION {
        let Some(table) = sql(path, missing_table(db))? else { return Ok(FileKind::Ours) };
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
    Err(RetryError::Final(Error::invalid_config(format!("{} {mismatch}", path.display()))))
}

/// The first table of this layout that the file lacks.
fn missing_table(db: &Connection) -> rusqlite::Result<Option<String>> {
    const MISSING: &str = "values ('lease'), ('lease_floor'), ('mark'), ('meta'), ('share')
        except select name from sqlite_schema where type = 'table'";
    db.query_row(MISSING, [], |row| row.get(0)).optional()
}

/// True if the file was last used in this boot, and at this place.
fn is_recorded(path: &Path, db: &Connection, machine: &Machine) -> Result<bool, RetryError> {
    let last = last_used(path, db)?;
    Ok(last.boot == machine.boot && last.place == machine.place)
}

/// True if the table has a column for the place; the first files had none.
fn has_place_column(path: &Path, db: &Connection) -> Result<bool, RetryError> {
    let columns = "select count(*) from pragma_table_info('meta') where name = 'place'";
    sql(path, db.query_row(columns, [], |row| Ok(row.get::<_, i64>(0)? > 0)))
}

fn last_used(path: &Path, db: &Connection) -> Result<Machine, RetryError> {
    let read = |row: &rusqlite::Row<'_>| {
        let (id, boot, place): (Option<String>, String, Option<String>) = row.try_into()?;
        Ok(Machine { id: id.map(Into::into), boot: boot.into(), place: place.map(Into::into) })
    };
    let place = if has_place_column(path, db)? { "place" } else { "null" };
    sql(path, db.query_row(&format!("select machine, boot, {place} from meta where id = 1"), [], read))
}

/// Creates or migrates the tables, and records this machine, boot and place, inside a write
/// transaction.
fn record(path: &Path, db: &Connection, machine: &Machine, adopt: bool) -> Result<(), RetryError> {
    let (id, boot, place) = (machine.id.as_deref(), &*machine.boot, machine.place.as_deref());
    match kind_in_transaction(path, db)? {
        FileKind::Empty => {
            sql(path, db.execute_batch(SCHEMA))?;
            sql(path, db.execute_batch(LEASES))?;
            let meta = "insert into meta(id, realm, machine, boot, place) values (1, ?1, ?2, ?3, ?4)";
            sql(path, db.execute(meta, params![Realm::fresh("sqlite").as_str(), id, boot, place]))?;
            return set_version(path, db);
        }
        FileKind::Old => migrate_tables(path, db)?,
        FileKind::Ours => {}
    }
    let last = last_used(path, db)?;
    if last.boot != machine.boot {
        // Also those of another machine, if the file is adopted.
        sql(path, db.execute_batch(END_LEASES))?;
    }
    if machine.shares_clock_with(&last) {
        // The machine stays as recorded: containers of one kernel may have other ids, or none.
        sql(path, db.execute("update meta set boot = ?1, place = ?2", [Some(boot), place]))?;
        return Ok(());
    }
    if !adopt {
        return Err(RetryError::Final(Error::invalid_config(foreign_machine(path, machine, &last))));
    }
    tracing::warn!(path = %path.display(), "adopting a lock file from another machine: ending all its leases and starting a new realm");
    let meta = "update meta set realm = ?1, machine = ?2, boot = ?3, place = ?4";
    sql(path, db.execute(meta, params![Realm::fresh("sqlite").as_str(), id, boot, place]))?;
    Ok(())
}

/// Migrates the tables of the version before. If it is rolled back, nothing was changed.
fn migrate_tables(path: &Path, db: &Connection) -> Result<(), RetryError> {
    if !has_place_column(path, db)? {
        sql(path, db.execute_batch("alter table meta add column place text"))?;
    }
    for step in ["alter table lease rename to old_lease", LEASES, MIGRATE_LEASES] {
        sql(path, db.execute_batch(step))?;
    }
    set_version(path, db)
}

fn set_version(path: &Path, db: &Connection) -> Result<(), RetryError> {
    let version = format!("pragma application_id = {APPLICATION_ID}; pragma user_version = {SCHEMA_VERSION}");
    sql(path, db.execute_batch(&version))
}

fn foreign_machine(path: &Path, here: &Machine, last: &Machine) -> String {
    let id_text = |machine: &Machine| machine.id.as_deref().unwrap_or("none").to_owned();
    let copied = match (&here.id, &last.id) {
        (Some(_), Some(_)) => "",
        _ => ", or is a copy from before a reboot",
    };
    format!(
        "{} was last used on another machine (machine id {}, here {}){copied}, so its lease times are not valid here; stop all processes that use it there, then open it once with ?machine=adopt to end its leases and start a new realm",
        path.display(),
        id_text(last),
        id_text(here)
    )
}

/// The error of an attempt to open.
enum RetryError {
    /// Another process blocks access; the error if it does so until the deadline.
    Busy(Error),
    Final(Error),
}

fn sql<T>(path: &Path, result: rusqlite::Result<T>) -> Result<T, RetryError> {
    result.map_err(|failed| match error::is_busy(&failed) {
        true => RetryError::Busy(error::classify_open(path, failed)),
        false => RetryError::Final(error::classify_open(path, failed)),
    })
}

fn retry_while_busy<T>(deadline: Instant, mut attempt: impl FnMut() -> Result<T, RetryError>) -> Result<T> {
    let mut pause = Duration::from_micros(200);
    loop {
        match attempt() {
            Ok(done) => return Ok(done),
            Err(RetryError::Final(error)) => return Err(error),
            Err(RetryError::Busy(error)) if Instant::now() >= deadline => return Err(error),
            Err(RetryError::Busy(_)) => {}
        }
        std::thread::sleep(pause);
        pause = (pause * 2).min(Duration::from_millis(5));
    }
}
