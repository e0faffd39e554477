//! Opening a [`PostgresStore`], and its methods beside the contract.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{Error, Fault, Result};

use crate::batcher::Batcher;
use crate::config::{Mode, PostgresConfig};
use crate::connection::ConnectionKind;
use crate::database::Database;
use crate::fence::FenceCondition;
use crate::pruner::Pruner;
use crate::realm_cache::RealmCache;
use crate::row_decoder::RowDecoder;
use crate::server_status::ServerStatus;
use crate::statements::Statements;
use crate::store::PostgresStore;
use crate::tables::{self, SharesTable, TableInfo};
use crate::wakeups::Wakeups;

impl PostgresStore {
    /// Connects, finds out whether a pooler is in the way, reads what the server says of itself and
    /// of its data, and warns of what endangers locks.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) for settings that cannot be used, and
    /// where the tables are missing, of a newer program, or of the other mode;
    /// [`Denied`](lock_core::ErrorKind::Denied) for a wrong login or missing rights;
    /// [`Unavailable`](lock_core::ErrorKind::Unavailable) or
    /// [`TimedOut`](lock_core::ErrorKind::TimedOut) within the connect time-out.
    ///
    /// # Cancel safety
    ///
    /// It only reads, except that it records beside the table that there is a standby.
    pub async fn connect(config: PostgresConfig) -> Result<PostgresStore> {
        config.check()?;
        if config.mode != Mode::Rows {
            let text = "mode=advisory requires AdvisoryStore; use it, or connect by URL";
            return Err(Error::invalid_config(text));
        }
        PostgresStore::over(Database::open(&config).await?).await
    }

    /// The store over connections of your own pool: it takes one for the steps of its callers and one for
    /// its renewals, and keeps them as long as it lives, so that your queries hold up neither. Then it
    /// closes them, since they have settings of their own. Besides the pool it opens one connection, on
    /// which the waiters of this process are notified.
    ///
    /// In `config` the table and the time-outs count. Hosts, login, TLS and the number of connections
    /// are those of the pool, and are refused here: begin with [`PostgresConfig::default`]. It needs
    /// the feature `sqlx-pool`, with which the version of `sqlx` is part of this crate's interface.
    ///
    /// ```no_run
    /// # async fn connect(pool: sqlx::PgPool) -> lock_core::Result<()> {
    /// use lock_postgres::{PostgresConfig, PostgresStore};
    ///
    /// let store = PostgresStore::from_pool(pool, PostgresConfig::default()).await?;
    /// let locks = lock_core::Locks::new(store);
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
    /// As for [`connect`](PostgresStore::connect); and
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) for a pool of fewer than 3 connections.
    ///
    /// # Cancel safety
    ///
    /// As for [`connect`](PostgresStore::connect).
    #[cfg(feature = "sqlx-pool")]
    pub async fn from_pool(pool: sqlx::PgPool, config: PostgresConfig) -> Result<PostgresStore> {
        config.check()?;
        config.check_borrowing()?;
        let (closed, lender) = (pool.close_event(), crate::lender::Lender::new(pool)?);
        let store = PostgresStore::over(Database::borrow(&config, lender).await?).await?;
        store.database.reserve_renewals(closed).await?;
        Ok(store)
    }

    async fn over(database: Database) -> Result<PostgresStore> {
        let config = database.config().clone();
        let TableInfo { realm, is_logged, shares } = tables::read(&database).await?;
        let server = ServerStatus::read(&database, is_logged, shares).await?;
        server.warn();
        let guarantees = server.guarantees(Mode::Rows);
        let (database, statements) = (Arc::new(database), Arc::new(Statements::new(&config.table)));
        let decoder = Arc::new(RowDecoder {
            realm: RealmCache::new(realm),
            retains_all: guarantees.records_survive.contains(Fault::PowerLoss.into()),
            notifies: database.kind() == ConnectionKind::Direct,
            poll_interval: config.poll_interval,
        });
        let has_shares = shares == SharesTable::Ready;
        let pruner = Arc::new(Pruner::new(&statements, &config, has_shares));
        Ok(PostgresStore {
            batcher: Batcher::new(&database, &statements, &decoder, &pruner),
            wakeups: Wakeups::new(&database),
            guarantees,
            decoder,
            pruner,
            has_shares,
            statements,
            database,
        })
    }

    /// The fence for transactions in the same database.
    pub fn fence_condition(&self) -> FenceCondition {
        FenceCondition::of(&self.database.config().table)
    }

    /// Removes the rows of names that nobody has locked for `idle`, in small steps along the names;
    /// returns how many. A part of that also happens by itself while names are added, for
    /// [`prune_after`](PostgresConfig::prune_after). Later tokens of these names are above all that
    /// were given before.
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
