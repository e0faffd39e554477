//! [`Calls`]: sends the concurrent calls of each [batched](crate::layout::batched) statement together.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::Result;
use lock_core::kit::{PendingOp, locked};
use tokio::time::sleep;

use crate::client::batch::{Batches, split_by_size};
use crate::client::pool::{Pool, PooledConnection, RunStatement as _};
use crate::client::reply::Reply;
use crate::error::{self, StepError};
use crate::layout::batched::to_arrays;
use crate::layout::statement::{Form, Statement, Value};

/// The calls that wait to be sent.
///
/// Each statement has separate batches, which take turns on the connections. So a burst of permits delays the handover
/// of a lock by a round trip, and not until the burst has ended.
pub(super) struct Calls {
    pool: Arc<Pool>,
    connections: usize,
    /// The key is the address of the statement's SQL, which lives as long as the store.
    by_statement: Mutex<HashMap<usize, Arc<Batches<Call, Reply>>>>,
}

struct Call {
    statement: Statement,
    values: Vec<Value>,
    /// It has found its row locked before, so it would probably block the connection if it waited for it.
    is_repeated: bool,
}

type PendingCall = PendingOp<Call, Reply>;

impl Calls {
    pub(super) fn new(pool: Arc<Pool>, connections: usize) -> Calls {
        Calls { pool, connections, by_statement: Mutex::default() }
    }

    /// Makes one call, and repeats it while its row is locked.
    pub(super) async fn run(&self, statement: &Statement, values: &[Value]) -> Result<Reply> {
        let batches = self.batches_of(statement);
        let mut pauses = locked_row_pauses();
        let mut is_repeated = false;
        let mut was_resent = false;
        loop {
            let call = Call { statement: statement.clone(), values: values.to_vec(), is_repeated };
            let mut reply = batches.run(call).await?;
            // The copy that was sent first may be what had locked the row.
            was_resent |= reply.was_resent;
            reply.was_resent = was_resent;
            if !reply.is_row_locked() {
                return Ok(reply);
            }
            let Some(pause) = pauses.next() else { return Err(error::row_locked(&reply.server, statement.action)) };
            sleep(pause).await;
            is_repeated = true;
        }
    }

    fn batches_of(&self, statement: &Statement) -> Arc<Batches<Call, Reply>> {
        let new = || Batches::new(self.connections, &Arc::downgrade(&self.pool), execute);
        locked(&self.by_statement).entry(statement.sql.as_ptr().addr()).or_insert_with(new).clone()
    }
}

impl std::fmt::Debug for Calls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Calls").finish_non_exhaustive()
    }
}

/// The pauses between attempts to change a locked row, one second in total. The first are short, because the store's
/// own statements lock a row only briefly.
pub(crate) fn locked_row_pauses() -> impl Iterator<Item = Duration> + Send {
    (1..=20).map(|tried| Duration::from_micros(350 * tried * tried))
}

/// Sends calls of one statement, in as few parts as their keys and sizes allow.
async fn execute(pool: Arc<Pool>, batch: Vec<PendingCall>) {
    let statement = batch[0].op.statement.clone();
    let key = statement.batch_form().key;
    let mut parts = Vec::new();
    for distinct in PendingOp::split_by_key(batch, |call| key.of(&call.values)) {
        parts.extend(split_by_size(distinct, |pending| pending.op.values.iter().map(Value::size).sum()));
    }
    parts.reverse();
    while let Some(mut part) = parts.pop() {
        // Acquired for each part, so that other statements get their turn in between. A release skips the pool's
        // check, which would delay the next holder, and checks the connection itself.
        let acquired =
            if statement.form == Form::Release { pool.acquire_unchecked().await } else { pool.acquire().await };
        let mut connection = match acquired {
            Ok(connection) => connection,
            Err(error) => return PendingOp::reject_all(parts.into_iter().flatten().chain(part), &error),
        };
        part.retain(|pending| pending.reply.is_wanted());
        if part.is_empty() {
            continue;
        }
        match send(&mut connection, &statement, &part).await {
            Ok(replies) => {
                let mut postponed = Vec::new();
                for (pending, reply) in part.into_iter().zip(replies) {
                    if reply.is_postponed() {
                        postponed.push(pending);
                    } else {
                        pending.reply.send(Ok(reply));
                    }
                }
                if !postponed.is_empty() {
                    parts.push(postponed);
                }
            }
            Err(failed) => PendingOp::reject_all(failed.bisect(part, &mut parts), &failed.error),
        }
    }
}

/// Runs the statement once, and returns the reply to each call.
async fn send(
    connection: &mut PooledConnection,
    statement: &Statement,
    calls: &[PendingCall],
) -> Result<Vec<Reply>, StepError> {
    if let [only] = calls
        && !only.op.is_repeated
    {
        return Ok(vec![connection.run(statement, &only.op.values).await?]);
    }
    let arrays = to_arrays(calls.iter().map(|pending| pending.op.values.as_slice()));
    let reply = connection.run(&statement.batch_form().statement, &arrays).await?;
    Ok(reply.split_by_entry(calls.len())?)
}
