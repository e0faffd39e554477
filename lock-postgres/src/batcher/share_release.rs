//! [`ShareReleaseSender`]: sends batches of releases of shares.

use std::sync::Arc;
use std::time::Duration;

use lock_core::kit::sql::row_name_of;
use lock_core::kit::{self, BatchExecutor, PendingOp};
use lock_core::{Claim, Holder, ReleaseOutcome, Result};
use sqlx::Row as _;

use super::batch::{MAX_BATCH_SHARES, Pending, batcher, connect, entry_of, without_row};
use crate::database::Database;
use crate::error::{self, StepError};
use crate::pool::{PooledConnection, RunStatement as _};
use crate::row::{to_micros, token_limit};
use crate::statement::Value;
use crate::statements::Statements;

/// Maximum number of attempts to release a share whose row others have locked.
const MAX_RELEASE_ATTEMPTS: u64 = 10;

/// A release of a share, which lingers for a while.
type PendingShareRelease = Pending<(Claim, Duration), ReleaseOutcome>;

/// Sends batches of releases of shares. None of them waits for a row.
#[derive(Debug)]
pub(super) struct ShareReleaseSender {
    database: Arc<Database>,
    statements: Arc<Statements>,
    channel: String,
    batcher: kit::Batcher<(Claim, Duration), ReleaseOutcome>,
}

impl BatchExecutor for ShareReleaseSender {
    type Op = (Claim, Duration);
    type Reply = ReleaseOutcome;

    fn batcher(&self) -> &kit::Batcher<(Claim, Duration), ReleaseOutcome> {
        &self.batcher
    }

    async fn execute(self: Arc<Self>, batch: Vec<PendingShareRelease>) {
        self.release(batch).await;
    }
}

impl ShareReleaseSender {
    pub(super) fn new(database: &Arc<Database>, statements: &Arc<Statements>) -> ShareReleaseSender {
        ShareReleaseSender {
            batcher: batcher(database, MAX_BATCH_SHARES),
            channel: database.config().table.channel(),
            database: database.clone(),
            statements: statements.clone(),
        }
    }

    /// Releases shares, and removes marks. Other statements lock the row of a share for a moment, and
    /// it is asked again; in the pause others have the connection.
    async fn release(&self, mut batch: Vec<PendingShareRelease>) {
        for tried in 1..=MAX_RELEASE_ATTEMPTS {
            let Some((mut connection, releases)) = connect(&self.database, batch).await else { return };
            let outcomes = match self.run(&mut connection, &releases).await {
                Ok(outcomes) => outcomes,
                Err(failed) => return PendingOp::reject_all(releases, &failed.error),
            };
            let mut locked = Vec::new();
            for (pending, outcome) in releases.into_iter().zip(outcomes) {
                match outcome {
                    Some(outcome) => pending.reply.send(outcome),
                    None => locked.push(pending),
                }
            }
            if locked.is_empty() {
                return;
            }
            batch = locked;
            drop(connection);
            tokio::time::sleep(Duration::from_millis(tried)).await;
        }
        let action = self.statements.shares.release.action;
        PendingOp::reject_all(batch, &error::row_locked(&self.database.config().location(), action));
    }

    /// The outcome of each release; `None`: its row is locked.
    async fn run(
        &self,
        connection: &mut PooledConnection,
        releases: &[PendingShareRelease],
    ) -> Result<Vec<Option<Result<ReleaseOutcome>>>, StepError> {
        let all = || releases.iter().map(|pending| &pending.op);
        let values = [
            Value::Texts(all().map(|(claim, _)| row_name_of(claim)).collect()),
            Value::Texts(all().map(|(claim, _)| claim.holder().to_string()).collect()),
            Value::Numbers(all().map(|(_, linger)| if linger.is_zero() { 0 } else { to_micros(*linger) }).collect()),
            Value::Texts(all().map(|_| Holder::fresh().to_string()).collect()),
            Value::text(&self.channel),
            Value::Numbers(all().map(|(claim, _)| token_limit(claim)).collect()),
        ];
        let statement = &self.statements.shares.release;
        let reply = connection.run(statement, &values).await?;
        let unexpected = || StepError::for_all(error::unexpected_reply(&reply.server, statement.action));
        let mut outcomes: Vec<_> = releases.iter().map(|_| Some(without_row(&reply, statement))).collect();
        for row in &reply.rows {
            let flag = |name: &str| row.try_get::<bool, _>(name).map_err(|_| unexpected());
            let outcome = entry_of(row, &mut outcomes).ok_or_else(unexpected)?;
            match (flag("held")?, flag("locked")?) {
                (true, _) => *outcome = Some(Ok(ReleaseOutcome::Held)),
                (false, true) => *outcome = None,
                (false, false) => {}
            }
        }
        Ok(outcomes)
    }
}
