//! [`Lender`]: the program's own pool, which lends connections to the store.

use std::sync::Arc;

use lock_core::kit::host_and_port;
use lock_core::kit::sql::{Lent, check_pool_size, pool_closed};
use lock_core::{Effect, Error, Result};
use sqlx::MySqlPool;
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
    /// # Errors
    ///
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) for a pool that is too small.
    pub(crate) fn new(pool: MySqlPool) -> Result<Lender> {
        check_pool_size(pool.options().get_max_connections())?;
        let options = pool.connect_options();
        let server = format!("mysql {}", host_and_port(options.get_host(), options.get_port()));
        Ok(Lender { pool, server: Arc::from(server) })
    }

    /// Takes a connection out of the pool, gives its session the store's settings, and checks that it
    /// leads to the primary.
    pub(crate) async fn lend(&self, config: &MySqlConfig) -> Result<Connection> {
        let limit = config.connect_timeout;
        let lending = async {
            let mut connection = self.pool.acquire().await.map_err(|failed| match failed {
                sqlx::Error::PoolClosed => pool_closed(&self.server),
                failed => error::classify_connect(&self.server, &failed),
            })?;
            connection.close_on_drop();
            let mut client = Client::Lent(Lent::new(connection));
            let named = run(&mut client, "set names utf8mb4".to_owned(), &mut Vec::new()).await;
            named.map_err(|failed| error::classify_connect(&self.server, &failed))?;
            open_session(client, self.server.to_string(), config).await
        };
        let late = |_| {
            let what = format_args!("{}: getting a connection from the application's pool", self.server);
            Err(Error::no_answer(what, limit, Effect::None))
        };
        timeout(limit, lending).await.unwrap_or_else(late)
    }
}
