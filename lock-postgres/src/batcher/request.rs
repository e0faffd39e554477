//! [`RequestSender`]: sends a batch of requests.

use std::sync::Arc;

use lock_core::kit::{self, BatchExecutor, PendingOp};
use lock_core::{Attempt, Claim, Result};

use super::batch::{MAX_BATCH_CLAIMS, PendingRequest, batcher, connect, entry_of, group_by};
use crate::database::Database;
use crate::description::Description;
use crate::error::{self, StepError};
use crate::pool::{PooledConnection, RunStatement as _};
use crate::pruner::Pruner;
use crate::row::to_micros;
use crate::row_decoder::{ObservedRow, RowDecoder};
use crate::statement::Value;
use crate::statements::{SingleOrBatch, Statements};

/// A request with a longer value is sent alone, after the others, so that it cannot make them time out.
const MAX_BATCHED_VALUE_BYTES: usize = 64 * 1024;

/// Sends batches of requests.
#[derive(Debug)]
pub(super) struct RequestSender {
    database: Arc<Database>,
    statements: Arc<Statements>,
    decoder: Arc<RowDecoder>,
    pruner: Arc<Pruner>,
    batcher: kit::Batcher<Claim, Option<Attempt>>,
}

impl BatchExecutor for RequestSender {
    type Op = Claim;
    type Reply = Option<Attempt>;

    fn batcher(&self) -> &kit::Batcher<Claim, Option<Attempt>> {
        &self.batcher
    }

    /// Requests all of these locks, and inserts the rows that are missing.
    async fn execute(self: Arc<Self>, batch: Vec<PendingRequest>) {
        let Some((mut connection, requests)) = connect(&self.database, batch).await else { return };
        let by_name = group_by(requests, |claim| claim.name().clone());
        let mut missing = self.request(&mut connection, &self.statements.request, by_name).await;
        missing.iter_mut().for_each(|same_name| same_name.retain(|pending| pending.reply.is_wanted()));
        missing.retain(|same_name| !same_name.is_empty());
        if missing.is_empty() {
            return;
        }
        let count = missing.len();
        let lost = self.request(&mut connection, &self.statements.insert, missing).await;
        let added = count - lost.len();
        // Another transaction inserted these rows first.
        lost.into_iter().for_each(|same_name| self.answer(same_name, None));
        let pruner = self.pruner.clone();
        // The next batch does not wait for it.
        tokio::spawn(async move { pruner.maybe_prune(&mut connection, added).await });
    }
}

impl RequestSender {
    pub(super) fn new(
        database: &Arc<Database>,
        statements: &Arc<Statements>,
        decoder: &Arc<RowDecoder>,
        pruner: &Arc<Pruner>,
    ) -> RequestSender {
        RequestSender {
            batcher: batcher(database, MAX_BATCH_CLAIMS),
            database: database.clone(),
            statements: statements.clone(),
            decoder: decoder.clone(),
            pruner: pruner.clone(),
        }
    }

    /// Runs the statement for each of these names and answers the callers; returns the names that
    /// have no row.
    ///
    /// Only the first request of a name is sent. The row that it saw is the answer to the others,
    /// which come right after it.
    async fn request(
        &self,
        connection: &mut PooledConnection,
        statement: &SingleOrBatch,
        groups: Vec<Vec<PendingRequest>>,
    ) -> Vec<Vec<PendingRequest>> {
        let is_large = |claim: &Claim| claim.value().is_some_and(|value| value.len() > MAX_BATCHED_VALUE_BYTES);
        let (large, small): (Vec<_>, Vec<_>) = groups.into_iter().partition(|same_name| is_large(&same_name[0].op));
        let parts = large.into_iter().map(|same_name| vec![same_name]).chain([small]);
        let (mut parts, mut missing): (Vec<_>, _) = (parts.filter(|part| !part.is_empty()).collect(), Vec::new());
        while let Some(mut part) = parts.pop() {
            let claims: Vec<_> = part.iter().map(|same_name| same_name[0].op.clone()).collect();
            match self.run(connection, statement, &claims).await {
                Ok(observed) => {
                    for (same_name, observed) in part.into_iter().zip(observed) {
                        match observed {
                            Some(observed) => self.answer(same_name, Some(&observed)),
                            None => missing.push(same_name),
                        }
                    }
                }
                // The batch was rolled back: each half is sent by itself.
                Err(failed) if failed.may_concern_one_entry && part.len() > 1 => {
                    let rest = part.split_off(part.len() / 2);
                    parts.extend([rest, part]);
                }
                Err(failed) => PendingOp::reject_all(part.into_iter().flatten(), &failed.error),
            }
        }
        missing
    }

    fn answer(&self, same_name: Vec<PendingRequest>, observed: Option<&ObservedRow>) {
        for pending in same_name {
            let attempt = observed.and_then(|observed| self.decoder.attempt(&pending.op, observed));
            pending.reply.send(Ok(attempt));
        }
    }

    /// The row of each of these names, which are all different, after its claim was granted or not.
    async fn run(
        &self,
        connection: &mut PooledConnection,
        statement: &SingleOrBatch,
        claims: &[Claim],
    ) -> Result<Vec<Option<ObservedRow>>, StepError> {
        let (statement, values) = match claims {
            [claim] => (&statement.single, single_values(claim)),
            claims => (&statement.batch, batch_values(claims)),
        };
        let reply = connection.run(statement, &values).await?;
        let unexpected = || StepError::for_all(error::unexpected_reply(&reply.server, statement.action));
        let mut all: Vec<_> = claims.iter().map(|_| None).collect();
        for row in &reply.rows {
            let observed = self.decoder.decode(&reply, row).ok_or_else(unexpected)?;
            *entry_of(row, &mut all).ok_or_else(unexpected)? = Some(observed);
        }
        Ok(all)
    }
}

fn single_values(claim: &Claim) -> Vec<Value> {
    vec![
        Value::text(claim.name()),
        Value::text(claim.holder()),
        Value::Number(to_micros(claim.ttl())),
        Value::Text(Description::of(claim)),
    ]
}

fn batch_values(claims: &[Claim]) -> Vec<Value> {
    let texts = |text: fn(&Claim) -> String| Value::Texts(claims.iter().map(text).collect());
    vec![
        texts(|claim| claim.name().to_string()),
        texts(|claim| claim.holder().to_string()),
        Value::Numbers(claims.iter().map(|claim| to_micros(claim.ttl())).collect()),
        texts(Description::of),
    ]
}
