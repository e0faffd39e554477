//! Opening a [`MySqlStore`], and its methods beside the contract.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{Error, Fault, Result};

use crate::batcher::Batcher;
use crate::config::{Mode, MySqlConfig};
use crate::database::Database;
use crate::fence::{FenceCondition, Writers};
use crate::poller::Poller;
#[cfg(feature = "sqlx-pool")]
use crate::pool::{Pools, PrimaryConnector};
use crate::pruner::Pruner;
use crate::row_decoder::RowDecoder;
use crate::run_reads::RunReads;
use crate::server_status::ServerStatus;
use crate::statements::Statements;
use crate::store::MySqlStore;
use crate::tables;

impl MySqlStore {
    /// Connects, checks the server and its data, and logs warnings for settings that endanger locks.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) for invalid settings, missing or incompatible
    /// tables, or a connection that does not preserve session settings;
    /// [`Denied`](lock_core::ErrorKind::Denied) for wrong credentials or missing privileges;
    /// [`Unavailable`](lock_core::ErrorKind::Unavailable) or [`TimedOut`](lock_core::ErrorKind::TimedOut)
    /// within the connect timeout.
    ///
    /// # Cancel safety
    ///
    /// Read-only, except that it may record in the meta table that a replica exists.
    pub async fn connect(config: MySqlConfig) -> Result<MySqlStore> {
        config.check()?;
        if config.mode != Mode::Rows {
            let text = "mode=advisory requires AdvisoryStore; use it, or connect by URL";
            return Err(Error::invalid_config(text));
        }
        MySqlStore::over(Database::dedicated(&config)).await
    }

    /// Creates a store that uses your application's pool. It reserves two of the pool's connections for all
    /// runtimes, one of them for renewals, so that your queries cannot delay them. Stores with the same
    /// database and timeouts share these two. Each is reopened from the pool's connect options, without its
    /// `after_connect` hook, and closed when the store is dropped.
    ///
    /// Only the table and timeouts in `config` apply. Hosts, credentials, TLS and the connection count come
    /// from the pool, and setting them is an error. Requires the `sqlx-pool` feature, which makes the `sqlx`
    /// version part of this crate's public API.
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
    /// - Leases are renewed only while the pool is open, so release your locks before closing it.
    /// - A broken connection is replaced from the pool. If the pool is exhausted, the store waits up to the
    ///   connect timeout and a held lock can be lost, so leave spare capacity.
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
        let (closed, lender) = (pool.close_event(), crate::lender::Lender::new(pool));
        let loan = lender.loan(&config);
        let connector = PrimaryConnector { lender: Some(lender), ..PrimaryConnector::new(&config) };
        MySqlStore::over(Database::new(&config, Pools::borrowed(loan, connector, closed).await?)).await
    }

    async fn over(database: Database) -> Result<MySqlStore> {
        let database = Arc::new(database);
        let realm = tables::read(&database).await?;
        let server = ServerStatus::read(&database).await;
        server.warn();
        let guarantees = server.guarantees();
        let statements = Arc::new(Statements::new());
        let retains_all = guarantees.records_survive.contains(Fault::PowerLoss.into());
        let decoder = Arc::new(RowDecoder::new(realm, retains_all));
        let pruner = Arc::new(Pruner::new(&statements));
        Ok(MySqlStore {
            batcher: Batcher::new(&database, &decoder, &pruner),
            decoder,
            pruner,
            poller: Poller::new(&database),
            guarantees,
            facts: server.facts().into(),
            has_one_writer: server.has_one_writer(),
            logs_statements: server.variables.logs_statements(),
            run_reads: RunReads::new(&server.variables),
            statements,
            database,
        })
    }

    /// Returns the condition that fences transactions on the same server.
    ///
    /// On a multi-primary cluster, where row locks are local to one member, it admits nobody. Declare
    /// [`FailOver::Synchronous`](crate::FailOver::Synchronous) if all writers use the same member.
    pub fn fence_condition(&self) -> FenceCondition {
        let writers = if self.has_one_writer { Writers::One } else { Writers::Several };
        FenceCondition::of(&self.database.config().table, writers)
    }

    /// Deletes, in small batches, the rows of names that have been unused for `idle`, and returns their
    /// number. Some pruning also happens automatically as names are added, using
    /// [`prune_after`](MySqlConfig::prune_after). Later tokens for these names are still higher than all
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
