//! Batches of lock requests.
//!
//! A batch first requests the existing rows, and then inserts the missing ones. A statement cannot write a row twice,
//! so requests are grouped by name, and only the first of each group is sent.

use std::collections::HashMap;
use std::sync::Arc;

use lock_core::kit::PendingOp;
use lock_core::{Claim, Result};
use lock_sql::{Answer, Description, Turn, spawn};

use crate::client::batch::split_by_size;
use crate::client::pool::{PooledConnection, RunStatement as _};
use crate::error::StepError;
use crate::layout::record::{batch_values, claim_values};
use crate::layout::statement::Statement;
use crate::protocol::Context;
use crate::protocol::outcome::ObservedRow;
use crate::protocol::prune::maybe_prune;

type Request = PendingOp<(Claim, Turn), Answer>;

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
    let Some((mut connection, requests)) = cx.client.acquire_for(batch).await else { return };
    let (newcomers, others): (Vec<_>, Vec<_>) = requests.into_iter().partition(is_newcomer);
    let mut missing = Vec::new();
    for (turn, requests) in [(Turn::Newcomer, newcomers), (Turn::Unqueued, others)] {
        let by_name = group_by_name(requests);
        missing.extend(request(&cx, &mut connection, cx.statements.request.get(turn), by_name).await);
    }
    let wanted = missing.into_iter().flatten().filter(|pending| pending.reply.is_wanted());
    // Grouped again, because both statements may have missed the same name.
    let to_insert = group_by_name(wanted.collect());
    if to_insert.is_empty() {
        return;
    }
    let attempted = to_insert.len();
    let not_inserted = request(&cx, &mut connection, &cx.statements.insert, to_insert).await;
    let added = attempted - not_inserted.len();
    // Another transaction inserted these rows first.
    for pending in not_inserted.into_iter().flatten() {
        pending.reply.send(Ok(Answer::Busy));
    }
    // Pruning runs in a task, so that it does not delay the next batch.
    spawn(Box::pin(async move { maybe_prune(&cx, added).await }));
}

/// Groups requests by name, in the order of their arrival.
fn group_by_name(batch: Vec<Request>) -> Vec<Vec<Request>> {
    let mut positions = HashMap::new();
    let mut groups: Vec<Vec<Request>> = Vec::new();
    for pending in batch {
        let position = *positions.entry(claim_of(&pending).name().clone()).or_insert(groups.len());
        match groups.get_mut(position) {
            Some(group) => group.push(pending),
            None => groups.push(vec![pending]),
        }
    }
    groups
}

/// Runs the statement for each name, answers the callers, and returns the names that have no row.
///
/// Only the first request for a name is sent. The row that it saw also answers the others.
async fn request(
    cx: &Context,
    connection: &mut PooledConnection,
    statement: &Statement,
    groups: Vec<Vec<Request>>,
) -> Vec<Vec<Request>> {
    let mut parts = split_by_size(groups, |same_name| claim_of(&same_name[0]).value().map_or(0, |value| value.len()));
    parts.reverse();
    let mut missing = Vec::new();
    while let Some(part) = parts.pop() {
        let claims: Vec<_> = part.iter().map(|same_name| claim_of(&same_name[0]).clone()).collect();
        match run(cx, connection, statement, &claims).await {
            Ok(rows) => {
                for (same_name, row) in part.into_iter().zip(rows) {
                    let Some(row) = row else {
                        missing.push(same_name);
                        continue;
                    };
                    for PendingOp { op, reply, .. } in same_name {
                        let (claim, _) = &op;
                        reply.send(Ok(cx.decoder.answer(claim, &row)));
                    }
                }
            }
            Err(failed) => {
                let rejected = failed.bisect(part, &mut parts);
                PendingOp::reject_all(rejected.into_iter().flatten(), &failed.error);
            }
        }
    }
    missing
}

/// Returns the row of each claim's name after the request. The names must differ.
async fn run(
    cx: &Context,
    connection: &mut PooledConnection,
    statement: &Statement,
    claims: &[Claim],
) -> Result<Vec<Option<ObservedRow>>, StepError> {
    let reply = match claims {
        [claim] => connection.run(statement, &claim_values(claim)).await?,
        claims => {
            let values = batch_values(claims.iter(), Description::of);
            connection.run(&statement.batch_form().statement, &values).await?
        }
    };
    let mut rows: Vec<_> = claims.iter().map(|_| None).collect();
    for row in &reply.rows {
        rows[reply.entry(row, claims.len())?] = Some(cx.decoder.decode(&reply, row)?);
    }
    Ok(rows)
}
