//! The error of a server that admits no more connections.

use crate::types::cause::Cause;
use crate::types::{Error, ErrorKind};

/// What a store's [`Unavailable`](ErrorKind::Unavailable) error says in that case.
pub const SERVER_FULL: &str = "the server's connection limit is reached";

/// Returns true for that error, after which a waiter retries slowly and for as long as it would wait for the lock.
pub fn is_server_full(error: &Error) -> bool {
    error.kind() == ErrorKind::Unavailable && error.has_cause(Cause::ServerFull)
}
