//! What the batches of both kinds are made of.

use lock_core::kit::{self, PendingOp};
use lock_core::{Claim, Result};

use crate::database::Database;
use crate::error;
use crate::message::{Outcome, send};
use crate::pool::PooledConnection;
use crate::reply::Reply;
use crate::statement::Step;

/// Maximum number of claims in one step.
const MAX_BATCH_CLAIMS: usize = 128;

/// A batcher of one kind of calls. One call in flight gathers the most for the next; the others are
/// for full batches, and for calls that do not end.
pub(super) fn batcher<Reply: Send + 'static>(database: &Database) -> kit::Batcher<Claim, Reply> {
    let batcher = kit::Batcher::new("mysql", MAX_BATCH_CLAIMS).with_in_flight(1, database.config().connections);
    database.pools().batcher(batcher)
}

/// The connection for a batch. One whose server logs statements takes no batch: a replica that runs
/// them has other rows locked, and would grant other locks.
pub(super) async fn connect<R>(
    database: &Database,
    batch: Vec<PendingOp<Claim, Option<R>>>,
) -> Option<(PooledConnection, Vec<PendingOp<Claim, Option<R>>>)> {
    let pool = match database.pools().get() {
        Ok(pool) => pool,
        Err(error) => {
            PendingOp::reject_all(batch, &error);
            return None;
        }
    };
    let (mut pooled, batch) = pool.acquire_for(batch).await?;
    match pooled.take().await {
        Ok(connection) if connection.logs_statements => {
            pooled.put_back(connection);
            batch.into_iter().for_each(|pending| pending.reply.send(Ok(None)));
            None
        }
        Ok(connection) => {
            pooled.put_back(connection);
            Some((pooled, batch))
        }
        Err(error) => {
            PendingOp::reject_all(batch, &error);
            None
        }
    }
}

/// Runs the step of a batch. `None`: it changed nothing, because of one of its claims.
pub(super) async fn run(database: &Database, pooled: &mut PooledConnection, step: &Step) -> Result<Option<Reply>> {
    match send(pooled, database.config(), &[step]).await.pop() {
        Some(Ok(Outcome::Done(reply))) => Ok(Some(reply)),
        Some(Ok(Outcome::RowLocked(_))) => Ok(None),
        Some(Err(error)) if error.is_retryable() || error.may_have_taken_effect() => Err(error),
        Some(Err(_)) => Ok(None),
        None => Err(error::unexpected_reply("mysql", step.action)),
    }
}
