//! What batches of requests and of releases have in common.
//!
//! One change of many rows costs the server half as much as a change for each. Above all, a new name takes three
//! steps, so without these batches a burst of a thousand times out before any is granted. While few calls are in
//! flight, a caller sends its own statement instead.

use lock_core::Result;
use lock_core::kit::PendingOp;

use crate::client::Client;
use crate::client::batch::{may_succeed_in_parts, send};
use crate::client::pool::PooledConnection;
use crate::client::reply::Reply;
use crate::layout::statement::Step;

/// Returns a connection for a batch. If the server logs statements, the callers send their own instead: a replica
/// that repeats a batch has other rows locked, and would grant other locks.
pub(super) async fn connect<Op, R>(
    client: &Client,
    batch: Vec<PendingOp<Op, Option<R>>>,
) -> Option<(PooledConnection, Vec<PendingOp<Op, Option<R>>>)> {
    let (mut pooled, batch) = client.pool.acquire_for(batch).await?;
    match pooled.take().await {
        Ok(connection) => {
            let logs_statements = connection.logs_statements;
            pooled.put_back(connection);
            if !logs_statements {
                return Some((pooled, batch));
            }
            send_alone(batch);
        }
        Err(error) => PendingOp::reject_all(batch, &error),
    }
    None
}

/// Tells each caller to send its own statement.
pub(super) fn send_alone<Op, R>(batch: Vec<PendingOp<Op, Option<R>>>) {
    for pending in batch {
        pending.reply.send(Ok(None));
    }
}

/// Runs the step of a batch. `None` means that it changed nothing, because of one of its claims.
pub(super) async fn run_batch(client: &Client, pooled: &mut PooledConnection, step: &Step) -> Result<Option<Reply>> {
    let outcome = send(pooled, client.config(), &[step]).await.pop().expect("BUG: each step has an outcome");
    if may_succeed_in_parts(&outcome) {
        return Ok(None);
    }
    outcome?.done().map(Some)
}
