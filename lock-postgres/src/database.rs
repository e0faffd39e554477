//! [`Database`]: the connections to the primary.

use std::sync::Arc;

#[cfg(feature = "sqlx-pool")]
use lock_core::kit::sql::close_with_pool;
use lock_core::runtime::PerRuntime;
#[cfg(feature = "sqlx-pool")]
use lock_core::runtime::background;
use lock_core::{Effect, Error, Result};
#[cfg(feature = "sqlx-pool")]
use sqlx::pool::CloseEvent;
use sqlx::postgres::PgConnectOptions;
use sqlx::{AssertSqlSafe, Row as _};
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::config::PostgresConfig;
use crate::connection::{Connection, ConnectionKind};
use crate::error::{self, StepError};
#[cfg(feature = "sqlx-pool")]
use crate::lender::Lender;
use crate::pool::{Pool, PrimaryConnector, Reply, RunStatement as _};
use crate::primary::{connect, detect_pooler};
use crate::statement::{Statement, Value};

/// The connections to the primary. Each runtime has its own pool, in which renewals pass by all other
/// steps.
#[derive(Debug)]
pub(crate) struct Database {
    connector: PrimaryConnector,
    pools: PerRuntime<Arc<Pool>>,
}

impl Database {
    /// Opens a first connection, and detects a pooler unless the configuration says whether there
    /// is one.
    pub(crate) async fn open(config: &PostgresConfig) -> Result<Database> {
        if let Some(mode) = config.tls_mode {
            mode.check_files(&config.tls)?;
        }
        let (kind, first) = match config.pooler {
            Some(true) => (ConnectionKind::Pooled, None),
            Some(false) => (ConnectionKind::Direct, None),
            None => detect_pooler(config).await?,
        };
        let database = Database::new(PrimaryConnector::new(Arc::new(config.clone()), kind));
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
        let database = Database::new(PrimaryConnector::new(Arc::new(config.clone()), kind).borrowing(lender));
        drop(database.pool()?.acquire().await?);
        Ok(database)
    }

    /// Takes the connection for renewals out of the program's own pool, before its queries have all. All
    /// of them are given back when the program closes the pool.
    #[cfg(feature = "sqlx-pool")]
    pub(crate) async fn reserve_renewals(self: &Arc<Self>, closed: CloseEvent) -> Result<()> {
        let close_idle = |database: &Database| database.pools.all().iter().for_each(|pool| pool.close_idle());
        background()?.spawn(close_with_pool(Arc::downgrade(self), closed, close_idle));
        let database = self.clone();
        let reserving = background()?.spawn(async move { database.pool()?.acquire().await.map(drop) });
        reserving.await.unwrap_or_else(|_| Err(error::runtime_ended()))
    }

    fn new(connector: PrimaryConnector) -> Database {
        let pools = PerRuntime::new({
            let connector = connector.clone();
            let idle_timeout = if connector.is_borrowing() { Pool::BORROWED_IDLE_TIMEOUT } else { Pool::IDLE_TIMEOUT };
            move || Pool::new(connector.clone(), connector.config.connections, idle_timeout)
        });
        Database { connector, pools }
    }

    pub(crate) fn kind(&self) -> ConnectionKind {
        self.connector.kind
    }

    /// True if the connections are those of the program's own pool.
    pub(crate) fn is_borrowed(&self) -> bool {
        self.connector.is_borrowing()
    }

    pub(crate) fn config(&self) -> &PostgresConfig {
        &self.connector.config
    }

    /// Opens a connection to the primary outside the pools, on this runtime.
    pub(crate) async fn connect(&self) -> Result<Connection> {
        connect(self.config(), self.kind()).await
    }

    /// The options of one more connection to the primary, with the login that is right now.
    pub(crate) async fn options(&self) -> Result<PgConnectOptions> {
        let mut pooled = self.pool()?.acquire().await?;
        let connection = pooled.take().await?;
        let options = connection.options.clone();
        pooled.put_back(connection);
        drop(pooled);
        self.connector.with_current_login(options).await
    }

    /// The pool of this runtime.
    pub(crate) fn pool(&self) -> Result<Arc<Pool>> {
        Ok(Arc::clone(&*self.pools.get()?))
    }

    /// Runs one statement, in a task: a caller whose future is not polled would keep its connection,
    /// which may be the only one. If the caller has gone before it is sent, it is not sent.
    pub(crate) async fn run(&self, statement: &Statement, values: &[Value]) -> Result<Reply, StepError> {
        let pool = self.pool().map_err(StepError::for_all)?;
        let (statement, values) = (statement.clone(), values.to_vec());
        let (reply, outcome) = oneshot::channel();
        tokio::spawn(async move {
            let outcome = match pool.acquire().await {
                Ok(_) if reply.is_closed() => return,
                Ok(mut connection) => connection.run(&statement, &values).await,
                Err(error) => Err(StepError::for_all(error)),
            };
            drop(reply.send(outcome));
        });
        outcome.await.unwrap_or_else(|_| Err(StepError::for_all(error::runtime_ended())))
    }

    /// Runs one statement that renews, before all that wait for a connection.
    pub(crate) async fn renew(&self, statement: &Statement, values: &[Value]) -> Result<Reply, StepError> {
        let pool = self.pool().map_err(StepError::for_all)?;
        pool.acquire_urgent().await.map_err(StepError::for_all)?.run(statement, values).await
    }

    /// Runs statements without values, as one message.
    pub(crate) async fn script(&self, action: &str, sql: String) -> Result<()> {
        let mut connection = self.connect().await?;
        let limit = self.config().response_timeout;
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
