//! [`Lender`]: the application's pool, from which a store borrows connections.
//!
//! An application's pool lends two connections. Each is opened anew, so it cannot be inside the application's
//! transaction, and is closed instead of returned, because its session settings were changed.

use std::fmt;
use std::time::Duration;

use crate::client::borrowed::pool_closed;
use crate::client::pools::{Loan, Pools};
use lock_core::kit::Connector;
use lock_core::{Effect, Error, ErrorExt as _, Result};
use sqlx::pool::PoolConnection;
use tokio::time::timeout;

use crate::client::task::BoxFuture;

type Acquire<DB> = fn(&sqlx::Pool<DB>) -> BoxFuture<'_, sqlx::Result<PoolConnection<DB>>>;

/// The application's pool, from which a store borrows connections.
#[derive(Debug)]
pub struct Lender<DB: sqlx::Database> {
    /// The pool.
    pub pool: sqlx::Pool<DB>,
    /// Calls [`sqlx::Pool::acquire`], which is compiled together with the database's other logins.
    pub acquire: Acquire<DB>,
    /// The server, for messages.
    pub server: String,
    /// Classifies the error of a connection attempt.
    pub classify: fn(&str, &sqlx::Error) -> Error,
}

impl<DB: sqlx::Database> Lender<DB> {
    /// Reserves connections of the pool for `connector`. Stores with equal `settings` share them.
    pub async fn reserve<C: Connector>(&self, settings: impl fmt::Debug, connector: C) -> Result<Pools<C>> {
        let options = self.pool.options();
        let pool = std::ptr::from_ref(options).addr();
        let max_connections = options.get_max_connections();
        let loan = Loan { pool, max_connections, settings: format!("{settings:?}") };
        Pools::borrowed(loan, connector, self.pool.close_event()).await
    }

    /// Takes a slot of the pool and passes it to `open`, all within `limit`.
    ///
    /// `open` must replace the slot's connection. That may have any session state or an open transaction, and works
    /// only while the runtime that opened it is driven.
    pub async fn lend<T, F>(&self, limit: Duration, open: impl FnOnce(PoolConnection<DB>) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let lending = async {
            // `acquire` pings an idle connection, which hangs if its runtime is idle.
            let mut slot = match self.pool.try_acquire() {
                Some(slot) => slot,
                None => (self.acquire)(&self.pool).await.map_err(|failed| self.error(&failed))?,
            };
            slot.close_on_drop();
            open(slot).await
        };
        timeout(limit, lending).await.unwrap_or_else(|_| {
            let what = format_args!("{}: getting a connection from the application's pool", self.server);
            Err(Error::no_answer(what, limit, Effect::None))
        })
    }

    /// Converts the error of an attempt to get or set up a connection.
    pub fn error(&self, failed: &sqlx::Error) -> Error {
        match failed {
            sqlx::Error::PoolClosed => pool_closed(&self.server),
            failed => (self.classify)(&self.server, failed),
        }
    }
}
