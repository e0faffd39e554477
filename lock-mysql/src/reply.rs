//! [`Reply`]: the server's reply to a step, and how its columns are read.

use std::collections::HashSet;
use std::str::FromStr;
use std::sync::Arc;

use lock_core::Holder;
use sqlx::Row as _;
use sqlx::mysql::{MySqlQueryResult, MySqlRow};

/// The reply to one statement.
pub(crate) struct StatementResult {
    pub(crate) rows: Vec<MySqlRow>,
    /// Number of rows that a change found, also if they were so already.
    pub(crate) affected: u64,
    /// The last value of `last_insert_id(…)`.
    pub(crate) last_insert_id: u64,
}

impl StatementResult {
    pub(crate) fn new(rows: Vec<MySqlRow>, done: &MySqlQueryResult) -> StatementResult {
        StatementResult { rows, affected: done.rows_affected(), last_insert_id: done.last_insert_id() }
    }
}

/// The reply to a step: one result for each of its statements.
pub(crate) struct Reply {
    pub(crate) results: Vec<StatementResult>,
    pub(crate) server: Arc<str>,
}

impl Reply {
    /// The rows of all its statements.
    pub(crate) fn rows(&self) -> impl Iterator<Item = &MySqlRow> {
        self.results.iter().flat_map(|result| &result.rows)
    }

    /// The row name and holder of each row.
    pub(crate) fn leases(&self) -> HashSet<(String, Holder)> {
        let lease = |row| {
            let holder = u128::from_be_bytes(bytes(row, "holder")??.try_into().ok()?);
            Some((text(row, "name")??.to_owned(), Holder::from_u128(holder)))
        };
        self.rows().filter_map(lease).collect()
    }

    /// True if it changed a row, or found it so already: the only statement, or the last one of a
    /// transaction.
    pub(crate) fn changed(&self) -> bool {
        let last = if let [.., last, _commit] = &self.results[..] { Some(last) } else { self.results.first() };
        last.is_some_and(|result| result.affected > 0)
    }
}

/// The bytes of a column; `Some(None)` for null, and `None` if there is no such column. All values
/// of this protocol are text, whatever type the server gives an expression.
pub(crate) fn bytes<'r>(row: &'r MySqlRow, column: &str) -> Option<Option<&'r [u8]>> {
    row.try_get_unchecked(column).ok()
}

/// The text of a column, as [`bytes`].
pub(crate) fn text<'r>(row: &'r MySqlRow, column: &str) -> Option<Option<&'r str>> {
    bytes(row, column)?.map(|bytes| std::str::from_utf8(bytes).ok()).map_or(Some(None), |text| text.map(Some))
}

/// The number in a column; `None` if there is none.
pub(crate) fn number<T: FromStr>(row: &MySqlRow, column: &str) -> Option<T> {
    text(row, column)??.parse().ok()
}
