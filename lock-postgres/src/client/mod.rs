//! Connections to the primary. This layer knows nothing about locks.

pub(crate) mod commit;
pub(crate) mod connect;
pub(crate) mod connection;
pub(crate) mod failover;
pub(crate) mod lender;
pub(crate) mod pool;
pub(crate) mod reply;
pub(crate) mod tls;
pub(crate) mod watch;

use std::sync::{Arc, Weak};
use std::time::Duration;

use lock_core::kit::sql::{Pools, check_pool_size};
use lock_core::kit::{Connector as _, PendingOp};
use lock_core::{Effect, Error, Result};
use lock_sql::Batches;
use sqlx::{AssertSqlSafe, Row as _};
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::client::connect::detect_pooler;
use crate::client::connection::{Connection, ConnectionKind};
use crate::client::failover::PrimaryCheck;
use crate::client::pool::{PrimaryConnector, RunStatement as _, take_primary};
use crate::client::reply::Reply;
use crate::client::tls::Endpoint;
use crate::config::{PostgresConfig, libpq};
use crate::error::{self, StepError};
use crate::layout::statement::{Statement, Value};

/// The connections to the primary. Renewals pass by all other steps that wait for one.
#[derive(Debug)]
pub(crate) struct Client {
    connector: PrimaryConnector,
    pub(crate) pools: Pools<PrimaryConnector>,
}

impl Client {
    /// Opens a first connection, and detects a pooler unless the configuration says whether there
    /// is one.
    pub(crate) async fn open(config: &PostgresConfig) -> Result<Client> {
        let config = &libpq::resolve(config)?;
        let primary = Arc::default();
        let (kind, first) = match config.pooler {
            Some(true) => (ConnectionKind::Pooled, None),
            Some(false) => (ConnectionKind::Direct, None),
            None => detect_pooler(config, &primary).await?,
        };
        let connector = PrimaryConnector { config: Arc::new(config.clone()), kind, primary, lender: None };
        let client = Client { pools: Pools::dedicated(connector.clone(), config.connections), connector };
        match first {
            Some(first) => client.pools.get()?.add(first),
            // So that a failure is reported here, and not at the first lock.
            None => drop(client.pools.get()?.acquire().await?),
        }
        Ok(client)
    }

    /// Reserves connections of the application's pool.
    #[cfg_attr(not(feature = "sqlx-pool"), allow(dead_code, reason = "only `from_pool` calls it"))]
    pub(crate) async fn borrow(config: &PostgresConfig, pool: sqlx::PgPool) -> Result<Client> {
        config.check_borrowing()?;
        check_pool_size(pool.options().get_max_connections())?;
        let lender = Arc::new(lender::new(pool));
        let has_pooler = match config.pooler {
            Some(declared) => declared,
            None => lender::has_pooler(&lender, config).await?,
        };
        let kind = if has_pooler { ConnectionKind::Pooled } else { ConnectionKind::Direct };
        let settings = (kind, config.connect_timeout, config.response_timeout);
        let (config, primary) = (Arc::new(config.clone()), Arc::default());
        let connector = PrimaryConnector { config, kind, primary, lender: Some(lender.clone()) };
        Ok(Client { pools: lender.reserve(settings, connector.clone()).await?, connector })
    }

    pub(crate) fn kind(&self) -> ConnectionKind {
        self.connector.kind
    }

    pub(crate) fn config(&self) -> &PostgresConfig {
        &self.connector.config
    }

    /// Opens a connection to the primary outside the pools, on this runtime.
    pub(crate) async fn connect(&self) -> Result<Connection> {
        self.connector.connect().await
    }

