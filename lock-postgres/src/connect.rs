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
use crate::row_decoder::RowDecoder;
use crate::server_status::ServerStatus;
use crate::statements::Statements;
use crate::store::PostgresStore;
use crate::tables::{self, SharesTable};
use crate::wakeups::Wakeups;

impl PostgresStore {
    /// Connects, detects a pooler, checks the server and its data, and logs warnings for settings that
    /// endanger locks.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) for invalid settings, or tables that are
    /// missing, from a newer version or for the other mode; [`Denied`](lock_core::ErrorKind::Denied) for
    /// wrong credentials or missing privileges; [`Unavailable`](lock_core::ErrorKind::Unavailable) or
    /// [`TimedOut`](lock_core::ErrorKind::TimedOut) within the connect timeout.
    ///
    /// # Cancel safety
    ///
    /// Read-only, except that it may record a standby in the meta table, or start a new realm for copied data.
    pub async fn connect(config: PostgresConfig) -> Result<PostgresStore> {
        config.check()?;
        if config.mode != Mode::Rows {
            let text = "mode=advisory requires AdvisoryStore; use it, or connect by URL";
            return Err(Error::invalid_config(text));
        }
        PostgresStore::over(Database::open(&config).await?).await
    }

    /// Creates a store that uses your application's pool. It reserves one connection for lock operations and
    /// one for renewals, so that your queries cannot delay them. All runtimes share these two, and so do all
    /// stores over this pool that have the same timeouts. They are opened with the pool's options and
    /// `after_connect` hook, and closed when the last such store is dropped. Each store also opens one
    /// connection outside the pool, for release notifications.
    ///
    /// Start `config` from [`PostgresConfig::default`]. Only the table and timeouts apply; hosts,
    /// credentials, TLS and the connection count come from the pool, and setting them is an error. Requires
    /// the `sqlx-pool` feature, which makes the `sqlx` version part of this crate's public API.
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
    /// - Leases are renewed only while the pool is open, so release your locks before closing it.
    /// - A broken connection is replaced from the pool. If the pool is exhausted, the store waits up to the
    ///   connect timeout and a held lock can be lost, so leave spare capacity.
    ///
    /// # Errors
    ///
    /// As for [`connect`](PostgresStore::connect); and
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) if the application would have no connection left.
    ///
    /// # Cancel safety
    ///
    /// As for [`connect`](PostgresStore::connect).
    #[cfg(feature = "sqlx-pool")]
    pub async fn from_pool(pool: sqlx::PgPool, config: PostgresConfig) -> Result<PostgresStore> {
        config.check()?;
        config.check_borrowing()?;
        PostgresStore::over(Database::borrow(&config, crate::lender::Lender::new(pool)?).await?).await
    }

    async fn over(database: Database) -> Result<PostgresStore> {
        let config = database.config().clone();
        let table = tables::open(&database).await?;
        let server = ServerStatus::read(&database, Some(&table)).await?;
        server.warn();
        let guarantees = server.guarantees(Mode::Rows);
        let (database, statements) = (Arc::new(database), Arc::new(Statements::new(&config.table)));
        let decoder = Arc::new(RowDecoder {
            realm: table.realm_cache(),
            retains_all: guarantees.records_survive.contains(Fault::PowerLoss.into()),
            notifies: database.kind() == ConnectionKind::Direct,
            poll_interval: config.poll_interval,
        });
        let has_shares = table.shares == SharesTable::Ready;
        let pruner = Arc::new(Pruner::new(&statements, &config, has_shares));
        Ok(PostgresStore {
            batcher: Batcher::new(&database, &statements, &decoder, &pruner),
            wakeups: Wakeups::new(&database),
            guarantees,
            facts: server.facts,
            decoder,
            pruner,
            shares: table.shares,
            statements,
            database,
        })
    }

    /// Returns the condition that fences transactions in the same database.
    pub fn fence_condition(&self) -> FenceCondition {
        FenceCondition::of(&self.database.config().table)
    }

    /// Deletes, in small batches, the rows of names that have been unused for `idle`, and returns their
    /// number. Some pruning also happens automatically as names are added, using
    /// [`prune_after`](PostgresConfig::prune_after). Later tokens for these names are still higher than all
    /// earlier ones.
    ///
    /// # Errors
    ///
    /// As for [`request`](lock_core::LockStore::request).
    ///
    /// # Cancel safety
    ///
    /// Rows that were already deleted stay deleted.
    pub async fn prune(&self, idle: Duration) -> Result<u64> {
        self.pruner.prune_all(&self.database, idle).await
    }
}
