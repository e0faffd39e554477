//! [`Tables`]: the tables inside one transaction.

mod lost_rows;
mod runs;
mod sharers;

use std::sync::Arc;
use std::time::Duration;

use lock_core::{Claim, Error, FencingToken, HeldBy, Holder, LockName, Realm, Share, Space};
use rusqlite::{Connection, OptionalExtension, params};

use crate::error::{OpError, corrupt};
use crate::key::{Key, space_number};
use crate::open_file::OpenFile;
use crate::row::{LiveLease, Row, VACANT, WRITES, deadline_after};
use crate::schema;
use crate::share_statements::ShareStatements;
use crate::shared::Shared;
use crate::statements::Statements;
use crate::system::boot_time;

/// Number of rows, held or free, above which each new name triggers a sweep of free rows.
const MAX_UNSWEPT_ROWS: i64 = 10_000;
/// Number of rows that a sweep visits: more than the one row that caused it, so that the table
/// shrinks, and few enough for a short transaction.
const SWEEP_ROWS: i64 = 16;

/// Each commit waits for the disk.
const SYNC_ALL: &str = "pragma synchronous = full";
/// Only merging the log into the file waits for the disk. What is committed is in the log in its
/// order, so that a power loss can only undo the last commits.
const SYNC_MERGES: &str = "pragma synchronous = normal";

/// The tables inside one transaction.
///
/// The methods are for use inside a transaction, begun with [`begin_read`](Tables::begin_look) or
/// [`begin_write`](Tables::begin_write).
pub(crate) struct Tables<'c> {
    db: &'c Connection,
    file: &'c OpenFile,
    /// The file has the previous layout, and is read through a view.
    is_old: bool,
    shared: Arc<Shared>,
    /// The start of this transaction, on the boot-time clock.
    now: i64,
    realm: Realm,
    /// Commits are synced.
    is_synced: bool,
    /// `PRAGMA data_version` when it was last read: it changes when another connection commits.
    version: i64,
    /// After this transaction a waiter may be granted, now or earlier than it was told.
    lets_in: bool,
    /// This transaction added a row to many others: the end of the last sweep, for the next one.
    sweep_from: Option<String>,
    /// The `version` and the time at which no row was last found missing.
    counted: Option<(i64, i64)>,
    statements: Statements<'c>,
    sharers: ShareStatements<'c>,
}

/// Facts about the tables and the settings of the connection, for operators.
pub(crate) struct TableFacts {
    pub(crate) journal_mode: String,
    /// Number of rows, free ones included.
    pub(crate) rows: i64,
    pub(crate) held: i64,
    pub(crate) realm: Realm,
}

