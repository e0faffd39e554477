//! Batches of lock requests. They do not wait for a locked row.
//!
//! A batch answers a request only if the lock was granted or has another holder. Otherwise the reply is `None`, and the
//! caller sends the request alone.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use lock_core::Claim;
use lock_core::kit::PendingOp;
use lock_sql::{Answer, Turn, row_name_of, spawn, to_micros};

use crate::client::pool::PooledConnection;
use crate::client::reply::Reply;
use crate::layout::record::{Row, number};
use crate::layout::statement::{Statement, Value};
use crate::layout::statements::batches::request_batch;
use crate::layout::statements::insert_free;
use crate::protocol::Context;
use crate::protocol::batch::{run_batch, send_alone};
use crate::protocol::prune::maybe_prune;

type Request = PendingOp<(Claim, Turn), Option<Answer>>;

fn claim_of(request: &Request) -> &Claim {
    let (claim, _) = &request.op;
    claim
}

fn is_newcomer(request: &Request) -> bool {
    let (_, turn) = &request.op;
    *turn == Turn::Newcomer
}

/// Requests these locks, and inserts the missing rows.
pub(crate) async fn execute(cx: Arc<Context>, batch: Vec<Request>) {
    let Some((mut connection, batch)) = crate::protocol::batch::connect(&cx.client, batch).await else { return };
    let missing = request(&cx, &mut connection, batch).await;
    if missing.is_empty() {
        return;
    }
    // The names are sorted, so that the inserts of two processes cannot deadlock.
    let names: BTreeSet<_> = missing.iter().map(|pending| row_name_of(claim_of(pending))).collect();
    let values: Vec<_> = names.into_iter().map(Value::from).collect();
    let insert = Statement::new("acquiring locks", insert_free(values.len(), cx.statements.marks)).with(&values);
    // If nothing is inserted, the rows are still missing below, and each request is then sent alone.
    if let Err(error) = run_batch(&cx.client, &mut connection, &insert).await {
        return PendingOp::reject_all(missing, &error);
    }
    let added = missing.len();
    let still_missing = request(&cx, &mut connection, missing).await;
    send_alone(still_missing);
    // Pruning runs in a task, so that it does not delay the next batch.
    spawn(Box::pin(async move { maybe_prune(&cx, added).await }));
}

/// Answers the callers, and returns those whose names have no row.
async fn request(cx: &Context, connection: &mut PooledConnection, mut batch: Vec<Request>) -> Vec<Request> {
    batch.retain(|pending| pending.reply.is_wanted());
    if batch.is_empty() {
        return batch;
    }
    // Lists of shares lock their rows in this order too, so that they do not deadlock with this batch.
    batch.sort_by(|one, other| claim_of(one).name().cmp(claim_of(other).name()));
    // One newcomer makes the whole batch respect the queue. An unqueued claim that this refuses is then sent alone.
    let has_newcomer = batch.iter().any(is_newcomer);
    let turn = if has_newcomer { Turn::Newcomer } else { Turn::Unqueued };
    let step = request_batch(batch.iter().map(claim_of), turn);
    let decoded = match run_batch(&cx.client, connection, &step).await {
        Ok(Some(reply)) => cx.decoder.rows(&reply).map(|rows| (reply, rows)),
        Ok(None) => {
            send_alone(batch);
            return Vec::new();
        }
        Err(error) => Err(error),
    };
    match decoded {
        Ok((reply, rows)) => answer_from_rows(cx, batch, &reply, &rows),
        Err(error) => {
            PendingOp::reject_all(batch, &error);
            Vec::new()
        }
    }
}

/// Answers each request whose name is among `rows`, and returns the others.
fn answer_from_rows(cx: &Context, batch: Vec<Request>, reply: &Reply, rows: &[Row]) -> Vec<Request> {
    let by_name: HashMap<_, _> = rows.iter().zip(reply.rows()).map(|(row, raw)| (&row.name, (row, raw))).collect();
    let mut missing = Vec::new();
    for pending in batch {
        let claim = claim_of(&pending);
        let Some((row, raw)) = by_name.get(claim.name()) else {
            missing.push(pending);
            continue;
        };
        let answer = if row.is_held_by(claim.holder()) {
            // The batch skips a name whose fence row is locked, so this may be an earlier grant with less time left.
            let is_extended = number::<u64>(raw, "lasts").is_some_and(|lasts| lasts >= to_micros(claim.ttl()));
            if is_extended { Some(Answer::Granted(cx.decoder.lease(claim, row.token))) } else { None }
        } else if row.is_taken() {
            Some(cx.decoder.held(row))
        } else {
            None
        };
        pending.reply.send(Ok(answer));
    }
    missing
}
