//! [`Pools`]: the connections of a store to the primary.

use std::sync::Arc;

use lock_core::Result;
use lock_core::kit::{self, Connector, sql};
use sqlx::Connection as _;
use tokio::time::timeout;

use crate::config::MySqlConfig;
use crate::connection::Connection;
#[cfg(feature = "sqlx-pool")]
use crate::lender::Lender;
use crate::primary::connect;

/// The connections of a store to the primary.
pub(crate) type Pools = sql::Pools<PrimaryConnector>;

/// One connection of [`Pools`], for the messages of one caller.
pub(crate) type PooledConnection = kit::PooledConnection<PrimaryConnector>;

/// Connects to the primary, or borrows connections of the program.
#[derive(Clone, Debug)]
pub(crate) struct PrimaryConnector {
    pub(crate) config: Arc<MySqlConfig>,
    #[cfg(feature = "sqlx-pool")]
    pub(crate) lender: Option<Lender>,
}

impl PrimaryConnector {
    pub(crate) fn new(config: &MySqlConfig) -> PrimaryConnector {
        PrimaryConnector {
            config: Arc::new(config.clone()),
            #[cfg(feature = "sqlx-pool")]
            lender: None,
        }
    }
}

impl Connector for PrimaryConnector {
    type Connection = Connection;

    async fn connect(&self) -> Result<Connection> {
        #[cfg(feature = "sqlx-pool")]
        if let Some(lender) = &self.lender {
            return lender.lend(&self.config).await;
        }
        connect(&self.config).await
    }

    async fn is_alive(&self, connection: &mut Connection) -> bool {
        matches!(timeout(self.config.response_timeout, connection.client.ping()).await, Ok(Ok(())))
    }
}
