//! Connections to the primary. This layer knows nothing about locks.

pub(crate) mod batch;
pub(crate) mod connect;
pub(crate) mod connection;
pub(crate) mod failover;
pub(crate) mod login;
pub(crate) mod pool;
pub(crate) mod reply;
mod tls;
pub(crate) mod variables;

use std::sync::Arc;

use lock_core::Result;
use lock_core::kit::sql::Pools;
use lock_core::kit::{PendingOp, host_and_port};
use lock_sql::{Batches, Lender, acquire_for};

use crate::client::batch::{Outcome, send};
use crate::client::pool::PrimaryConnector;
use crate::client::reply::Reply;
use crate::config::MySqlConfig;
use crate::error;
use crate::layout::statement::{Statement, Step};

/// The maximum number of steps in one message. Each commits separately, which can take milliseconds.
const MAX_BATCH_STEPS: usize = 64;

/// The connections to the primary, on which renewals go ahead of all other steps.
#[derive(Debug)]
pub(crate) struct Client {
    config: Arc<MySqlConfig>,
    pub(crate) pools: Pools<PrimaryConnector>,
    /// A step is sent immediately while half of the connections are free. Later ones share a message.
    steps: Batches<Step, Outcome>,
}

impl Client {
    /// Creates a client that opens its own connections.
    pub(crate) fn dedicated(config: &MySqlConfig) -> Arc<Client> {
        let config = Arc::new(config.clone());
        let connector = PrimaryConnector { config: config.clone(), lender: None };
        Client::new(Pools::dedicated(connector, config.connections), config)
    }

    /// Reserves connections of the application's pool.
    #[cfg_attr(not(feature = "sqlx-pool"), allow(dead_code, reason = "only `from_pool` calls it"))]
    pub(crate) async fn borrow(config: MySqlConfig, pool: sqlx::MySqlPool) -> Result<Arc<Client>> {
        config.check_borrowing()?;
        let options = pool.connect_options();
        let server = format!("mysql {}", host_and_port(options.get_host(), options.get_port()));
        let (config, lender) = (Arc::new(config), Arc::new(Lender { pool, server, classify: error::classify_connect }));
        let settings = (config.table.database(), config.failover, config.connect_timeout, config.response_timeout);
        let pools =
            lender.reserve(settings, PrimaryConnector { config: config.clone(), lender: Some(lender.clone()) }).await?;
        Ok(Client::new(pools, config))
    }

    fn new(pools: Pools<PrimaryConnector>, config: Arc<MySqlConfig>) -> Arc<Client> {
        let in_flight = (config.connections / 2, config.connections);
        Arc::new_cyclic(|client| Client {
            steps: Batches::new("mysql", &pools, MAX_BATCH_STEPS, in_flight, client, Client::execute),
            config,
            pools,
        })
    }

    async fn execute(self: Arc<Self>, batch: Vec<PendingOp<Step, Outcome>>) {
        let Some((mut connection, batch)) = acquire_for(&self.pools, batch).await else { return };
        let steps: Vec<_> = batch.iter().map(|pending| &pending.op).collect();
        let outcomes = send(&mut connection, &self.config, &steps).await;
        batch.into_iter().zip(outcomes).for_each(|(pending, outcome)| pending.reply.send(outcome));
    }

    pub(crate) fn config(&self) -> &MySqlConfig {
        &self.config
    }

    /// Runs one step. A row that stays locked for too long is an error.
    pub(crate) async fn run(&self, step: Step) -> Result<Reply> {
        self.try_run(step).await?.done()
    }

    /// Runs one step.
    pub(crate) async fn try_run(&self, step: Step) -> Result<Outcome> {
        self.steps.run(step).await
    }

    /// Runs a statement whose failure only makes a fact unknown.
    pub(crate) async fn probe(&self, sql: &str) -> Option<Reply> {
        let reply = self.run(Statement::new("inspecting the server", sql).with(&[])).await;
        reply.inspect_err(|error| tracing::debug!(target: "leasehold", store = "mysql", %error, "a probe failed")).ok()
    }

    /// Runs a step that renews leases, ahead of all steps that wait for a connection.
    pub(crate) async fn renew(&self, step: Step) -> Result<Outcome> {
        let (config, pool) = (self.config.clone(), self.pools.get()?);
        let renewal = async move {
            let mut connection = pool.acquire_urgent().await?;
            send(&mut connection, &config, &[&step]).await.pop().expect("BUG: each step has an outcome")
        };
        if self.pools.is_borrowed() { self.pools.run(renewal).await? } else { renewal.await }
    }
}
