//! Running statements on a pooled connection, with timeouts, retries and the check of the primary.

use std::borrow::Cow;
use std::time::Duration;

use lock_core::kit::Connector as _;
use lock_core::{Effect, Error, ErrorExt as _, Result};
use lock_sql::BoxFuture;
use sqlx::postgres::PgRow;
use tokio::time::{Instant, timeout_at};

use crate::client::commit::wait_for_commits;
use crate::client::connection::{Connection, ConnectionKind};
use crate::client::message::Step;
use crate::client::pool::PooledConnection;
use crate::client::reply::Reply;
use crate::error::{self, StepError};
use crate::layout::statement::{Form, Statement, Value};

/// Maximum number of retries of a statement that conflicted with another transaction and was rolled
/// back.
const MAX_CONFLICT_RETRIES: usize = 5;

/// The steps of a message start within this fraction of the response timeout, and the message may take that much
/// longer. So each step has the whole timeout, as it would have alone.
const WINDOW_DIVISOR: u32 = 4;

/// Runs statements.
pub(crate) trait RunStatement {
    /// Runs a statement, with the retries of [`run_steps`].
    fn run<'a>(&'a mut self, statement: &'a Statement, values: &'a [Value]) -> BoxFuture<'a, Result<Reply, StepError>>;
}

impl RunStatement for PooledConnection {
    fn run<'a>(&'a mut self, statement: &'a Statement, values: &'a [Value]) -> BoxFuture<'a, Result<Reply, StepError>> {
        Box::pin(async move {
            let steps = [Step { statement, values: Cow::Borrowed(values) }];
            let taken = take_for(self, &steps).await?;
            match run_steps(self, taken, &steps).await.pop() {
                Some(Outcome::Answered(reply)) => Ok(reply),
                Some(Outcome::Failed(failed)) => Err(failed),
                Some(Outcome::NotRun) | None => unreachable!("BUG: the first step of a message is answered or fails"),
            }
        })
    }
}

/// What became of one step of a message.
pub(super) enum Outcome {
    Answered(Reply),
    Failed(StepError),
    /// It has had no effect, and can go into another message.
    NotRun,
}

/// Why a message is sent again.
enum Resend {
    /// It conflicted with another transaction, and was rolled back.
    Conflict,
    /// The server refused to write, so another one may be the primary.
    ReadOnly,
    /// The server has ended a connection that was idle. Only in this case may the statement have been executed.
    Terminated,
}

/// The failures of one message so far.
#[derive(Default)]
struct Failures {
    conflicts: usize,
    was_read_only: bool,
    /// The errors of all steps at the last [`Resend::Terminated`].
    termination: Option<Vec<StepError>>,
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

/// Sends the steps in one message, and returns the outcome of each.
///
/// The message is sent again if its first step conflicted with another transaction and was rolled back, if the server
/// has become read-only, or if it had ended the connection while it was idle. Once a step has ended, its callers do not
/// wait for such retries of the others.
pub(super) fn run_steps<'a>(
    pooled: &'a mut PooledConnection,
    mut taken: Taken,
    steps: &'a [Step<'a>],
) -> BoxFuture<'a, Vec<Outcome>> {
    Box::pin(async move {
        let mut failures = Failures::default();
        let mut outcomes = loop {
            let outcomes = attempt(pooled, taken, steps, &mut failures).await;
            if !outcomes.is_empty() {
                break outcomes;
            }
            taken = match take_for(pooled, steps).await {
                Ok(taken) => taken,
                Err(error) => break steps.iter().map(|_| Outcome::Failed(error.clone().into())).collect(),
            };
        };
        outcomes.resize_with(steps.len(), || Outcome::NotRun);
        // The copy that was sent before a termination may have been executed.
        for (outcome, termination) in outcomes.iter_mut().zip(failures.termination.into_iter().flatten()) {
            match outcome {
                Outcome::Answered(reply) => reply.was_resent = true,
                Outcome::Failed(failed) if failed.error.may_have_taken_effect() => {}
                Outcome::Failed(_) | Outcome::NotRun => *outcome = Outcome::Failed(termination),
            }
        }
        outcomes
    })
}

