//! Batches of lock requests.
//!
//! A batch first requests the existing rows, and then inserts the missing ones. A statement cannot write a row twice,
//! so requests are grouped by name, and only the first of each group is sent.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;

use lock_core::kit::PendingOp;
use lock_core::{Claim, Result};
use lock_sql::{Answer, Description, Turn, spawn};

use crate::client::pool::{PooledConnection, RunStatement as _};
use crate::error::StepError;
use crate::layout::record::{batch_values, claim_values};
use crate::layout::statements::SingleOrBatch;
use crate::protocol::Context;
use crate::protocol::outcome::ObservedRow;
use crate::protocol::prune::maybe_prune;

pub(super) type Request = PendingOp<(Claim, Turn), Answer>;

pub(super) fn claim_of(request: &Request) -> &Claim {
    let (claim, _) = &request.op;
    claim
}

fn is_newcomer(request: &Request) -> bool {
    let (_, turn) = &request.op;
    *turn == Turn::Newcomer
}

/// A request with a longer value is sent alone, after the others, so that it cannot make them time out.
const MAX_BATCHED_VALUE_BYTES: usize = 64 * 1024;

/// Requests these locks, and inserts the missing rows.
pub(crate) async fn execute(cx: Arc<Context>, batch: Vec<Request>) {
    let Some((mut connection, requests)) = cx.client.acquire_for(batch).await else { return };
    let (newcomers, others): (Vec<_>, Vec<_>) = requests.into_iter().partition(is_newcomer);
    let mut missing = Vec::new();
    for (turn, requests) in [(Turn::Newcomer, newcomers), (Turn::Unqueued, others)] {
        let by_name = group_by(requests, |(claim, _)| claim.name().clone());
        missing.extend(request(&cx, &mut connection, cx.statements.request.get(turn), by_name).await);
    }
    let wanted = missing.into_iter().flatten().filter(|pending| pending.reply.is_wanted());
    // Grouped again, because both statements may have missed the same name.
    let to_insert = group_by(wanted.collect(), |(claim, _)| claim.name().clone());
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
    spawn(Box::pin(async move { maybe_prune(&cx, &mut connection, added).await }));
}

/// Groups requests by `key`, in the order of their arrival.
pub(super) fn group_by<Key: Eq + Hash>(batch: Vec<Request>, key: impl Fn(&(Claim, Turn)) -> Key) -> Vec<Vec<Request>> {
    let mut positions = HashMap::new();
    let mut groups: Vec<Vec<Request>> = Vec::new();
    for pending in batch {
        let position = *positions.entry(key(&pending.op)).or_insert(groups.len());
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
    statement: &SingleOrBatch,
    groups: Vec<Vec<Request>>,
) -> Vec<Vec<Request>> {
    let mut parts = split_by_size(groups);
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

/// Returns a stack with one part per statement: all small requests on top, and each large one alone below them.
fn split_by_size(groups: Vec<Vec<Request>>) -> Vec<Vec<Vec<Request>>> {
    let mut parts = Vec::new();
    let mut small = Vec::new();
    for same_name in groups {
        let is_large = claim_of(&same_name[0]).value().is_some_and(|value| value.len() > MAX_BATCHED_VALUE_BYTES);
        if is_large {
            parts.push(vec![same_name]);
        } else {
            small.push(same_name);
        }
    }
    if !small.is_empty() {
        parts.push(small);
    }
    parts
}

/// Returns the row of each claim's name after the request. The names must differ.
async fn run(
    cx: &Context,
    connection: &mut PooledConnection,
    statement: &SingleOrBatch,
    claims: &[Claim],
) -> Result<Vec<Option<ObservedRow>>, StepError> {
    let reply = match claims {
        [claim] => connection.run(&statement.single, &claim_values(claim)).await?,
        claims => {
            let values = batch_values(claims.iter(), Description::of);
            connection.run(&statement.batch, &values).await?
        }
    };
    let mut rows: Vec<_> = claims.iter().map(|_| None).collect();
    for row in &reply.rows {
        rows[reply.entry(row, claims.len())?] = Some(cx.decoder.decode(&reply, row)?);
    }
    Ok(rows)
}
