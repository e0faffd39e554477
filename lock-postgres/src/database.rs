//! [`Database`]: the connections to the primary.

use std::sync::Arc;
use std::time::Duration;

use lock_core::kit::Batcher;
use lock_core::kit::sql::Pools;
use lock_core::{Effect, Error, Result};
use sqlx::{AssertSqlSafe, Row as _};
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::config::PostgresConfig;
use crate::connection::{Connection, ConnectionKind};
use crate::current_primary::PrimaryCheck;
use crate::endpoint::Endpoint;
use crate::error::{self, StepError};
#[cfg(feature = "sqlx-pool")]
use crate::lender::Lender;
use crate::libpq;
use crate::pool::{Pool, PrimaryConnector, Reply, RunStatement as _, take_primary};
use crate::primary::detect_pooler;
use crate::statement::{Statement, Value};

/// The connections to the primary. Renewals pass by all other steps that wait for one.
#[derive(Debug)]
pub(crate) struct Database {
    connector: PrimaryConnector,
    pools: Pools<PrimaryConnector>,
}

impl Database {
    /// Opens a first connection, and detects a pooler unless the configuration says whether there
    /// is one.
    pub(crate) async fn open(config: &PostgresConfig) -> Result<Database> {
        let config = &libpq::resolve(config)?;
        let primary = Arc::default();
        let (kind, first) = match config.pooler {
            Some(true) => (ConnectionKind::Pooled, None),
            Some(false) => (ConnectionKind::Direct, None),
            None => detect_pooler(config, &primary).await?,
        };
        let connector = PrimaryConnector::new(Arc::new(config.clone()), kind, primary);
        let database = Database { pools: Pools::dedicated(connector.clone(), config.connections), connector };
        match first {
            Some(first) => database.pool()?.add(first),
            // So that a failure is reported here, and not at the first lock.
            None => drop(database.pool()?.acquire().await?),
        }
        Ok(database)
    }

    /// Takes the connections of the program's own pool.
    #[cfg(feature = "sqlx-pool")]
    pub(crate) async fn borrow(config: &PostgresConfig, lender: Lender) -> Result<Database> {
        let has_pooler = match config.pooler {
            Some(declared) => declared,
            None => lender.has_pooler(config).await?,
        };
        let kind = if has_pooler { ConnectionKind::Pooled } else { ConnectionKind::Direct };
        let (loan, closed) = (lender.loan(config, kind), lender.close_event());
        let connector = PrimaryConnector::new(Arc::new(config.clone()), kind, Arc::default()).borrowing(lender);
        Ok(Database { pools: Pools::borrowed(loan, connector.clone(), closed).await?, connector })
    }

    pub(crate) fn kind(&self) -> ConnectionKind {
        self.connector.kind
    }

    /// True if the connections are those of the program's own pool.
    pub(crate) fn is_borrowed(&self) -> bool {
        self.pools.is_borrowed()
    }

    pub(crate) fn config(&self) -> &PostgresConfig {
        &self.connector.config
    }

    /// Opens a connection to the primary outside the pools, on this runtime.
    pub(crate) async fn connect(&self) -> Result<Connection> {
        self.connector.open().await
    }

    /// The endpoint for one more connection to the primary, with the login that is right now, and its check.
    pub(crate) async fn endpoint(&self) -> Result<(Endpoint, PrimaryCheck)> {
        let pool = self.pool()?;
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

    /// The pool for a task of [`batcher`](Database::batcher).
    pub(crate) fn pool(&self) -> Result<Arc<Pool>> {
        self.pools.get()
    }

    /// Makes `batcher` run its tasks where the connections are.
    pub(crate) fn batcher<Op: Send + 'static, Out: Send + 'static>(
        &self,
        batcher: Batcher<Op, Out>,
    ) -> Batcher<Op, Out> {
        self.pools.batcher(batcher)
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
        let pool = self.pool().map_err(StepError::for_all)?;
        let (statement, values) = (statement.clone(), values.to_vec());
        let (reply, outcome) = oneshot::channel();
        self.pools.runtime().map_err(StepError::for_all)?.spawn(async move {
            let acquired = if is_urgent { pool.acquire_urgent().await } else { pool.acquire().await };
            let outcome = match acquired {
                Ok(_) if reply.is_closed() => return,
                Ok(mut connection) => connection.run(&statement, &values).await,
                Err(error) => Err(StepError::for_all(error)),
            };
            drop(reply.send(outcome));
        });
        outcome.await.unwrap_or_else(|_| Err(StepError::for_all(error::runtime_ended())))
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
        let mut connection = self.connector.with_kind(ConnectionKind::Pooled).open().await?;
        let show = sqlx::raw_sql(AssertSqlSafe(format!("show {name}")));
        match timeout(limit, show.fetch_one(&mut *connection.client)).await {
            Ok(row) => row.and_then(|row| row.try_get(0)).map_err(|e| error::classify(&connection.server, action, e)),
            Err(_) => Err(Error::no_answer(format_args!("{}: {action}", connection.server), limit, Effect::None)),
        }
    }
}
