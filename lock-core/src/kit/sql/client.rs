//! [`Client`]: the client's side of one connection to a database.

use std::fmt;
use std::ops::{Deref, DerefMut};

use tokio::runtime::Handle;

use crate::runtime::background;

/// A connection that the store opened or borrowed from the application's pool. Dropping it closes it, so that a
/// late reply cannot be mistaken for the reply to another statement.
pub enum Client<C, L: DerefMut<Target = C>> {
    /// One that the store opened.
    Own(C),
    /// Borrowed from the application. The pool must close it on drop, so that the application never reuses it
    /// with the store's settings.
    Lent(Lent<L>),
}

/// A connection borrowed from the application's pool.
pub struct Lent<L> {
    /// `None` only while this is dropped.
    connection: Option<L>,
}

impl<L> Lent<L> {
    /// Wraps a connection that still counts towards the size of the application's pool.
    pub fn new(connection: L) -> Lent<L> {
        Lent { connection: Some(connection) }
    }
}

const TAKEN: &str = "BUG: a connection was used after it was dropped";

impl<C, L: DerefMut<Target = C>> Deref for Client<C, L> {
    type Target = C;

    fn deref(&self) -> &C {
        match self {
            Client::Own(connection) => connection,
            Client::Lent(lent) => lent.connection.as_ref().expect(TAKEN),
        }
    }
}

impl<C, L: DerefMut<Target = C>> DerefMut for Client<C, L> {
    fn deref_mut(&mut self) -> &mut C {
        match self {
            Client::Own(connection) => connection,
            Client::Lent(lent) => lent.connection.as_mut().expect(TAKEN),
        }
    }
}

impl<L> Drop for Lent<L> {
    fn drop(&mut self) {
        let Some(connection) = self.connection.take() else { return };
        // The client crate closes it in a task. The current runtime may be idle afterwards, or missing.
        let background = background().ok();
        let _inside = background.as_ref().map(Handle::enter);
        drop(connection);
    }
}

impl<C, L: DerefMut<Target = C>> fmt::Debug for Client<C, L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Client::Own(_) => "Own",
            Client::Lent(_) => "Lent",
        })
    }
}

impl<L> fmt::Debug for Lent<L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lent").finish_non_exhaustive()
    }
}
