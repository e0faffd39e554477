//! The application's connection.

use std::fmt;
use std::sync::Arc;

use lock_core::Result;
use lock_core::kit::refuse_beside;
use redis::aio::{ConnectionManager, MultiplexedConnection};

use super::connect::Connector;
use super::connection::Handle;
use crate::config::{RedisConfig, Topology};

/// Your application's Redis connection, for [`RedisStore::from_connection`](crate::RedisStore::from_connection).
#[derive(Clone)]
pub struct OwnConnection(Handle);

impl From<ConnectionManager> for OwnConnection {
    fn from(connection: ConnectionManager) -> OwnConnection {
        OwnConnection(Handle::Managed(connection))
    }
}

impl From<MultiplexedConnection> for OwnConnection {
    fn from(connection: MultiplexedConnection) -> OwnConnection {
        OwnConnection(Handle::Multiplexed(connection.into()))
    }
}

impl fmt::Debug for OwnConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OwnConnection").finish_non_exhaustive()
    }
}

impl OwnConnection {
    /// Returns a connector that always yields this connection, and rejects settings that cannot apply to it.
    pub(crate) fn into_connector(self, config: RedisConfig) -> Result<Connector> {
        config.check()?;
        let default = RedisConfig::default();
        let set = [
            ("topology", config.topology != Topology::OwnConnection),
            ("user", config.user.is_some()),
            ("password", config.password.is_some()),
            ("credentials", config.credentials.is_some()),
            ("database", config.database != default.database),
            ("tls", config.tls.is_some()),
            ("wait", config.wait != default.wait),
        ];
        refuse_beside("your own connection", &set)?;
        Ok(Connector { own: Some(self.0), ..Connector::new(Arc::new(config))? })
    }
}
