//! [`Reply`]: the server's reply to a step.

use std::collections::HashSet;
use std::sync::Arc;

use lock_core::{Error, Holder, Result};
use lock_sql::Response;
use sqlx::mysql::{MySqlQueryResult, MySqlRow};

use crate::error;
use crate::layout::record::{has_name, holder, number, text};

/// The reply to one statement.
pub(crate) struct StatementResult {
    pub(crate) rows: Vec<MySqlRow>,
    /// The number of rows that a write matched, whether or not their values changed.
    pub(crate) affected: u64,
    /// The last value of `last_insert_id(…)`.
    pub(crate) last_insert_id: u64,
}

impl StatementResult {
    pub(crate) fn new(rows: Vec<MySqlRow>, done: &MySqlQueryResult) -> StatementResult {
        StatementResult { rows, affected: done.rows_affected(), last_insert_id: done.last_insert_id() }
    }
}

/// The reply to a step: one result for each of its statements. The callers of a list share it.
#[derive(Clone)]
pub(crate) struct Reply {
    pub(crate) results: Arc<[StatementResult]>,
    pub(crate) server: Arc<str>,
    pub(super) action: &'static str,
}

impl Reply {
    pub(crate) fn unexpected(&self) -> Error {
        error::unexpected_reply(&self.server, self.action)
    }

    /// The rows of all its statements.
    pub(crate) fn rows(&self) -> impl Iterator<Item = &MySqlRow> {
        self.results.iter().flat_map(|result| &result.rows)
    }

    /// The rows with this row name. The reply to a list also has those of other names.
    pub(crate) fn rows_of(&self, name: &str) -> impl Iterator<Item = &MySqlRow> {
        self.rows().filter(move |row| has_name(row, name))
    }

    /// The row name and holder of each row.
    pub(crate) fn leases(&self) -> HashSet<(String, Holder)> {
        let lease = |row| Some((text(row, "name")??.to_owned(), holder(row)?));
        self.rows().filter_map(lease).collect()
    }

    /// Returns true if the only statement, or the last one before the commit, matched a row.
    pub(crate) fn changed(&self) -> bool {
        let last = if let [.., last, _commit] = &self.results[..] { Some(last) } else { self.results.first() };
        last.is_some_and(|result| result.affected > 0)
    }
}

impl Response for Reply {
    type Row = MySqlRow;

    fn rows(&self) -> impl Iterator<Item = &MySqlRow> {
        Reply::rows(self)
    }

    fn text<'r>(&self, row: &'r MySqlRow, column: &str) -> Option<&'r str> {
        text(row, column)?
    }

    fn number(&self, row: &MySqlRow, column: &str) -> Option<i64> {
        number(row, column)
    }

    fn changed(&self) -> Result<bool> {
        Ok(Reply::changed(self))
    }

    fn unexpected(&self) -> Error {
        Reply::unexpected(self)
    }
}
