//! The current transaction of a connection, and its prepared statements.

use std::collections::HashMap;
use std::time::Duration;

use lock_core::kit::locked;
use lock_core::{Error, Realm};
use rusqlite::{Connection, Row, Statement, ToSql, params_from_iter};

use super::file::OpenFile;
use super::shared::Shared;
use super::system::boot_time;
use crate::error::OpResult;
use crate::layout::keys::{Key, space_number};
use crate::layout::record::deadline_after;
use crate::layout::statements::{self, Sql};

/// The current transaction. One value serves all the transactions of a connection in turn.
pub(crate) struct Transaction<'c> {
    pub(crate) db: &'c Connection,
    pub(crate) open: &'c OpenFile,
    shared: &'c Shared,
    statements: Vec<Statement<'c>>,
    is_synced: bool,
    now: i64,
    /// This is a write transaction.
    pub(crate) writes: bool,
    /// Read at the start of each transaction, so a rollback restores it too.
    pub(crate) realm: Realm,
    /// Set by a request that is granted, or would be in a write transaction.
    pub(crate) needs_sync: bool,
    /// The number of statements that changed each name in this transaction.
    pub(super) changes: HashMap<Key, u32>,
    /// Counts the changes to the file that this connection has made or noticed.
    pub(super) generation: u64,
    /// The start of the last transaction that pruned the queue.
    pub(crate) pruned_at: Option<i64>,
    /// The last `PRAGMA data_version`, which changes when another connection commits.
    pub(crate) data_version: i64,
    /// The `data_version` and time of the last row count that found nothing missing.
    pub(crate) counted: Option<(i64, i64)>,
}

impl<'c> Transaction<'c> {
    pub(super) fn new(open: &'c OpenFile, shared: &'c Shared) -> rusqlite::Result<Transaction<'c>> {
        Ok(Transaction {
            db: &open.connection,
            open,
            shared,
            statements: statements::prepare(&open.connection)?,
            is_synced: true,
            now: 0,
            writes: false,
            realm: Realm::new(""),
            needs_sync: false,
            changes: HashMap::new(),
            generation: 0,
            pruned_at: None,
            data_version: 0,
            counted: None,
        })
    }

    /// Begins a transaction that reads a snapshot.
    pub(super) fn begin_read(&mut self) -> OpResult<()> {
        self.roll_back();
        self.begin(false)
    }

    /// Begins a transaction that excludes other writers. Unless it `is_synced`, its commit is durable only once a
    /// later one is. The log keeps commits in order, so a power loss can undo only the last ones.
    pub(super) fn begin_write(&mut self, is_synced: bool) -> OpResult<()> {
        self.roll_back();
        if self.is_synced != is_synced {
            self.db.execute_batch(if is_synced {
                "pragma synchronous = full"
            } else {
                "pragma synchronous = normal"
            })?;
            self.is_synced = is_synced;
        }
        self.begin(true)
    }

    fn begin(&mut self, writes: bool) -> OpResult<()> {
        self.statement(if writes { Sql::BeginWrite } else { Sql::BeginRead })?.execute([])?;
        let (realm, is_this_boot) = self.statements[Sql::Meta as usize].query_row([], |row| {
            let realm = row.get_ref(0)?.as_str()?;
            let boot = row.get_ref(1)?.as_str()?;
            Ok(((realm != self.realm.as_str()).then(|| Realm::new(realm)), boot == self.open.machine.boot))
        })?;
        if !is_this_boot {
            let text = "the lock file was taken over by another machine; nothing was changed; reconnect";
            return Err(Error::invalid_config(text).into());
        }
        if let Some(realm) = realm {
            self.realm = realm;
        }
        self.now = boot_time();
        self.writes = writes;
        self.needs_sync = false;
        self.changes.clear();
        Ok(())
    }

    pub(super) fn commit(&mut self) -> rusqlite::Result<()> {
        self.statement(Sql::Commit)?.execute([])?;
        locked(&self.shared.realm).clone_from(&self.realm);
        Ok(())
    }

    /// Rolls back, if a transaction is open.
    pub(super) fn roll_back(&mut self) {
        if self.db.is_autocommit() {
            return;
        }
        self.pruned_at.take_if(|at| *at == self.now);
        if let Err(error) = self.statements[Sql::Rollback as usize].execute([]) {
            tracing::warn!(%error, "rollback failed; it will be retried before the next transaction");
        }
    }

    /// Notices commits by other connections. It reads only shared memory.
    pub(crate) fn poll_changes(&mut self) -> rusqlite::Result<()> {
        let version = self.statement(Sql::DataVersion)?.query_row([], |row| row.get(0))?;
        self.generation += u64::from(std::mem::replace(&mut self.data_version, version) != version);
        Ok(())
    }

    /// The number of rows that this connection has changed. rusqlite 0.31 has no method for it.
    pub(crate) fn total_changes(&mut self) -> rusqlite::Result<i64> {
        self.statement(Sql::TotalChanges)?.query_row([], |row| row.get(0))
    }

    /// The start of this transaction, on the boot-time clock.
    pub(crate) fn now(&self) -> i64 {
        self.now
    }

    pub(crate) fn after(&self, time: Duration) -> i64 {
        deadline_after(self.now, time)
    }

    pub(crate) fn statement(&mut self, sql: Sql) -> rusqlite::Result<&mut Statement<'c>> {
        if sql as usize >= self.statements.len() {
            self.statements.extend(statements::prepare_queue(self.db)?);
        }
        Ok(&mut self.statements[sql as usize])
    }

    /// Runs a statement on `key`, with `rest` as the parameters from `?3` on. Returns true if it changed a row.
    pub(crate) fn execute(&mut self, sql: Sql, key: &Key, rest: &[&dyn ToSql]) -> OpResult<bool> {
        let first: [&dyn ToSql; 2] = [&key.name.as_str(), &space_number(key.space)];
        let has_changed = self.statement(sql)?.execute(params_from_iter(first.iter().chain(rest)))? > 0;
        if has_changed {
            *self.changes.entry(key.clone()).or_default() += 1;
        }
        Ok(has_changed)
    }

    /// Runs a query on `key` like [`execute`](Transaction::execute), and decodes its rows.
    pub(crate) fn query<T>(
        &mut self,
        sql: Sql,
        key: &Key,
        rest: &[&dyn ToSql],
        read: impl FnMut(&Row<'_>) -> OpResult<T>,
    ) -> OpResult<Vec<T>> {
        let key: [&dyn ToSql; 2] = [&key.name.as_str(), &space_number(key.space)];
        self.statement(sql)?.query_and_then(params_from_iter(key.iter().chain(rest)), read)?.collect()
    }

    /// Like [`query`](Transaction::query), but reads rows only while `visit` returns true.
    pub(crate) fn scan(
        &mut self,
        sql: Sql,
        key: &Key,
        rest: &[&dyn ToSql],
        visit: impl FnMut(&Row<'_>) -> OpResult<bool>,
    ) -> OpResult<()> {
        let key: [&dyn ToSql; 2] = [&key.name.as_str(), &space_number(key.space)];
        let mut visits = self.statement(sql)?.query_and_then(params_from_iter(key.iter().chain(rest)), visit)?;
        visits.find(|continues| !matches!(continues, Ok(true))).transpose().map(drop)
    }
}
