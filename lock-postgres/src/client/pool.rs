//! [`Pool`]: the connections to the primary.

use std::sync::Arc;

use lock_core::Result;
use lock_core::kit::{self, ConnectionPool, Connector};
use tokio::time::timeout;

use crate::client::connect;
use crate::client::connection::{Connection, ConnectionKind};
use crate::client::failover::CurrentPrimary;
use crate::client::lender::{self, PgLender};
use crate::client::login::{Login, Logins};
use crate::client::tls::Endpoint;
use crate::config::PostgresConfig;

/// Connections to the primary.
pub(crate) type Pool = ConnectionPool<PrimaryConnector>;

/// One connection of a [`Pool`], for the statements of one caller.
pub(crate) type PooledConnection = kit::PooledConnection<PrimaryConnector>;

/// Connects to the primary, or borrows connections from the application's pool.
#[derive(Clone, Debug)]
pub(crate) struct PrimaryConnector {
    pub(crate) config: Arc<PostgresConfig>,
    pub(crate) kind: ConnectionKind,
    pub(super) logins: Arc<Logins>,
    pub(super) primary: Arc<CurrentPrimary>,
    pub(super) lender: Option<Arc<PgLender>>,
}

impl PrimaryConnector {
    /// Calls `attempt` with the endpoint of an earlier connection and the credentials that work now.
    pub(crate) async fn log_in<T: Send, F: Future<Output = Result<T>> + Send>(
        &self,
        server: &str,
        endpoint: &Endpoint,
        attempt: impl Fn(Endpoint) -> F + Sync,
    ) -> Result<T> {
        if let Some(lender) = &self.lender {
            let options = lender::options(lender).application_name(&self.config.application_name());
            return attempt(Endpoint::of_pool(options)).await;
        }
        let config = self.config.logged_in().await?;
        let login = Login::at(&config, endpoint.options.get_host(), endpoint.options.get_port());
        self.logins.log_in(server, endpoint, login, attempt).await
    }
}

impl Connector for PrimaryConnector {
    type Connection = Connection;

    async fn connect(&self) -> Result<Connection> {
        let is_reconnect = self.primary.was_reached();
        let connected = match &self.lender {
            Some(lender) => lender::lend(lender, &self.config, self.kind, &self.primary).await,
            None => connect::connect(&self.config, self.kind, &self.logins, &self.primary).await,
        };
        if is_reconnect { connected.map_err(lock_sql::reconnect_error) } else { connected }
    }

    async fn is_alive(&self, connection: &mut Connection) -> bool {
        matches!(timeout(self.config.response_timeout, connection.is_primary()).await, Ok(Ok(true)))
    }
}
