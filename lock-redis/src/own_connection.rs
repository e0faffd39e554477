//! [`OwnConnection`], and opening a store over it.

use std::fmt;

use lock_core::Result;
use lock_core::kit::refuse_beside;
use redis::aio::{ConnectionManager, MultiplexedConnection};

use crate::config::RedisConfig;
use crate::connector::Connector;
use crate::handle::Handle;
use crate::store::RedisStore;
use crate::topology::Topology;

/// Your application's Redis connection, for [`RedisStore::from_connection`].
#[derive(Clone)]
pub struct OwnConnection(pub(crate) Handle);

impl From<ConnectionManager> for OwnConnection {
    fn from(connection: ConnectionManager) -> OwnConnection {
        OwnConnection(Handle::Managed(connection))
    }
}

impl From<MultiplexedConnection> for OwnConnection {
    fn from(connection: MultiplexedConnection) -> OwnConnection {
        OwnConnection(Handle::Multiplexed(connection))
    }
}

impl fmt::Debug for OwnConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OwnConnection").finish_non_exhaustive()
    }
}

impl RedisStore {
    /// Creates a store that uses only your application's connection: a [`ConnectionManager`], which
    /// reconnects automatically, or a [`MultiplexedConnection`], which does not. Clusters are not supported.
    ///
    /// Start `config` from [`RedisConfig::default`]. Only the prefix, the response timeout, `durable` and
    /// `failover` apply; the other settings come from the connection, and setting them is an error. Requires
    /// the `redis-connection` feature, which makes the `redis` crate's version part of this crate's public API.
    ///
    /// ```no_run
    /// # async fn connect(connection: redis::aio::ConnectionManager) -> lock_core::Result<()> {
    /// use lock_redis::{RedisConfig, RedisStore};
    ///
    /// let store = RedisStore::from_connection(connection, RedisConfig::default()).await?;
    /// let locks = lock_core::Locks::new(store);
    /// # drop(locks); Ok(()) }
    /// ```
    ///
    /// # What the store cannot promise here
    ///
    /// - Renewals share the connection with the application's traffic, and stop when the runtime that
    ///   created it shuts down. A blocking command such as `BLPOP`, or a reply of many megabytes, delays
    ///   renewals and can lose a lock.
    /// - The connection's own timeouts also apply, and can end a call sooner.
    /// - Push messages go to the application, so waiters are not notified of releases and poll every 100 ms.
    /// - Server restarts are not detected, so the store cannot vote in a quorum unless the server syncs
    ///   every write.
    ///
    /// # Errors
    ///
    /// As for [`connect`](RedisStore::connect).
    ///
    /// # Cancel safety
    ///
    /// As for [`connect`](RedisStore::connect).
    pub async fn from_connection(connection: impl Into<OwnConnection>, config: RedisConfig) -> Result<RedisStore> {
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
        let connector = Connector::new(&config)?.over(connection.into().0);
        RedisStore::over(config, connector).await
    }
}
