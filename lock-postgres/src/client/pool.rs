//! [`Pool`]: the connections to the primary, and statements over them.

use std::sync::Arc;

use lock_core::kit::{self, ConnectionPool, Connector};
use lock_core::{Effect, Error, Result};
use lock_sql::BoxFuture;
use tokio::time::{Instant, timeout, timeout_at};

use crate::client::commit::confirm_commit;
use crate::client::connect;
use crate::client::connection::{Connection, ConnectionKind};
use crate::client::failover::CurrentPrimary;
use crate::client::lender::{self, PgLender};
use crate::client::login::{Login, Logins};
use crate::client::reply::Reply;
use crate::client::tls::Endpoint;
use crate::config::PostgresConfig;
use crate::error::{self, StepError};
use crate::layout::statement::{Form, Statement, Value};

/// Connections to the primary.
pub(crate) type Pool = ConnectionPool<PrimaryConnector>;

/// One connection of a [`Pool`], for the statements of one caller.
pub(crate) type PooledConnection = kit::PooledConnection<PrimaryConnector>;

/// Connects to the primary, or borrows connections from the application's pool.
#[derive(Clone, Debug)]
pub(crate) struct PrimaryConnector {
    pub(crate) config: Arc<PostgresConfig>,
    pub(crate) kind: ConnectionKind,
    pub(super) logins: Arc<Logins>,
    pub(super) primary: Arc<CurrentPrimary>,
    pub(super) lender: Option<Arc<PgLender>>,
}

impl PrimaryConnector {
    /// Calls `attempt` with the endpoint of an earlier connection and the credentials that work now.
    pub(crate) async fn log_in<T: Send, F: Future<Output = Result<T>> + Send>(
        &self,
        server: &str,
        endpoint: &Endpoint,
        attempt: impl Fn(Endpoint) -> F + Sync,
    ) -> Result<T> {
        if let Some(lender) = &self.lender {
            let options = lender::options(lender).application_name(&self.config.application_name());
            return attempt(Endpoint::of_pool(options)).await;
        }
        let config = self.config.logged_in().await?;
        let login = Login::at(&config, endpoint.options.get_host(), endpoint.options.get_port());
        self.logins.log_in(server, endpoint, login, attempt).await
    }
}

impl Connector for PrimaryConnector {
    type Connection = Connection;

    async fn connect(&self) -> Result<Connection> {
        let is_reconnect = self.primary.was_reached();
        let connected = match &self.lender {
            Some(lender) => lender::lend(lender, &self.config, self.kind, &self.primary).await,
            None => connect::connect(&self.config, self.kind, &self.logins, &self.primary).await,
        };
        if is_reconnect { connected.map_err(lock_sql::reconnect_error) } else { connected }
    }

    async fn is_alive(&self, connection: &mut Connection) -> bool {
        matches!(timeout(self.config.response_timeout, connection.is_primary()).await, Ok(Ok(true)))
    }
}

/// Maximum number of retries of a statement that conflicted with another transaction and was rolled
/// back.
const MAX_CONFLICT_RETRIES: usize = 5;

/// Runs statements.
pub(crate) trait RunStatement {
    /// Runs a statement. It is sent again if it conflicted with another transaction and was rolled
    /// back, if the server has become read-only, or if it had ended the connection while it was idle.
    fn run<'a>(&'a mut self, statement: &'a Statement, values: &'a [Value]) -> BoxFuture<'a, Result<Reply, StepError>>;
}

impl RunStatement for PooledConnection {
    fn run<'a>(&'a mut self, statement: &'a Statement, values: &'a [Value]) -> BoxFuture<'a, Result<Reply, StepError>> {
        Box::pin(run_with_retries(self, statement, values))
    }
}

/// Why a statement is sent again.
enum Resend {
    /// It conflicted with another transaction, and was rolled back.
    Conflict,
    /// The server refused to write, so another one may be the primary.
    ReadOnly,
    /// The server has ended a connection that was idle. Only in this case may the statement have been executed.
    Terminated,
}

/// The failures of one statement so far.
#[derive(Default)]
struct Failures {
    conflicts: usize,
    was_read_only: bool,
    /// The error of the last [`Resend::Terminated`].
    termination: Option<StepError>,
}

impl Failures {
    /// Returns `None` if this failure is final. The flags describe the connection before the statement was sent.
    fn reason_to_resend(&self, failed: &sqlx::Error, was_idle: bool, is_unchecked: bool) -> Option<Resend> {
        if error::is_serialization_conflict(failed) && self.conflicts < MAX_CONFLICT_RETRIES {
            return Some(Resend::Conflict);
        }
        if error::is_read_only(failed) && !self.was_read_only {
            return Some(Resend::ReadOnly);
        }
        // After a crash, the server sends no notice.
        let may_have_crashed = is_unchecked && matches!(failed, sqlx::Error::Io(_));
        if was_idle && (error::is_termination_notice(failed) || may_have_crashed) {
            return Some(Resend::Terminated);
        }
        None
    }
}

