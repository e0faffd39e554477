//! Opening a [`MySqlStore`], and its methods beside the contract.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{Error, Fault, Result};

use crate::batcher::Batcher;
use crate::config::{Mode, MySqlConfig};
use crate::database::Database;
use crate::fence::FenceCondition;
use crate::poller::Poller;
use crate::pool::PrimaryConnector;
use crate::pruner::Pruner;
use crate::row_decoder::RowDecoder;
use crate::server_status::ServerStatus;
use crate::statements::Statements;
use crate::store::MySqlStore;
use crate::tables;

impl MySqlStore {
    /// Connects, reads what the server says of itself and of its data, and warns of what endangers
    /// locks.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) for settings that cannot be used, and
    /// where the tables are missing or of another layout, or the settings of a session do not stay
    /// with its connection; [`Denied`](lock_core::ErrorKind::Denied) for a wrong login or missing
    /// rights; [`Unavailable`](lock_core::ErrorKind::Unavailable) or
    /// [`TimedOut`](lock_core::ErrorKind::TimedOut) within the connect time-out.
    ///
    /// # Cancel safety
    ///
    /// It only reads, except that it records beside the table that there is a replica.
    pub async fn connect(config: MySqlConfig) -> Result<MySqlStore> {
        config.check()?;
        if config.mode != Mode::Rows {
            let text = "mode=advisory requires AdvisoryStore; use it, or connect by URL";
            return Err(Error::invalid_config(text));
        }
        config.tls_mode.check_files(&config.tls)?;
        MySqlStore::over(Database::new(PrimaryConnector::new(&config))).await
    }

    /// The store over connections of your own pool: it takes one for the steps of its callers and one for
    /// its renewals, and keeps them as long as it lives, so that your queries hold up neither. Then it
    /// closes them, since they have settings of their own. Besides the pool it opens none.
    ///
    /// In `config` the table and the time-outs count. Hosts, login, TLS and the number of connections
    /// are those of the pool, and are refused here. It needs the feature `sqlx-pool`, with which the
    /// version of `sqlx` is part of this crate's interface.
    ///
    /// ```no_run
    /// # async fn connect(pool: sqlx::MySqlPool) -> lock_core::Result<()> {
    /// use lock_mysql::{MySqlConfig, MySqlStore, Table};
    ///
    /// let config = MySqlConfig::new([], Table::parse("orders.leasehold", None)?);
    /// let locks = lock_core::Locks::new(MySqlStore::from_pool(pool, config).await?);
    /// # drop(locks); Ok(()) }
    /// ```
    ///
    /// # What the store cannot promise here
    ///
    /// - A lease is renewed while the pool is open, and while the runtime runs that opened its
    ///   connections. So release your locks before you close the pool. A store with connections of its own depends on neither.
    /// - A connection that broke is replaced by another one of the pool. Where all are in use, the store
    ///   waits for it within the connect time-out, and a held lock can be lost: leave room.
    ///
    /// # Errors
    ///
    /// As for [`connect`](MySqlStore::connect); and
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) for a pool of fewer than 3 connections.
    ///
    /// # Cancel safety
    ///
    /// As for [`connect`](MySqlStore::connect).
    #[cfg(feature = "sqlx-pool")]
    pub async fn from_pool(pool: sqlx::MySqlPool, config: MySqlConfig) -> Result<MySqlStore> {
        config.check_borrowing()?;
        let (closed, lender) = (pool.close_event(), Some(crate::lender::Lender::new(pool)?));
        let connector = PrimaryConnector { lender, ..PrimaryConnector::new(&config) };
        let store = MySqlStore::over(Database::new(connector)).await?;
        store.database.reserve_renewals(closed).await?;
        Ok(store)
    }

    async fn over(database: Database) -> Result<MySqlStore> {
        let database = Arc::new(database);
        let realm = tables::read(&database).await?;
        let server = ServerStatus::read(&database).await?;
        server.warn();
        let guarantees = server.guarantees();
        let statements = Arc::new(Statements::new(&database.config().table));
        let retains_all = guarantees.records_survive.contains(Fault::PowerLoss.into());
        let decoder = Arc::new(RowDecoder::new(realm, retains_all));
        let pruner = Arc::new(Pruner::new(&statements));
        Ok(MySqlStore {
            batcher: Batcher::new(&database, &decoder, &pruner),
            decoder,
            pruner,
            poller: Poller::new(&database),
            guarantees,
            statements,
            database,
        })
    }

    /// The fence for transactions on the same server.
    pub fn fence_condition(&self) -> FenceCondition {
        FenceCondition::of(&self.database.config().table)
    }

    /// Removes the rows of names that nobody has locked for `idle`, in small steps along the names;
    /// returns how many. A part of that also happens by itself while names are added, for
    /// [`prune_after`](MySqlConfig::prune_after). Later tokens of these names are above all that were
    /// given before.
    ///
    /// # Errors
    ///
    /// As for [`request`](lock_core::LockStore::request).
    ///
    /// # Cancel safety
    ///
    /// Rows that were removed until then stay removed.
    pub async fn prune(&self, idle: Duration) -> Result<u64> {
        self.pruner.prune_all(&self.database, idle).await
    }
}
