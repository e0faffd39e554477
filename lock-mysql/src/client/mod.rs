//! Connections to the primary. This layer knows nothing about locks.

mod addresses;
pub(crate) mod batch;
pub(crate) mod connect;
pub(crate) mod connection;
pub(crate) mod failover;
mod group;
pub(crate) mod login;
pub(crate) mod pool;
pub(crate) mod reply;
mod socket;
mod tls;
pub(crate) mod variables;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use lock_core::Result;
use lock_core::kit::{BatchExecutor, Batcher, ConnectionPool, PendingOp, Priority, host_and_port};
use lock_sql::{BoxFuture, Lender, Pools, Probed, Refusal, Usage, in_background, shared_pools};

use crate::client::batch::{Outcome, send};
use crate::client::connect::{Dialer, acquire_from};
use crate::client::pool::PrimaryConnector;
use crate::client::reply::Reply;
use crate::config::MySqlConfig;
use crate::error;
use crate::layout::list::MAX_LIST_CALLS;
use crate::layout::statement::{Statement, Step};

/// The maximum number of steps in one message, where a list counts as one. Each commits separately, which can take
/// milliseconds.
const MAX_MESSAGE_STEPS: usize = 64;

/// The maximum number of calls that are grouped together, which is about that of a batch of plain locks.
const MAX_BATCH_CALLS: usize = 2 * MAX_LIST_CALLS;

/// The connections to the primary, which all runtimes share. Renewals go ahead of all other steps.
#[derive(Debug)]
pub(crate) struct Client {
    config: Arc<MySqlConfig>,
    pools: Pools<PrimaryConnector>,
    pub(crate) pool: Arc<ConnectionPool<PrimaryConnector>>,
    pub(crate) usage: Usage,
    /// A step is sent immediately while half of the connections are free. Later ones share a message.
    steps: Batcher<Step, Outcome>,
    was_closed: AtomicBool,
}

impl Client {
    /// Creates a client that opens its own connections.
    pub(crate) fn dedicated(config: &MySqlConfig) -> Result<Arc<Client>> {
        let config = Arc::new(config.clone());
        let connector = PrimaryConnector::new(config.clone(), None)?;
        Client::new(shared_pools(connector, config.connections), config)
    }

    /// Reserves connections of the application's pool.
    #[cfg_attr(not(feature = "sqlx-pool"), allow(dead_code, reason = "only `from_pool` calls it"))]
    pub(crate) async fn borrow(config: MySqlConfig, pool: sqlx::MySqlPool) -> Result<Arc<Client>> {
        config.check_borrowing()?;
        let options = pool.connect_options();
        let server = format!("mysql {}", host_and_port(options.get_host(), options.get_port()));
        let config = Arc::new(config);
        let lender = Arc::new(Lender { pool, acquire: acquire_from, server, classify: error::classify_connect });
        let settings = (config.table.database(), config.failover, config.connect_timeout, config.response_timeout);
        let pools = lender.reserve(settings, PrimaryConnector::new(config.clone(), Some(lender.clone()))?).await?;
        Client::new(pools, config)
    }

    fn new(pools: Pools<PrimaryConnector>, config: Arc<MySqlConfig>) -> Result<Arc<Client>> {
        let steps = Batcher::new("mysql", MAX_BATCH_CALLS).with_in_flight(config.connections / 2, config.connections);
        let pool = pools.get()?;
        let usage = Usage::new(&pool)?;
        let was_closed = AtomicBool::new(false);
        Ok(Arc::new(Client { config, pools, pool, usage, steps: steps.in_background(), was_closed }))
    }

    /// Returns true if the connections belong to the application's pool.
    pub(crate) fn is_borrowed(&self) -> bool {
        self.pools.is_borrowed()
    }

    pub(crate) fn config(&self) -> &MySqlConfig {
        &self.config
    }

    pub(crate) fn dialer(&self) -> &Dialer {
        &self.pool.connector().dialer
    }

    /// Closes the idle connections, so that the process can exit without aborting them.
    ///
    /// It keeps all of them while there is a holder or waiter, because a full server would refuse a new one. It also
    /// keeps borrowed ones, which other stores may share.
    pub(crate) async fn close(&self) {
        if self.is_borrowed() || self.usage.has_users() {
            return;
        }
        // A store that is closed again is shared by several handles, each of which would have to log in.
        if self.was_closed.swap(true, Ordering::Relaxed) {
            return;
        }
        // A task returns its connection just after it has answered its caller. It does both in one poll of the
        // background thread, so on that thread the connection of the last call is idle.
        let pool = self.pool.clone();
        let Ok(closed) = in_background(Box::pin(async move { pool.close_idle() })) else { return };
        _ = closed.await;
    }

    /// Returns true if [`close`](Client::close) has closed the connections, which it does only once.
    pub(crate) fn was_closed(&self) -> bool {
        self.was_closed.load(Ordering::Relaxed)
    }

    /// Runs one step. A row that stays locked for too long is an error.
    pub(crate) fn run(self: &Arc<Self>, step: Step) -> BoxFuture<'_, Result<Reply>> {
        Box::pin(async move { self.try_run(step).await?.done() })
    }

    /// Runs one step.
    pub(crate) fn try_run(self: &Arc<Self>, step: Step) -> BoxFuture<'_, Result<Outcome>> {
        Box::pin(Batcher::run(self, step, Priority::Normal))
    }

    /// Runs a statement whose refusal only makes a fact unknown. Fails if it was interrupted, which says nothing about
    /// the server.
    pub(crate) fn probe<'a>(self: &'a Arc<Self>, sql: &'a str) -> BoxFuture<'a, Result<Probed<Reply>>> {
        Box::pin(async move {
            match self.run(Statement::new("inspecting the server", sql).with(&[])).await {
                Ok(reply) => Ok(Ok(reply)),
                Err(error) if error::is_refusal(&error) => {
                    tracing::debug!(target: "leasehold", store = "mysql", %error, "a probe was refused");
                    Ok(Err(Refusal::of(&error)))
                }
                Err(error) => Err(error),
            }
        })
    }

    /// Runs a step that renews leases, ahead of all steps that wait for a connection.
    pub(crate) fn renew(&self, step: Step) -> BoxFuture<'_, Result<Outcome>> {
        Box::pin(async move {
            let config = self.config.clone();
            let pool = self.pool.clone();
            let renewal: BoxFuture<'static, Result<Outcome>> = Box::pin(async move {
                let mut connection = pool.acquire_urgent().await?;
                send(&mut connection, &config, &[&step]).await.pop().expect("BUG: each step has an outcome")
            });
            self.pools.run(renewal).await?
        })
    }
}

impl BatchExecutor for Client {
    type Op = Step;
    type Reply = Outcome;

    fn batcher(&self) -> &Batcher<Step, Outcome> {
        &self.steps
    }

    async fn execute(self: Arc<Self>, mut unsent: Vec<PendingOp<Step, Outcome>>) {
        while !unsent.is_empty() {
            let Some((mut connection, batch)) = self.pool.acquire_for(unsent).await else { return };
            let mut groups = group::group(batch);
            let later = groups.split_off(groups.len().min(MAX_MESSAGE_STEPS));
            let listed: Vec<_> = groups.iter().map(group::step_of).collect();
            let steps: Vec<&Step> = listed.iter().map(AsRef::as_ref).collect();
            let outcomes = send(&mut connection, &self.config, &steps).await;
            unsent = group::answer(groups, outcomes);
            unsent.extend(later.into_iter().flatten());
        }
    }
}
