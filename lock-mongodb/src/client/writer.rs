//! [`Writer`]: sends the writes of one pool, in batches once all its connections are busy.
//!
//! A batch takes two round trips, so a write goes alone for as long as there is a connection for it.

use std::sync::Arc;

use lock_core::kit::{BatchExecutor, Batcher, PendingOp, Submission, with_unknown_effect};
use lock_core::{Effect, Result};

use super::pool::{MAX_CONNECTIONS, Pool, finish_in_task};
use super::write::{self, Outcome, Write};
use super::{errors, lookup, reply};

pub(super) struct Writer {
    pub(super) pool: Arc<Pool>,
    batcher: Batcher<Write, Outcome>,
}

impl Writer {
    pub(super) fn new(pool: Arc<Pool>) -> Arc<Writer> {
        let in_flight = MAX_CONNECTIONS as usize;
        let batcher = Batcher::new("MongoDB", lookup::MAX_KEYS).with_in_flight(in_flight, in_flight);
        Arc::new(Writer { pool, batcher })
    }

    pub(super) async fn write(self: Arc<Self>, write: Write) -> Result<Outcome> {
        let permit = match Batcher::submit(&self, || write.clone()).await? {
            Submission::Alone(permit) => permit,
            Submission::Batched(outcome) => return Ok(outcome),
        };
        let call = async move {
            let outcome = self.send_one(&write).await;
            drop(permit);
            outcome
        };
        finish_in_task(call, Effect::Unknown).await
    }

    async fn send_one(&self, write: &Write) -> Result<Outcome> {
        let command = write.find_and_modify(&self.pool.config.collection);
        write.outcome(&self.pool.run(command, Effect::Unknown).await?)
    }

    async fn send(&self, writes: &[&Write]) -> Result<Vec<Outcome>> {
        if let [write] = writes {
            return Ok(vec![self.send_one(write).await?]);
        }
        let config = &self.pool.config;
        let answer = self.pool.run(write::update(&config.collection, writes), Effect::Unknown).await?;
        errors::check_statements(config, &answer)?;
        self.confirm(writes, write::count_changes(&answer)?).await.map_err(with_unknown_effect)
    }

    /// Finds out which of the writes have made these changes.
    async fn confirm(&self, writes: &[&Write], changes: usize) -> Result<Vec<Outcome>> {
        if changes == 0 {
            return Ok(vec![Outcome::Refused; writes.len()]);
        }
        let query = write::versions_query(&self.pool.config.collection, writes);
        let answer = self.pool.run(query, Effect::None).await?;
        write::outcomes(writes, changes, &reply::batch(&answer)?)
    }
}

impl BatchExecutor for Writer {
    type Op = Write;
    type Reply = Outcome;

    fn batcher(&self) -> &Batcher<Write, Outcome> {
        &self.batcher
    }

    async fn execute(self: Arc<Self>, batch: Vec<PendingOp<Write, Outcome>>) {
        let writes: Vec<_> = batch.iter().map(|pending| &pending.op).collect();
        let outcomes = match self.send(&writes).await {
            Ok(outcomes) => outcomes,
            Err(error) => return PendingOp::reject_all(batch, &error),
        };
        for (pending, outcome) in batch.into_iter().zip(outcomes) {
            pending.reply.send(Ok(outcome));
        }
    }
}