    /// The endpoint for one more connection to the primary, with the login that is right now, and its check.
    pub(crate) async fn endpoint(&self) -> Result<(Endpoint, PrimaryCheck)> {
        let pool = self.pools.get()?;
        let copy = async move {
            let mut pooled = pool.acquire().await?;
            let (connection, _) = take_primary(&mut pooled).await?;
            let copied = (connection.endpoint.clone(), connection.backend.check.clone());
            pooled.put_back(connection);
            Ok::<_, Error>(copied)
        };
        let (mut endpoint, check) = self.pools.run(copy).await??;
        endpoint.options = self.connector.with_current_login(endpoint.options).await?;
        Ok((endpoint, check))
    }

    /// Creates batches for one kind of operation. With one in flight, the next gathers the most. Further connections
    /// are for full batches, and for calls that hang.
    pub(crate) fn batches<
        X: Send + Sync + 'static,
        Op: Send + 'static,
        Out: Send + 'static,
        F: Future<Output = ()> + Send + 'static,
    >(
        &self,
        max_ops: usize,
        context: &Weak<X>,
        execute: fn(Arc<X>, Vec<PendingOp<Op, Out>>) -> F,
    ) -> Batches<Op, Out> {
        Batches::new("postgres", &self.pools, max_ops, (1, self.config().connections), context, execute)
    }

    /// Runs one statement, in a task: a caller whose future is not polled would keep its connection,
    /// which may be the only one. If the caller has gone before it is sent, it is not sent.
    pub(crate) async fn run(&self, statement: &Statement, values: &[Value]) -> Result<Reply, StepError> {
        self.run_in_task(statement, values, false).await
    }

    /// Runs one statement that renews, before all that wait for a connection.
    pub(crate) async fn renew(&self, statement: &Statement, values: &[Value]) -> Result<Reply, StepError> {
        self.run_in_task(statement, values, true).await
    }

    async fn run_in_task(&self, statement: &Statement, values: &[Value], is_urgent: bool) -> Result<Reply, StepError> {
        let pool = self.pools.get()?;
        let (statement, values) = (statement.clone(), values.to_vec());
        let (reply, outcome) = oneshot::channel();
        self.pools.runtime()?.spawn(async move {
            let acquired = if is_urgent { pool.acquire_urgent().await } else { pool.acquire().await };
            let outcome = match acquired {
                Ok(_) if reply.is_closed() => return,
                Ok(mut connection) => connection.run(&statement, &values).await,
                Err(error) => Err(StepError::from(error)),
            };
            drop(reply.send(outcome));
        });
        outcome.await.unwrap_or_else(|_| Err(StepError::from(error::runtime_ended())))
    }

    /// Runs statements without values, as one message. They may wait for `queue` on top of the response timeout.
    pub(crate) async fn script(&self, action: &str, sql: &str, queue: Duration) -> Result<()> {
        let mut connection = self.connect().await?;
        let limit = self.config().response_timeout + queue;
        // Behind a pooler the default level applies, whose snapshot could be from before the wait.
        let sql = format!("set transaction isolation level read committed; {sql}");
        match timeout(limit, sqlx::raw_sql(AssertSqlSafe(sql)).execute(&mut *connection.client)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(failed)) => Err(error::classify(&connection.server, action, failed)),
            Err(_) => Err(Error::no_answer(format_args!("{}: {action}", connection.server), limit, Effect::Unknown)),
        }
    }

    /// The value of a setting for connections of others, which do not set it.
    pub(crate) async fn default_setting(&self, name: &str) -> Result<String> {
        let (action, limit) = ("reading a setting", self.config().response_timeout);
        // Steps over such a connection set all in their transactions, and nothing at the start.
        let connector = PrimaryConnector { kind: ConnectionKind::Pooled, ..self.connector.clone() };
        let mut connection = connector.connect().await?;
        let show = sqlx::raw_sql(AssertSqlSafe(format!("show {name}")));
        match timeout(limit, show.fetch_one(&mut *connection.client)).await {
            Ok(row) => row.and_then(|row| row.try_get(0)).map_err(|e| error::classify(&connection.server, action, e)),
            Err(_) => Err(Error::no_answer(format_args!("{}: {action}", connection.server), limit, Effect::None)),
        }
    }
}
