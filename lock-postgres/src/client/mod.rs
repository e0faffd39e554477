//! Connections to the primary. This layer knows nothing about locks.

mod abandoned;
mod call_queue;
pub(crate) mod calls;
pub(crate) mod commit;
pub(crate) mod connect;
pub(crate) mod connection;
mod execution;
pub(crate) mod failover;
pub(crate) mod lender;
mod login;
mod message;
pub(crate) mod pool;
mod refusal;
pub(crate) mod reply;
pub(crate) mod socket;
mod sqlx_calls;
pub(crate) mod subscribers;
pub(crate) mod tls;
pub(crate) mod watch;

use std::sync::Arc;
use std::time::Duration;

use lock_core::kit::{Connector as _, opening_error};
use lock_core::runtime::background;
use lock_core::{Effect, Error, ErrorExt as _, Result};
use lock_sql::{BoxFuture, Pools, Usage, check_pool_size, in_background, shared_pools, spawn_on};
use sqlx::Row as _;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::client::calls::Calls;
use crate::client::connect::connect_first;
use crate::client::connection::{Connection, ConnectionKind};
use crate::client::execution::{RunStatement as _, take_primary};
use crate::client::login::Logins;
use crate::client::pool::{Pool, PooledConnection, PrimaryConnector};
use crate::client::reply::Reply;
use crate::config::{PostgresConfig, libpq};
use crate::error::{self, StepError};
use crate::layout::statement::{Statement, Value};

/// The connections to the primary, which all runtimes share. Only tasks on the background runtime use them. Renewals
/// take priority over other statements.
#[derive(Debug)]
pub(crate) struct Client {
    connector: PrimaryConnector,
    pub(crate) pool: Arc<Pool>,
    pub(crate) usage: Usage,
    calls: Arc<Calls>,
}

impl Client {
    /// Opens a first connection, and detects a pooler unless the configuration says whether there
    /// is one.
    pub(crate) fn open(config: &PostgresConfig) -> BoxFuture<'_, Result<Client>> {
        Box::pin(async move {
            let config = Arc::new(libpq::resolve(config)?);
            let opening = async move {
                let primary = Arc::default();
                let logins = Arc::new(Logins::new(&config)?);
                let (kind, first) = connect_first(&config, &logins, &primary).await?;
                let size = config.connections;
                let connector = PrimaryConnector { config, kind, logins, primary, lender: None };
                let client = Client::new(&shared_pools(connector.clone(), size), connector)?;
                client.pool.add(first);
                Ok(client)
            };
            in_background(Box::pin(opening))?.await.unwrap_or_else(|_| Err(error::runtime_ended()))
        })
    }

    fn new(pools: &Pools<PrimaryConnector>, connector: PrimaryConnector) -> Result<Client> {
        let pool = pools.get()?;
        let calls = Calls::new(pool.clone())?;
        Ok(Client { usage: Usage::new(&pool)?, pool, connector, calls })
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
        let config = Arc::new(config.clone());
        let primary = Arc::default();
        let logins = Arc::new(Logins::new(&config)?);
        let connector = PrimaryConnector { config, kind, logins, primary, lender: Some(lender.clone()) };
        Client::new(&lender.reserve(settings, connector.clone()).await?, connector)
    }

    pub(crate) fn kind(&self) -> ConnectionKind {
        self.connector.kind
    }

    pub(crate) fn config(&self) -> &PostgresConfig {
        &self.connector.config
    }

    /// Returns true if the connections belong to the application's pool.
    pub(crate) fn is_borrowed(&self) -> bool {
        self.connector.lender.is_some()
    }

    /// Like [`Pool::acquire`]. Call it on the background runtime.
    pub(crate) fn acquire(&self) -> BoxFuture<'_, Result<PooledConnection>> {
        Box::pin(self.pool.acquire())
    }

    /// Permanently removes a connection from the pool. Call it on the background runtime.
    pub(crate) fn detach(&self) -> BoxFuture<'_, Result<Connection>> {
        Box::pin(async move { take_primary(&mut self.acquire().await?).await })
    }

    /// Runs one statement in a task, so that an unpolled caller cannot keep what may be the only connection. The
    /// statement is not sent if the caller is cancelled first. The calls of batched statements are sent together.
    pub(crate) fn run<'a>(
        &'a self,
        statement: &'a Statement,
        values: &'a [Value],
    ) -> BoxFuture<'a, Result<Reply, StepError>> {
        if statement.batch.is_some() {
            return Box::pin(async move { Ok(self.calls.run(statement, values).await?) });
        }
        Box::pin(self.run_in_task(statement, values, false))
    }

    /// Runs a renewal, ahead of all statements that wait for a connection.
    pub(crate) fn renew<'a>(
        &'a self,
        statement: &'a Statement,
        values: &'a [Value],
    ) -> BoxFuture<'a, Result<Reply, StepError>> {
        Box::pin(self.run_in_task(statement, values, true))
    }

    async fn run_in_task(&self, statement: &Statement, values: &[Value], is_urgent: bool) -> Result<Reply, StepError> {
        let pool = self.pool.clone();
        let statement = statement.clone();
        let values = values.to_vec();
        let (reply, outcome) = oneshot::channel();
        let task = Box::pin(async move {
            let acquired = if is_urgent { pool.acquire_urgent().await } else { pool.acquire().await };
            let outcome = match acquired {
                Ok(_) if reply.is_closed() => return,
                Ok(mut connection) => connection.run(&statement, &values).await,
                Err(error) => Err(StepError::from(error)),
            };
            drop(reply.send(outcome));
        });
        spawn_on(&background()?, task);
        outcome.await.unwrap_or_else(|_| Err(StepError::from(error::runtime_ended())))
    }

    /// Runs statements without values, as one message. They may wait for `queue` on top of the response timeout.
    pub(crate) fn script<'a>(&'a self, action: &'a str, sql: &'a str, queue: Duration) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let mut connection = self.connector.connect().await?;
            let limit = self.config().response_timeout + queue;
            // Behind a pooler the default level applies, whose snapshot could be from before the wait.
            let sql = format!("set transaction isolation level read committed; {sql}");
            match timeout(limit, connection.client.send(sql.into(), None)).await {
                Ok(Ok(_)) => Ok(()),
                Ok(Err(failed)) => Err(opening_error(error::classify(&connection.server, action, &failed))),
                Err(_) => {
                    Err(Error::no_answer(format_args!("{}: {action}", connection.server), limit, Effect::Unknown))
                }
            }
        })
    }

    /// Returns a setting's default value for this user and database.
    pub(crate) fn default_setting<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<String>> {
        Box::pin(async move {
            let action = "reading a setting";
            let limit = self.config().response_timeout;
            // A pooled connection sets nothing at startup, so it shows the defaults.
            let connector = PrimaryConnector { kind: ConnectionKind::Pooled, ..self.connector.clone() };
            let mut connection = connector.connect().await?;
            match timeout(limit, connection.client.fetch_one(format!("show {name}").into())).await {
                Ok(row) => {
                    row.and_then(|row| row.try_get(0)).map_err(|e| error::classify(&connection.server, action, &e))
                }
                Err(_) => Err(Error::no_answer(format_args!("{}: {action}", connection.server), limit, Effect::None)),
            }
        })
    }
}
