//! [`Reply`]: the server's reply to a statement.

use std::sync::Arc;

use lock_core::{Error, Result};
use lock_sql::Response;
use sqlx::Row as _;
use sqlx::postgres::PgRow;

use crate::client::connection::Connection;
use crate::error;
use crate::layout::statement::Statement;

/// The reply to a statement.
#[derive(Clone)]
pub(crate) struct Reply {
    /// Shared, because one row can answer several calls.
    pub(crate) rows: Vec<Arc<PgRow>>,
    pub(crate) system: Arc<str>,
    pub(crate) server: Arc<str>,
    pub(super) action: &'static str,
    /// The statement was first sent on a connection that the server then closed.
    pub(super) was_resent: bool,
    /// The server has a synchronous standby, which may lack what the statement has read.
    may_be_unconfirmed: bool,
}

impl Reply {
    pub(crate) fn new(connection: &Connection, statement: &Statement, rows: Vec<PgRow>) -> Reply {
        let system = connection.system.clone();
        let server = connection.server.clone();
        let may_be_unconfirmed = statement.barrier.is_none() && connection.backend.check.state.has_synchronous_standby;
        let rows = rows.into_iter().map(Arc::new).collect();
        Reply { rows, system, server, action: statement.action, was_resent: false, may_be_unconfirmed }
    }

    /// Divides the reply to `N` statements, each of which returns one row.
    pub(crate) fn split<const N: usize>(mut self) -> Result<[Reply; N]> {
        let rows: [Arc<PgRow>; N] = std::mem::take(&mut self.rows).try_into().map_err(|_| self.unexpected())?;
        Ok(rows.map(|row| self.with_rows(vec![row])))
    }

    /// Divides the reply to a batch among its `count` calls.
    pub(super) fn split_by_entry(mut self, count: usize) -> Result<Vec<Reply>> {
        if count == 1 {
            // A single form need not number its rows.
            return Ok(vec![self]);
        }
        let mut replies: Vec<_> = (0..count).map(|_| self.with_rows(Vec::new())).collect();
        for row in std::mem::take(&mut self.rows) {
            replies[self.entry(&row, count)?].rows.push(row);
        }
        Ok(replies)
    }

    fn with_rows(&self, rows: Vec<Arc<PgRow>>) -> Reply {
        Reply { rows, system: self.system.clone(), server: self.server.clone(), ..*self }
    }

    /// Returns true if the call was skipped, because another transaction has locked its row.
    pub(super) fn is_row_locked(&self) -> bool {
        self.rows.iter().any(|row| matches!(row.try_get("locked"), Ok(true)))
    }

    /// Returns true if the call was skipped, because the reply to its batch was already large.
    pub(super) fn is_postponed(&self) -> bool {
        self.rows.iter().any(|row| matches!(row.try_get("postponed"), Ok(true)))
    }

    pub(crate) fn unexpected(&self) -> Error {
        error::unexpected_reply(&self.server, self.action)
    }

    /// The first row, which must exist.
    pub(crate) fn first(&self) -> Result<&PgRow> {
        self.rows.first().map(Arc::as_ref).ok_or_else(|| self.unexpected())
    }

    pub(crate) fn get<'r, T: sqlx::Decode<'r, sqlx::Postgres> + sqlx::Type<sqlx::Postgres>>(
        &self,
        row: &'r PgRow,
        column: &str,
    ) -> Result<T> {
        row.try_get(column).map_err(|_| self.unexpected())
    }

    /// The index, in a batch of `count`, of the entry that `row` is about. The column `entry` counts from 1.
    pub(crate) fn entry(&self, row: &PgRow, count: usize) -> Result<usize> {
        let number = usize::try_from(self.get::<i64>(row, "entry")?).ok();
        number.and_then(|number| number.checked_sub(1)).filter(|index| *index < count).ok_or_else(|| self.unexpected())
    }

    /// Checks that a missing row means that nothing was changed. After a resend, the first attempt may have changed it.
    pub(crate) fn found_nothing(&self) -> Result<()> {
        if self.was_resent { Err(error::in_doubt(&self.server, self.action)) } else { Ok(()) }
    }
}

impl Response for Reply {
    type Row = PgRow;

    fn rows(&self) -> impl Iterator<Item = &PgRow> {
        self.rows.iter().map(Arc::as_ref)
    }

    fn text<'r>(&self, row: &'r PgRow, column: &str) -> Option<&'r str> {
        row.try_get(column).ok()
    }

    fn number(&self, row: &PgRow, column: &str) -> Option<i64> {
        row.try_get(column).ok()
    }

    fn changed(&self) -> Result<bool> {
        match self.rows.first() {
            Some(row) => self.get(row, "changed"),
            None => self.found_nothing().map(|()| false),
        }
    }

    fn may_be_unconfirmed(&self) -> bool {
        self.may_be_unconfirmed
    }

    fn unexpected(&self) -> Error {
        Reply::unexpected(self)
    }
}
