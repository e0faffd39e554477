//! [`Lender`]: the program's own pool, which lends connections to the store.

use std::sync::Arc;

use lock_core::kit::host_and_port;
use lock_core::kit::sql::{Lent, Loan, pool_closed};
use lock_core::{Effect, Error, Result};
use sqlx::{Connection as _, MySqlConnection, MySqlPool};
use tokio::time::timeout;

use crate::config::MySqlConfig;
use crate::connection::{Client, Connection, run};
use crate::error;
use crate::primary::open_session;

/// The program's own pool, which lends connections to the store.
#[derive(Clone, Debug)]
pub(crate) struct Lender {
    pool: MySqlPool,
    /// The server, for messages.
    server: Arc<str>,
}

impl Lender {
    pub(crate) fn new(pool: MySqlPool) -> Lender {
        let options = pool.connect_options();
        let server = format!("mysql {}", host_and_port(options.get_host(), options.get_port()));
        Lender { pool, server: Arc::from(server) }
    }

    /// Describes the connections that a store with this configuration borrows.
    pub(crate) fn loan(&self, config: &MySqlConfig) -> Loan {
        let options = self.pool.options();
        let settings = (config.table.database(), config.failover, config.connect_timeout, config.response_timeout);
        Loan {
            pool: std::ptr::from_ref(options).addr(),
            max_connections: options.get_max_connections(),
            settings: format!("{settings:?}"),
        }
    }

    /// Takes a slot of the pool, and fills it with a new session on the primary.
    ///
    /// The pool's own session is closed, because it may have an open transaction, or a socket that belongs to
    /// an idle runtime.
    pub(crate) async fn lend(&self, config: &MySqlConfig) -> Result<Connection> {
        let limit = config.connect_timeout;
        let lending = async {
            let mut slot = match self.pool.try_acquire() {
                Some(slot) => slot,
                None => self.pool.acquire().await?,
            };
            slot.close_on_drop();
            *slot = MySqlConnection::connect_with(&self.pool.connect_options()).await?;
            let mut client = Client::Lent(Lent::new(slot));
            run(&mut client, "set names utf8mb4".to_owned(), &mut Vec::new()).await.map(|()| client)
        };
        let opening = async {
            let client = lending.await.map_err(|failed| match failed {
                sqlx::Error::PoolClosed => pool_closed(&self.server),
                failed => error::classify_connect(&self.server, &failed),
            })?;
            open_session(client, self.server.to_string(), config).await
        };
        let late = |_| {
            let what = format_args!("{}: getting a connection from the application's pool", self.server);
            Err(Error::no_answer(what, limit, Effect::None))
        };
        timeout(limit, opening).await.unwrap_or_else(late)
    }
}
