//! [`Database`]: the connections to the primary.

use std::sync::Arc;

use lock_core::Result;
use lock_core::runtime::PerRuntime;

use crate::config::MySqlConfig;
use crate::message::{Outcome, send};
use crate::pool::{Pools, PrimaryConnector};
use crate::reply::Reply;
use crate::statement::{Statement, Step};
use crate::step_sender::StepSender;

/// The connections to the primary, on which renewals go ahead of all other steps.
#[derive(Debug)]
pub(crate) struct Database {
    config: Arc<MySqlConfig>,
    pools: Arc<Pools>,
    senders: PerRuntime<Arc<StepSender>>,
}

impl Database {
    /// A database that opens its own connections.
    pub(crate) fn dedicated(config: &MySqlConfig) -> Database {
        Database::new(config, Pools::dedicated(PrimaryConnector::new(config), config.connections))
    }

    pub(crate) fn new(config: &MySqlConfig, pools: Pools) -> Database {
        let (config, pools) = (Arc::new(config.clone()), Arc::new(pools));
        let senders = PerRuntime::new({
            let (config, pools) = (config.clone(), pools.clone());
            move || StepSender::new(&config, &pools)
        });
        Database { config, pools, senders }
    }

    pub(crate) fn config(&self) -> &MySqlConfig {
        &self.config
    }

    pub(crate) fn pools(&self) -> &Pools {
        &self.pools
    }

    /// Runs one step. If another transaction has locked a row for too long, that is an error.
    pub(crate) async fn run(&self, step: Step) -> Result<Reply> {
        match self.try_run(step).await? {
            Outcome::Done(reply) => Ok(reply),
            Outcome::RowLocked(error) => Err(error),
        }
    }

    /// Runs one step.
    pub(crate) async fn try_run(&self, step: Step) -> Result<Outcome> {
        self.senders.get()?.send(step).await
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
