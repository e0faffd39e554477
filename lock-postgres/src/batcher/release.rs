//! [`ReleaseSender`]: sends a batch of releases.

use std::sync::Arc;

use lock_core::kit::{self, BatchExecutor, PendingOp};
use lock_core::{Claim, ReleaseOutcome, Result};
use sqlx::Row as _;

use super::batch::{MAX_BATCH_CLAIMS, PendingRelease, batcher, connect, entry_of, without_row};
use crate::database::Database;
use crate::error::{self, StepError};
use crate::pool::{PooledConnection, RunStatement as _};
use crate::row::{locked_row_pauses, token_limit};
use crate::statement::{Statement, Value};
use crate::statements::Statements;

/// Sends batches of releases.
#[derive(Debug)]
pub(super) struct ReleaseSender {
    database: Arc<Database>,
    statements: Arc<Statements>,
    channel: String,
    batcher: kit::Batcher<Claim, ReleaseOutcome>,
}

impl BatchExecutor for ReleaseSender {
    type Op = Claim;
    type Reply = ReleaseOutcome;

    fn batcher(&self) -> &kit::Batcher<Claim, ReleaseOutcome> {
        &self.batcher
    }

    /// Releases all of these locks; those whose rows are locked follow in a task that waits for
    /// them.
    async fn execute(self: Arc<Self>, batch: Vec<PendingRelease>) {
        let Some((mut connection, releases)) = connect(&self.database, batch).await else { return };
        let statement = match releases.len() {
            1 => &self.statements.release,
            _ => &self.statements.release_batch,
        };
        let locked = self.release(&mut connection, statement, releases).await;
        if !locked.is_empty() {
            tokio::spawn(self.clone().release_locked(locked));
        }
    }
}

impl ReleaseSender {
    pub(super) fn new(database: &Arc<Database>, statements: &Arc<Statements>) -> ReleaseSender {
        ReleaseSender {
            batcher: batcher(database, MAX_BATCH_CLAIMS),
            channel: database.config().table.channel(),
            database: database.clone(),
            statements: statements.clone(),
        }
    }

    /// Releases these locks; returns those whose rows another transaction has locked.
    async fn release(
        &self,
        connection: &mut PooledConnection,
        statement: &Statement,
        releases: Vec<PendingRelease>,
    ) -> Vec<PendingRelease> {
        let (mut parts, mut locked) = (vec![releases], Vec::new());
        while let Some(mut part) = parts.pop() {
            match self.run(connection, statement, &part).await {
                Ok(outcomes) => {
                    for (pending, outcome) in part.into_iter().zip(outcomes) {
                        match outcome {
                            Some(outcome) => pending.reply.send(outcome),
                            None => locked.push(pending),
                        }
                    }
                }
                // The batch was rolled back: each half is sent by itself.
                Err(failed) if failed.may_concern_one_entry && part.len() > 1 => {
                    let rest = part.split_off(part.len() / 2);
                    parts.extend([rest, part]);
                }
                Err(failed) => PendingOp::reject_all(part, &failed.error),
            }
        }
        locked
    }

    /// The outcome of each release; `None`: its row is locked.
    async fn run(
        &self,
        connection: &mut PooledConnection,
        statement: &Statement,
        releases: &[PendingRelease],
    ) -> Result<Vec<Option<Result<ReleaseOutcome>>>, StepError> {
        let reply = connection.run(statement, &self.values(statement, releases)).await?;
        let unexpected = || StepError::for_all(error::unexpected_reply(&reply.server, statement.action));
        let mut outcomes: Vec<_> = releases.iter().map(|_| Some(without_row(&reply, statement))).collect();
        for row in &reply.rows {
            let held = row.try_get::<Option<bool>, _>("held").map_err(|_| unexpected())?;
            let is_locked = row.try_get::<bool, _>("locked").map_err(|_| unexpected())?;
            let outcome = entry_of(row, &mut outcomes).ok_or_else(unexpected)?;
            match held {
                _ if is_locked => *outcome = None,
                Some(true) => *outcome = Some(Ok(ReleaseOutcome::Held)),
                Some(false) => *outcome = Some(Ok(ReleaseOutcome::NotHeld)),
                None => {}
            }
        }
        Ok(outcomes)
    }

    fn values(&self, statement: &Statement, releases: &[PendingRelease]) -> Vec<Value> {
        match releases {
            [pending] if statement.sql == self.statements.release.sql => {
                let claim = &pending.op;
                vec![
                    Value::text(claim.name()),
                    Value::text(claim.holder()),
                    Value::text(&self.channel),
                    Value::Number(token_limit(claim)),
                ]
            }
            releases => vec![
                Value::Texts(releases.iter().map(|pending| pending.op.name().to_string()).collect()),
                Value::Texts(releases.iter().map(|pending| pending.op.holder().to_string()).collect()),
                Value::text(&self.channel),
                Value::Numbers(releases.iter().map(|pending| token_limit(&pending.op)).collect()),
            ],
        }
    }

    /// Releases these locks when the transactions have ended that have locked their rows. In the pauses
    /// others have the connection.
    async fn release_locked(self: Arc<Self>, mut locked: Vec<PendingRelease>) {
        let statement = &self.statements.release_batch;
        for pause in locked_row_pauses() {
            tokio::time::sleep(pause).await;
            let Some((mut connection, releases)) = connect(&self.database, locked).await else { return };
            locked = self.release(&mut connection, statement, releases).await;
            if locked.is_empty() {
                return;
            }
        }
        PendingOp::reject_all(locked, &error::row_locked(&self.database.config().location(), statement.action));
    }
}