async fn run_with_retries(
    pooled: &mut PooledConnection,
    statement: &Statement,
    values: &[Value],
) -> Result<Reply, StepError> {
    let mut failures = Failures::default();
    loop {
        // This future now owns the connection, so dropping it closes the connection.
        let (mut connection, was_idle) = match take_for(pooled, statement, values).await {
            Ok(taken) => taken,
            // The statement that was sent before may have been executed.
            Err(error) => return Err(failures.termination.unwrap_or_else(|| StepError::from(error))),
        };
        let kind = pooled.connector().kind;
        let limit = pooled.connector().config.response_timeout;
        let deadline = Instant::now() + limit;
        // A release skips the ping that would have revealed a crash.
        let is_unchecked = statement.form == Form::Release && connection.checks_with(statement, values);
        let failed = match timeout_at(deadline, connection.run(kind, statement, values)).await {
            Ok(Ok(rows)) => {
                confirm_commit(&mut connection, kind, statement, deadline).await?;
                let mut reply = Reply::new(&connection, statement, rows);
                reply.was_resent = failures.termination.is_some();
                pooled.put_back(connection);
                return Ok(reply);
            }
            Ok(Err(failed)) => failed,
            Err(_) => {
                let what = format_args!("{}: {}", connection.server, statement.action);
                return Err(StepError::from(Error::no_answer(what, limit, Effect::Unknown)));
            }
        };
        match failures.reason_to_resend(&failed, was_idle, is_unchecked) {
            Some(Resend::Conflict) => {
                failures.conflicts += 1;
                pooled.put_back(connection);
            }
            Some(Resend::ReadOnly) => {
                failures.was_read_only = true;
                connection.backend.check.demote();
                pooled.close_idle();
            }
            Some(Resend::Terminated) => {
                failures.termination = Some(StepError::classify(&connection.server, statement.action, failed));
                pooled.close_idle();
            }
            None => return Err(fail(pooled, connection, statement, failed)),
        }
    }
}

/// Like [`take_primary`], but leaves the check to a statement that can make it.
async fn take_for(
    pooled: &mut PooledConnection,
    statement: &Statement,
    values: &[Value],
) -> Result<(Connection, bool)> {
    let was_idle = pooled.is_reused();
    let connection = pooled.take().await?;
    if connection.checks_with(statement, values) && connection.may_be_primary() {
        return Ok((connection, was_idle));
    }
    check_or_replace(pooled, connection, was_idle).await
}

/// Takes the connection out, or replaces it if its server is no longer the primary. Also returns whether it
/// was idle.
pub(crate) fn take_primary(pooled: &mut PooledConnection) -> BoxFuture<'_, Result<(Connection, bool)>> {
    Box::pin(async move {
        let was_idle = pooled.is_reused();
        let connection = pooled.take().await?;
        check_or_replace(pooled, connection, was_idle).await
    })
}

async fn check_or_replace(
    pooled: &mut PooledConnection,
    mut connection: Connection,
    was_idle: bool,
) -> Result<(Connection, bool)> {
    if pooled.connector().is_alive(&mut connection).await {
        return Ok((connection, was_idle));
    }
    drop(connection);
    pooled.close_idle();
    Ok((pooled.take().await?, false))
}

/// Classifies a statement's error, and returns the connection to the pool if it is still usable.
fn fail(
    pooled: &mut PooledConnection,
    connection: Connection,
    statement: &Statement,
    failed: sqlx::Error,
) -> StepError {
    let server = connection.server.clone();
    if error::ends_connection(&failed) {
        // The idle connections lead to the same server.
        pooled.close_idle();
    } else {
        pooled.put_back(connection);
    }
    StepError::classify(&server, statement.action, failed)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use lock_testkit::{PostgresServer, until};

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn idle_connections_close_after_a_burst() {
        let server = PostgresServer::start(&[]);
        let config = Arc::new(PostgresConfig::from_url(&server.url().parse().unwrap()).unwrap());
        let logins = Arc::new(Logins::new(&config).unwrap());
        let connector =
            PrimaryConnector { config, kind: ConnectionKind::Direct, primary: Arc::default(), logins, lender: None };
        let pool = Pool::new(connector, 4, Duration::from_millis(300));
        let mut acquired = Vec::new();
        for _ in 0..4 {
            acquired.push(pool.acquire().await.unwrap());
        }
        let count = "select count(*) from pg_stat_activity where application_name like 'leasehold%'";
        assert_eq!(server.psql(count), "4");
        let mut used = acquired.pop().unwrap();
        drop(acquired);
        until("the idle connections to close", || (server.psql(count) == "1").then_some(()));
        let reply = used.run(&Statement::new("asking", "select 1::bigint as one"), &[]).await;
        assert!(reply.is_ok());
        drop(used);
        until("the last connection to close", || (server.psql(count) == "0").then_some(()));
        assert!(pool.acquire().await.unwrap().run(&Statement::new("asking", "select 1"), &[]).await.is_ok());
    }
}
