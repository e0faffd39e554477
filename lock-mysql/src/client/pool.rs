//! [`PrimaryConnector`]: opens the connections of a store's pools.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use lock_core::Result;
use lock_core::kit::{self, Connector, FirstConnection};
use lock_sql::{BoxFuture, Lender, Lent};
use sqlx::pool::PoolConnection;
use tokio::time::timeout;

use crate::client::connect::{Dialer, open_client, open_session};
use crate::client::connection::Connection;
use crate::client::socket::{RawConnection, Socket, quit};
use crate::config::MySqlConfig;
use crate::error;

pub(crate) type PooledConnection = kit::PooledConnection<PrimaryConnector>;

/// Connects to the primary, or borrows connections from the application's pool.
#[derive(Clone, Debug)]
pub(crate) struct PrimaryConnector {
    pub(super) config: Arc<MySqlConfig>,
    pub(super) dialer: Arc<Dialer>,
    pub(super) lender: Option<Arc<Lender<sqlx::MySql>>>,
    pub(super) has_logged_in: Arc<AtomicBool>,
    first: Arc<FirstConnection>,
}

impl PrimaryConnector {
    pub(crate) fn new(config: Arc<MySqlConfig>, lender: Option<Arc<Lender<sqlx::MySql>>>) -> Result<PrimaryConnector> {
        let first = Arc::new(FirstConnection::new(config.has_explicit_connect_timeout()));
        let dialer = Arc::new(Dialer::new(config.clone())?);
        Ok(PrimaryConnector { config, dialer, lender, has_logged_in: Arc::default(), first })
    }

    async fn open_dedicated(&self) -> Result<Connection> {
        let attempt = |limit| self.dialer.connect_within(limit);
        self.first.connect(self.config.connect_timeout, attempt).await
    }

    fn open(&self) -> BoxFuture<'_, Result<Connection>> {
        Box::pin(async move {
            let Some(lender) = &self.lender else { return self.open_dedicated().await };
            let open = |mut slot: PoolConnection<sqlx::MySql>| async move {
                let failure = |failed| lender.error(&failed);
                let new = open_client(&lender.pool.connect_options()).await.map_err(failure)?;
                quit(std::mem::replace(&mut *slot, new));
                let mut client = Socket::new(RawConnection::Lent(Lent::new(slot)));
                let named = client.run("set names utf8mb4".to_owned(), &mut Vec::new()).await;
                named.map_err(|failed| error::classify_check(&lender.server, &failed))?;
                open_session(client, lender.server.clone(), &self.config).await
            };
            lender.lend(self.config.connect_timeout, open).await
        })
    }
}

impl Connector for PrimaryConnector {
    type Connection = Connection;

    async fn connect(&self) -> Result<Connection> {
        let opened = self.open().await;
        let is_reconnect = self.has_logged_in.fetch_or(opened.is_ok(), Ordering::Relaxed);
        if is_reconnect { opened.map_err(lock_sql::reconnect_error) } else { opened }
    }

    async fn is_alive(&self, connection: &mut Connection) -> bool {
        matches!(timeout(self.config.response_timeout, connection.client.ping()).await, Ok(Ok(())))
    }
}
