//! Helpers for stores that borrow from the application's connection pool.

use std::fmt;
use std::ops::{Deref, DerefMut};
use std::pin::pin;
use std::sync::Weak;
use std::time::Duration;

use lock_core::runtime::background;
use lock_core::{Error, Finding, Result};
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

/// One connection for lock operations and one for renewals.
pub(super) const RESERVED_CONNECTIONS: u32 = 2;

/// The application needs a connection too.
const MIN_POOL_CONNECTIONS: u32 = RESERVED_CONNECTIONS + 1;

/// Checks the size of a pool that lends connections to a store.
///
/// # Errors
///
/// Invalid configuration for a pool that is too small.
pub fn check_pool_size(max_connections: u32) -> Result<()> {
    if max_connections >= MIN_POOL_CONNECTIONS {
        return Ok(());
    }
    Err(Error::invalid_config(format!(
        "a pool with max_connections={max_connections} is too small: the store reserves 2 connections and needs a \
         pool of at least {MIN_POOL_CONNECTIONS}"
    )))
}

/// The permanent error after the application has closed its pool.
pub(crate) fn pool_closed(server: &str) -> Error {
    Error::invalid_config(format!("{server}: the application closed its connection pool"))
}

/// Returns the store's connections when the application closes its pool, which waits for them. `closed`
/// completes at that point, and `close_idle` closes the unused connections.
pub(super) async fn close_with_pool<T>(store: Weak<T>, closed: impl Future<Output = ()>, close_idle: fn(&T)) {
    const CHECK_INTERVAL: Duration = Duration::from_secs(60);
    const CLOSE_INTERVAL: Duration = Duration::from_millis(100);
    let mut closed = pin!(closed);
    while timeout(CHECK_INTERVAL, &mut closed).await.is_err() {
        if store.strong_count() == 0 {
            return;
        }
    }
    // A step that is under way puts its connection back later.
    while let Some(open) = store.upgrade() {
        close_idle(&open);
        drop(open);
        sleep(CLOSE_INTERVAL).await;
    }
}

/// The `connections` finding: who owns them, and what that implies.
pub fn connections_finding(max_connections: usize, is_borrowed: bool) -> Finding {
    let text = if is_borrowed {
        format!(
            "{RESERVED_CONNECTIONS} taken from the application's pool: leases are renewed only while the pool is open"
        )
    } else {
        format!("up to {max_connections} and one for renewals, opened by the store")
    };
    Finding::info("connections", text)
}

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