/// Sends the message once. Returns the outcomes of the first steps; the others have to be sent again.
///
/// This future owns the connection, so dropping it closes the connection.
async fn attempt(
    pooled: &mut PooledConnection,
    taken: Taken,
    steps: &[Step<'_>],
    failures: &mut Failures,
) -> Vec<Outcome> {
    let Taken { mut connection, was_idle } = taken;
    let kind = pooled.connector().kind;
    let response_timeout = pooled.connector().config.response_timeout;
    let window = if steps.len() > 1 { response_timeout / WINDOW_DIVISOR } else { Duration::ZERO };
    let limit = response_timeout + window;
    let deadline = Instant::now() + limit;
    // A release skips the ping that would have revealed a crash.
    let is_unchecked = matches!(steps, [only]
        if only.statement.form == Form::Release && connection.checks_with(only.statement, &only.values));
    let Ok(progress) = timeout_at(deadline, connection.run_steps(kind, steps, window)).await else {
        let no_answer = |step: &Step<'_>| {
            let what = format_args!("{}: {}", connection.server, step.statement.action);
            Outcome::Failed(Error::no_answer(what, limit, Effect::Unknown).into())
        };
        return steps.iter().map(no_answer).collect();
    };
    let (mut outcomes, is_confirmed) = confirm(&mut connection, kind, steps, progress.ended, deadline).await;
    let mut is_usable = is_confirmed && !progress.may_be_in_transaction;
    if let Some(failed) = &progress.failure {
        let classify = |step: &Step<'_>| StepError::classify(&connection.server, step.statement.action, failed);
        let rest = &steps[outcomes.len()..];
        match failures.reason_to_resend(failed, was_idle && outcomes.is_empty(), is_unchecked) {
            Some(Resend::Conflict) => failures.conflicts += 1,
            Some(Resend::ReadOnly) => {
                failures.was_read_only = true;
                connection.backend.check.demote();
            }
            Some(Resend::Terminated) => failures.termination = Some(rest.iter().map(classify).collect()),
            None => {
                // If the server refused a step, it has not run the later ones. If the connection broke, it may have.
                let is_in_doubt = rest.first().is_some_and(|step| classify(step).error.may_have_taken_effect());
                let count = if is_in_doubt { rest.len() } else { 1 };
                outcomes.extend(rest.iter().take(count).map(classify).map(Outcome::Failed));
            }
        }
        if error::ends_connection(failed) {
            // The idle connections lead to the same server.
            pooled.close_idle();
            is_usable = false;
        }
    }
    if is_usable {
        pooled.put_back(connection);
    }
    outcomes
}

/// Returns the outcomes of the steps that have `ended`, and whether the synchronous standbys have their commits.
///
/// Standbys receive commits in order, so one confirmation after the message covers all its steps.
async fn confirm(
    connection: &mut Connection,
    kind: ConnectionKind,
    steps: &[Step<'_>],
    ended: Vec<Option<Vec<PgRow>>>,
    deadline: Instant,
) -> (Vec<Outcome>, bool) {
    let barrier = steps.iter().zip(&ended).find_map(|(step, rows)| rows.as_ref().and(step.statement.barrier.as_ref()));
    let unconfirmed = match barrier {
        Some(barrier) => wait_for_commits(connection, kind, barrier, deadline).await.err(),
        None => None,
    };
    let mut outcomes = Vec::new();
    for (Step { statement, .. }, rows) in steps.iter().zip(ended) {
        outcomes.push(match (rows, &unconfirmed) {
            (None, _) => Outcome::NotRun,
            (Some(_), Some(cause)) if statement.barrier.is_some() => {
                Outcome::Failed(cause.error(&connection.server, statement.action).into())
            }
            (Some(rows), _) => Outcome::Answered(Reply::new(connection, statement, rows)),
        });
    }
    (outcomes, unconfirmed.is_none())
}

/// A connection that was taken out of its [`PooledConnection`].
pub(super) struct Taken {
    pub(super) connection: Connection,
    /// The server may have ended it meanwhile.
    was_idle: bool,
}

impl Taken {
    pub(super) async fn from_pool(pooled: &mut PooledConnection) -> Result<Taken> {
        let was_idle = pooled.is_reused();
        Ok(Taken { connection: pooled.take().await?, was_idle })
    }

    /// Returns true if a check of the primary is due, and this statement can make it.
    pub(super) fn may_check_with(&self, statement: &Statement, values: &[Value]) -> bool {
        self.connection.checks_with(statement, values) && self.connection.may_be_primary()
    }

    /// Replaces the connection if its server is no longer the primary.
    pub(super) fn checked(mut self, pooled: &mut PooledConnection) -> BoxFuture<'_, Result<Taken>> {
        Box::pin(async move {
            if pooled.connector().is_alive(&mut self.connection).await {
                return Ok(self);
            }
            drop(self);
            pooled.close_idle();
            Taken::from_pool(pooled).await
        })
    }
}

/// Takes the connection out and checks it, unless the only step can make that check.
async fn take_for(pooled: &mut PooledConnection, steps: &[Step<'_>]) -> Result<Taken> {
    let taken = Taken::from_pool(pooled).await?;
    if matches!(steps, [only] if taken.may_check_with(only.statement, &only.values)) {
        return Ok(taken);
    }
    taken.checked(pooled).await
}

/// Takes the connection out, or replaces it if its server is no longer the primary.
pub(crate) fn take_primary(pooled: &mut PooledConnection) -> BoxFuture<'_, Result<Connection>> {
    Box::pin(async move { Ok(take_for(pooled, &[]).await?.connection) })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use lock_testkit::{PostgresServer, until};

    use super::*;
    use crate::client::login::Logins;
    use crate::client::pool::{Pool, PrimaryConnector};
    use crate::config::PostgresConfig;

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
