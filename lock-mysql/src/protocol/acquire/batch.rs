//! Batches of lock requests. They do not wait for a locked row.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use lock_core::Claim;
use lock_core::kit::PendingOp;
use lock_core::kit::sql::row_name_of;
use lock_sql::{Answer, Turn};

use crate::client::pool::PooledConnection;
use crate::layout::statement::{Statement, Value};
use crate::layout::statements::batches::request_batch;
use crate::layout::statements::insert_free;
use crate::protocol::Context;
use crate::protocol::batch::{run_batch, send_alone};
use crate::protocol::prune::maybe_prune;

type Request = PendingOp<(Claim, Turn), Option<Answer>>;

/// Requests these locks, and inserts the missing rows.
pub(crate) async fn execute(cx: Arc<Context>, batch: Vec<Request>) {
    let Some((mut connection, batch)) = crate::protocol::batch::connect(&cx.client, batch).await else { return };
    let missing = request(&cx, &mut connection, batch).await;
    if missing.is_empty() {
        return;
    }
    // Sorted, so that two processes do not wait for each other.
    let names: BTreeSet<_> = missing.iter().map(|pending| row_name_of(&pending.op.0)).collect();
    let values: Vec<_> = names.into_iter().map(Value::from).collect();
    let insert = Statement::new("acquiring locks", insert_free(values.len(), cx.statements.marks)).with(&values);
    // If it inserts nothing, the next request finds no rows, and the callers send their own.
    if let Err(error) = run_batch(&cx.client, &mut connection, &insert).await {
        return PendingOp::reject_all(missing, &error);
    }
    let added = missing.len();
    send_alone(request(&cx, &mut connection, missing).await);
    // The next batch does not wait for this.
    tokio::spawn(async move { maybe_prune(&cx, added).await });
}

/// Answers the callers, and returns those whose names have no row.
async fn request(cx: &Context, connection: &mut PooledConnection, mut batch: Vec<Request>) -> Vec<Request> {
    batch.retain(|pending| pending.reply.is_wanted());
    if batch.is_empty() {
        return batch;
    }
    // A claim that is refused a free name sends its own statement, so one that ignores the queue loses nothing.
    let has_newcomer = batch.iter().any(|pending| pending.op.1 == Turn::Newcomer);
    let turn = if has_newcomer { Turn::Newcomer } else { Turn::Unqueued };
    let step = request_batch(batch.iter().map(|pending| &pending.op.0), turn);
    let reply = run_batch(&cx.client, connection, &step).await;
    let mut missing = Vec::new();
    match reply.and_then(|reply| reply.map(|reply| cx.decoder.rows(&reply)).transpose()) {
        Ok(Some(rows)) => {
            let rows: HashMap<_, _> = rows.iter().map(|row| (&row.name, row)).collect();
            for pending in batch {
                match rows.get(pending.op.0.name()) {
                    Some(row) if row.is_held_by(pending.op.0.holder()) => {
                        pending.reply.send(Ok(Some(Answer::Granted(cx.decoder.lease(&pending.op.0, row.token)))));
                    }
                    Some(row) => pending.reply.send(Ok(row.is_taken().then(|| cx.decoder.held(row)))),
                    None => missing.push(pending),
                }
            }
        }
        Ok(None) => send_alone(batch),
        Err(error) => PendingOp::reject_all(batch, &error),
    }
    missing
}
