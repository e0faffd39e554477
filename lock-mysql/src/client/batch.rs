//! [`send`]: sends steps as one message, and returns the outcome of each.
//!
//! A lone step is a prepared statement. Concurrent steps form one text message with hex-encoded values, which are safe
//! in any SQL mode.

use std::time::Duration;

use lock_core::{Effect, Error, ErrorExt as _, Result};
use lock_sql::BoxFuture;
use tokio::time::{Instant, sleep, timeout};

use crate::client::connection::{Connection, Replies};
use crate::client::pool::PooledConnection;
use crate::client::reply::Reply;
use crate::config::MySqlConfig;
use crate::error;
use crate::layout::statement::Step;

/// The outcome of a step that the server answered.
#[derive(Clone)]
pub(crate) enum Outcome {
    Done(Reply),
    /// Another session kept a row or table locked for too long: nothing was changed.
    RowLocked(Error),
}

impl Outcome {
    /// Treats a locked row as an error.
    pub(crate) fn done(self) -> Result<Reply> {
        match self {
            Outcome::Done(reply) => Ok(reply),
            Outcome::RowLocked(error) => Err(error),
        }
    }
}

/// Returns true if a step changed nothing, for a reason that may concern only one of the claims in it.
pub(crate) fn may_succeed_in_parts(outcome: &Result<Outcome>) -> bool {
    match outcome {
        Ok(Outcome::Done(_)) => false,
        Ok(Outcome::RowLocked(_)) => true,
        Err(error) => !error.is_retryable() && !error.may_have_taken_effect(),
    }
}

/// Maximum number of retries of a step that conflicted with another transaction and was rolled back.
const MAX_CONFLICT_RETRIES: usize = 8;

/// How long steps wait for a new primary after the old one has refused them.
const SWITCHOVER_TIMEOUT: Duration = Duration::from_secs(2);
const SWITCHOVER_INTERVAL: Duration = Duration::from_millis(100);

/// Sends steps in one message, and returns their outcomes in order. The server runs them sequentially. After a failed
/// step, the remaining ones are sent again.
pub(crate) fn send<'a>(
    pooled: &'a mut PooledConnection,
    config: &'a MySqlConfig,
    steps: &'a [&'a Step],
) -> BoxFuture<'a, Vec<Result<Outcome>>> {
    Box::pin(async move {
        let mut outcomes: Vec<Result<Outcome>> = Vec::with_capacity(steps.len());
        let started = Instant::now();
        let mut conflicts = 0;
        let mut is_switching = false;
        // The error of an earlier attempt of the current step that may have taken effect.
        let mut doubt: Option<Error> = None;
        while outcomes.len() < steps.len() {
            let done = outcomes.len();
            let failure = match pooled.take().await {
                Ok(connection) => send_once(pooled, config, connection, &steps[done..], &mut outcomes).await,
                Err(error) if is_switching && error.is_retryable() => Some(Failure::NotPrimary(error)),
                Err(error) => Some(Failure::Unanswered(error)),
            };
            if outcomes.len() > done {
                conflicts = 0;
                doubt = None;
            }
            match failure {
                None => {}
                Some(Failure::Conflict(error)) if conflicts < MAX_CONFLICT_RETRIES => {
                    doubt = doubt.or(Some(error).filter(Error::may_have_taken_effect));
                    // Let the conflicting transaction finish first.
                    sleep(Duration::from_millis(conflicts as u64)).await;
                    conflicts += 1;
                }
                Some(Failure::NotPrimary(_)) if started.elapsed() < SWITCHOVER_TIMEOUT => {
                    if is_switching {
                        sleep(SWITCHOVER_INTERVAL).await;
                    }
                    is_switching = true;
                }
                Some(Failure::Conflict(error) | Failure::Refused(error)) => {
                    outcomes.push(Err(doubt.take().unwrap_or(error)))
                }
                Some(Failure::RowLocked(error)) => {
                    outcomes.push(doubt.take().map_or_else(|| Ok(Outcome::RowLocked(error.clone())), Err));
                    // Behind a locked table, each remaining step would wait as long, after its caller has timed out.
                    if started.elapsed() >= config.response_timeout {
                        outcomes.resize_with(steps.len(), || Err(error.clone()));
                    }
                }
                Some(Failure::NotPrimary(error) | Failure::Unanswered(error)) => {
                    outcomes.extend(doubt.take().map(Err));
                    outcomes.resize_with(steps.len(), || Err(error.clone()));
                }
            }
        }
        outcomes
    })
}

/// Why a message did not complete.
enum Failure {
    /// One step conflicted with another transaction, and was rolled back.
    Conflict(Error),
    RowLocked(Error),
    /// One step was refused.
    Refused(Error),
    /// The server is no longer the primary, and has not run the rest.
    NotPrimary(Error),
    /// There is no reply to the rest, or no connection for it.
    Unanswered(Error),
}

/// Sends as many steps as fit in one message, and appends the completed ones to `outcomes`. A failure belongs to the
/// next step.
async fn send_once(
    pooled: &mut PooledConnection,
    config: &MySqlConfig,
    mut connection: Connection,
    steps: &[&Step],
    outcomes: &mut Vec<Result<Outcome>>,
) -> Option<Failure> {
    let server = connection.server.clone();
    let limit = config.response_timeout;
    let mut replies = Replies::default();
    let steps = match connection.fitting(steps) {
        Ok(steps) => steps,
        Err(error) => {
            pooled.put_back(connection);
            return Some(Failure::Refused(error));
        }
    };
    // This future now owns the connection, so dropping it closes the connection.
    let ended = timeout(limit, connection.run_steps(&config.table, steps, &mut replies)).await;
    let (answered, is_unconfirmed) = replies.split(steps);
    let next = steps.get(answered.len());
    for (results, step) in answered.into_iter().zip(steps) {
        outcomes.push(Ok(Outcome::Done(Reply {
            results: results.into(),
            server: server.clone(),
            action: step.action,
        })));
    }
    let Some(step) = next else {
        if matches!(ended, Ok(Ok(()))) {
            pooled.put_back(connection);
        }
        return None;
    };
    match ended {
        Ok(Ok(())) => Some(Failure::Unanswered(error::unexpected_reply(&server, step.action))),
        Ok(Err(failed)) if is_unconfirmed => {
            Some(Failure::Unanswered(error::unconfirmed(&server, step.action, &failed)))
        }
        Ok(Err(failed)) if error::ends_connection(&failed) => {
            pooled.close_idle();
            let error = error::classify(&server, step.action, &failed);
            Some(if error::is_not_primary(&failed) { Failure::NotPrimary(error) } else { Failure::Unanswered(error) })
        }
        Ok(Err(failed)) => {
            if !step.is_transaction || roll_back(&mut connection, limit).await {
                pooled.put_back(connection);
            }
            let error = error::classify(&server, step.action, &failed);
            if error::is_conflict(&failed) {
                Some(Failure::Conflict(error))
            } else if error::is_row_locked(&failed) {
                Some(Failure::RowLocked(error::locked(&server, step.action, &config.table)))
            } else {
                Some(Failure::Refused(error))
            }
        }
        Err(_) => {
            let what = format_args!("{server}: {}", step.action);
            Some(Failure::Unanswered(Error::no_answer(what, limit, Effect::Unknown)))
        }
    }
}

/// Rolls back the transaction that a failed step left open. Returns false if the connection is unusable.
async fn roll_back(connection: &mut Connection, limit: Duration) -> bool {
    matches!(timeout(limit, connection.run("rollback".to_owned(), &mut Vec::new())).await, Ok(Ok(())))
}
