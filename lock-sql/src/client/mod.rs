//! Replies, connection pools, tasks, and keeping a connection open.

pub(crate) mod borrowed;
pub(crate) mod lender;
pub(crate) mod pools;
pub(crate) mod task;
pub(crate) mod usage;

use lock_core::{Error, Result};

/// The reply to a statement.
pub trait Response: Send {
    /// One row of the reply.
    type Row;

    /// Returns the rows.
    fn rows(&self) -> impl Iterator<Item = &Self::Row>;

    /// Returns a text column, or `None` if it is missing or null.
    fn text<'r>(&self, row: &'r Self::Row, column: &str) -> Option<&'r str>;

    /// Returns an integer column, or `None` if it is missing or null.
    fn number(&self, row: &Self::Row, column: &str) -> Option<i64>;

    /// Returns whether the statement made its change, or an error if that is unknown.
    fn changed(&self) -> Result<bool>;

    /// Returns true if the statement may have read a commit that a synchronous replica still lacks.
    fn may_be_unconfirmed(&self) -> bool {
        false
    }

    /// Returns the error for a reply that cannot be decoded.
    fn unexpected(&self) -> Error;
}
