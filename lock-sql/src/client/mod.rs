//! Batching, borrowed pools and replies.
//!
//! Both databases keep their connections in [`Pools`](lock_core::kit::sql::Pools). `sqlx::Pool` would lose these
//! properties, each of which has a test:
//!
//! - Renewals overtake queued callers (`renewals_wait_for_nobody_however_many_ask`). sqlx has one queue.
//! - At the server's connection limit, callers share the open connections
//!   (`callers_share_what_is_open_where_the_server_takes_no_more`). In sqlx, a caller that has begun to connect does
//!   not take a connection that becomes free.
//! - Each new connection gets fresh credentials (`a_password_changes_while_locks_are_held_and_nothing_is_lost`) and
//!   searches the hosts for the primary (`every_call_leaves_a_read_only_server_even_if_its_user_may_write_there`).
//!   sqlx connects with stored options, which name one host.

pub(crate) mod batch;
pub(crate) mod lender;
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

    /// Returns the error for a reply that cannot be decoded.
    fn unexpected(&self) -> Error;
}