impl<'c> Tables<'c> {
    pub(crate) fn new(file: &'c OpenFile, shared: Arc<Shared>) -> rusqlite::Result<Tables<'c>> {
        let db = &file.connection;
        Ok(Tables {
            db,
            file,
            is_old: file.was_old,
            shared,
            now: 0,
            realm: Realm::new(""),
            is_synced: true,
            version: 0,
            lets_in: false,
            sweep_from: None,
            counted: None,
            statements: Statements::prepare(db)?,
            sharers: ShareStatements::prepare(db)?,
        })
    }

    /// Begins a transaction that reads a snapshot.
    pub(crate) fn begin_read(&mut self) -> Result<(), OpError> {
        self.roll_back();
        self.begin(false)
    }

    /// Migrates a file of the previous layout, in a transaction of its own.
    pub(crate) fn migrate(&mut self) -> Result<(), OpError> {
        if self.is_old {
            self.begin_write(true)?;
            if self.is_old {
                schema::migrate(self.file.path(), self.db, &self.file.machine)?;
            }
            self.statements.commit.execute([])?;
            self.is_old = false;
        }
        Ok(())
    }

    /// Begins a transaction that writes; no other process writes meanwhile. Its commit is on the disk
    /// if it `is_synced`; otherwise only once a later one is.
    pub(crate) fn begin_write(&mut self, is_synced: bool) -> Result<(), OpError> {
        self.roll_back();
        self.sync_commits(is_synced)?;
        self.begin(true)
    }

    fn begin(&mut self, writes: bool) -> Result<(), OpError> {
        if writes { &mut self.statements.begin_write } else { &mut self.statements.begin_read }.execute([])?;
        if self.is_old && !schema::is_old(self.db)? {
            // Another process has migrated the file.
            schema::drop_old_view(self.db)?;
            self.statements.commit.execute([])?;
            self.is_old = false;
            return self.begin(writes);
        }
        self.read_meta()
    }

    fn sync_commits(&mut self, is_synced: bool) -> rusqlite::Result<()> {
        if self.is_synced != is_synced {
            self.db.execute_batch(if is_synced { SYNC_ALL } else { SYNC_MERGES })?;
            self.is_synced = is_synced;
        }
        Ok(())
    }

    fn read_meta(&mut self) -> Result<(), OpError> {
        self.lets_in = false;
        self.sweep_from = None;
        let known = &self.realm;
        let boot = &*self.file.machine.boot;
        let meta = self.statements.meta.query_row([], |row| {
            let realm = row.get_ref(0)?.as_str()?;
            let is_this_boot = row.get_ref(1)?.as_str()? == boot;
            Ok(((realm != known.as_str()).then(|| Realm::new(realm)), is_this_boot))
        });
        let (realm, is_this_boot) = meta?;
        // The previous layout has a boot in each row.
        if !is_this_boot && !self.is_old {
            let text = "the lock file was taken over by another machine; nothing was changed; reconnect";
            return Err(Error::invalid_config(text).into());
        }
        if let Some(realm) = realm {
            self.realm = realm;
        }
        self.now = boot_time();
        Ok(())
    }

    /// Commits; afterwards the writes are on the disk, if that was asked for. If a waiter may be granted now, it notifies those
    /// of this store: `data_version` does not change by this connection's own commits.
    pub(crate) fn commit(&mut self) -> rusqlite::Result<()> {
        self.statements.commit.execute([])?;
        self.shared.set_realm(&self.realm);
        if self.lets_in {
            self.shared.changes.notify();
        }
        Ok(())
    }

    /// Rolls back the transaction, if one is open.
    pub(crate) fn roll_back(&mut self) {
        if self.db.is_autocommit() {
            return;
        }
        if let Err(error) = self.statements.rollback.execute([]) {
            tracing::warn!(%error, "rollback failed; it will be retried before the next transaction");
        }
    }

    /// Number of rows that this connection has written.
    pub(crate) fn rows_written(&self) -> u64 {
        self.db.total_changes()
    }

    /// Checks whether another connection has committed since the last check, and notifies the
    /// waiters if so. It reads memory that all processes share, not the disk.
    pub(crate) fn poll_changes(&mut self) -> rusqlite::Result<bool> {
        let version = self.statements.data_version.query_row([], |row| row.get(0))?;
        let changed = std::mem::replace(&mut self.version, version) != version;
        if changed {
            self.shared.changes.notify();
        }
        Ok(changed)
    }

    /// The version that this transaction sees: a waiter for another version misses no later change.
    pub(crate) fn version(&mut self) -> rusqlite::Result<u64> {
        self.poll_changes()?;
        Ok(self.shared.changes.version())
    }

    pub(crate) fn now(&self) -> i64 {
        self.now
    }

    pub(crate) fn token(&self, number: i64) -> FencingToken {
        FencingToken::new(self.realm.clone(), number.unsigned_abs())
    }

    pub(crate) fn held_by(&self, held: &LiveLease) -> HeldBy {
        held.held_by(&self.realm, self.now)
    }

    pub(crate) fn find(&mut self, key: &Key) -> Result<Option<Row>, OpError> {
        let read = |row: &rusqlite::Row<'_>| Row::read(row, 0, key.space, self.now);
        let found = self.statements.find.query_row(params![key.name(), key.space()], read).optional()?;
        let Some(mut row) = found.transpose()? else { return Ok(None) };
        if row.is_shared {
            row.mark = self.find_mark(key)?;
        }
        Ok(Some(row))
    }

    /// Up to `limit` held names of this space after `after`, by name, with their holders.
    pub(crate) fn list(
        &mut self,
        space: Space,
        after: &str,
        limit: i64,
    ) -> Result<Vec<(LockName, Vec<HeldBy>)>, OpError> {
        let mut rows = self.statements.list.query(params![after, space_number(space), self.now, limit])?;
        let mut found = Vec::new();
        while let Some(row) = rows.next()? {
            let name: String = row.get(0)?;
            let name = LockName::new(name).map_err(|_| corrupt("an invalid lock name"))?;
            found.push((Key { space, name }, Row::read(row, 1, space, self.now)??));
        }
        drop(rows);
        found.into_iter().map(|(key, row)| Ok((key.name.clone(), self.holders(&key, &row)?))).collect()
    }

    /// The holders of a name.
    pub(crate) fn holders(&mut self, key: &Key, row: &Row) -> Result<Vec<HeldBy>, OpError> {
        match &row.held {
            Some(held) => Ok(vec![self.held_by(held)]),
            None if row.is_shared => Ok(self.all_sharers(key)?.iter().map(|held| self.held_by(held)).collect()),
            None => Ok(Vec::new()),
        }
    }

    /// Facts about the tables and the settings, for operators.
    pub(crate) fn facts(&self) -> rusqlite::Result<TableFacts> {
        const HELD: &str = "select (select count(*) from lease where holder is not null and expires_at > ?1)
            + (select count(*) from (select distinct name, space from share where expires_at > ?1))";
        Ok(TableFacts {
            journal_mode: self.db.query_row("pragma journal_mode", [], |row| row.get(0))?,
            rows: self.db.query_row("select count(*) from lease", [], |row| row.get(0))?,
            held: self.db.query_row(HELD, [self.now], |row| row.get(0))?,
            realm: self.realm.clone(),
        })
    }

    /// Grants the whole of a free name to the claim; returns the new token.
    pub(crate) fn grant(&mut self, key: &Key, row: Option<&Row>, claim: &Claim) -> Result<i64, OpError> {
        let info = serde_json::to_string(claim.info()).unwrap_or_default();
        let (holder, value) = (bytes_of(claim.holder()), claim.value());
        let writes = if claim.share() == Share::Write { WRITES } else { 0 };
        let token = match row {
            Some(row) => row.next_token()?,
            None => self.count_row()? + 1,
        };
        let grant = if row.is_some() { &mut self.statements.grant } else { &mut self.statements.insert };
        grant.execute(params![
            key.name(),
            key.space(),
            token,
            holder,
            deadline_after(self.now, claim.ttl()),
            self.now,
            info,
            writes | row.map_or(0, |row| row.shared_flag_after(claim.holder())),
            value.as_deref(),
        ])?;
        if let Some(row) = row.filter(|row| row.is_shared) {
            self.end_shares(key, row, claim.holder())?;
        }
        self.sweep_if_due()?;
        Ok(token)
    }

    /// Counts one more row; returns the floor, which is below its first token.
    fn count_row(&mut self) -> Result<i64, OpError> {
        let read = |row: &rusqlite::Row<'_>| Ok((row.get(0)?, row.get::<_, i64>(1)?, row.get(2)?));
        let counted = self.statements.count_row.query_row([], read).optional()?;
        let (floor, rows, swept) = counted.ok_or_else(|| corrupt("an invalid or exhausted token floor"))?;
        self.check_for_lost_rows(rows - 1)?;
        if rows > MAX_UNSWEPT_ROWS {
            self.sweep_from = Some(swept);
        }
        Ok(floor)
    }

    /// If a row was added to many others, deletes the free rows among the next few. The floor is
    /// raised to their tokens first, in the same transaction, so that a name that comes back goes on
    /// above what it had.
    fn sweep_if_due(&mut self) -> Result<(), OpError> {
        let Some(from) = self.sweep_from.take() else { return Ok(()) };
        let mut visited = 0;
        let mut last = String::new();
        let mut free: Vec<(String, i64, i64)> = Vec::new();
        let mut rows = self.statements.sweep.query(params![from, SWEEP_ROWS, self.now])?;
        while let Some(found) = rows.next()? {
            visited += 1;
            last = found.get(0)?;
            let (space, is_shared): (i64, bool) = (found.get(1)?, found.get(2)?);
            // A corrupt row is not ours to delete; a request for its name reports it.
            if let Ok(Row { token, held: None, .. }) = Row::read(found, 3, Space::Locks, self.now)?
                && !is_shared
            {
                free.push((last.clone(), space, token));
            }
        }
        drop(rows);
        if visited < SWEEP_ROWS {
            last.clear();
        }
        let highest = free.iter().map(|(_, _, token)| *token).max().unwrap_or(0);
        self.statements.raise_floor.execute(params![highest, free.len() as i64, last])?;
        for (name, space, _) in &free {
            self.statements.delete.execute(params![name, space])?;
            self.sharers.delete_ended.execute(params![name, space, self.now])?;
            self.sharers.remove_mark.execute(params![name, space])?;
        }
        Ok(())
    }

    /// Extends the lease of `holder`, if it is the only one, to a full TTL from now.
    pub(crate) fn extend(&mut self, key: &Key, holder: Holder, ttl: Duration) -> Result<bool, OpError> {
        let until = deadline_after(self.now, ttl);
        let values = params![key.name(), key.space(), bytes_of(holder), until, self.now];
        Ok(self.statements.extend.execute(values)? > 0)
    }

    /// Replaces the value of `holder`, if it is the only one.
    pub(crate) fn publish(&mut self, key: &Key, holder: Holder, value: &[u8]) -> Result<bool, OpError> {
        let values = params![key.name(), key.space(), bytes_of(holder), value, self.now];
        Ok(self.statements.publish.execute(values)? > 0)
    }

    /// Frees a name; its last token is `token`.
    pub(crate) fn free(&mut self, key: &Key, token: i64) -> Result<(), OpError> {
        self.lets_in = true;
        self.statements.free.execute(params![key.name(), key.space(), token])?;
        Ok(())
    }

    /// Replaces the only holder by one that does not exist: the name stays blocked until then.
    pub(crate) fn vacate(&mut self, key: &Key, token: i64, until: i64) -> Result<(), OpError> {
        self.lets_in = true;
        let nobody = bytes_of(Holder::fresh());
        self.statements.vacate.execute(params![key.name(), key.space(), token, nobody, until, VACANT])?;
        Ok(())
    }

    /// Sets the last token of a name.
    pub(crate) fn raise(&mut self, key: &Key, token: i64) -> Result<(), OpError> {
        self.statements.raise.execute(params![key.name(), key.space(), token])?;
        Ok(())
    }

    /// Begins a new realm. If this is rolled back, the next transaction reads the old one again.
    pub(crate) fn start_realm(&mut self) -> Result<Realm, OpError> {
        let realm = Realm::fresh("sqlite");
        self.statements.set_realm.execute([realm.as_str()])?;
        self.realm = realm.clone();
        Ok(realm)
    }
}

/// A holder, as the tables have it.
fn bytes_of(holder: Holder) -> [u8; 16] {
    holder.as_u128().to_be_bytes()
}
