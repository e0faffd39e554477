//! [`StepSender`]: steps of the same time travel in one message.

use std::sync::Arc;

use lock_core::Result;
use lock_core::kit::{BatchExecutor, Batcher, PendingOp, Priority};

use crate::config::MySqlConfig;
use crate::message::{Outcome, send};
use crate::pool::Pools;
use crate::statement::Step;

/// Sends the steps of one runtime over a pool of connections. While half of these are free, a step is
/// sent at once. Those that come later travel together. Tasks send them: a caller whose future is not
/// polled would keep its connection, which may be the only one.
#[derive(Debug)]
pub(crate) struct StepSender {
    config: Arc<MySqlConfig>,
    pools: Arc<Pools>,
    batcher: Batcher<Step, Outcome>,
}

/// Maximum number of steps in one message. Each is a commit of its own, and a disk may take
/// milliseconds for it.
const MAX_BATCH_STEPS: usize = 64;

impl StepSender {
    pub(crate) fn new(config: &Arc<MySqlConfig>, pools: &Arc<Pools>) -> Arc<StepSender> {
        let batcher = Batcher::new("mysql", MAX_BATCH_STEPS).with_in_flight(config.connections / 2, config.connections);
        Arc::new(StepSender { config: config.clone(), pools: pools.clone(), batcher: pools.batcher(batcher) })
    }

    pub(crate) async fn send(self: &Arc<Self>, step: Step) -> Result<Outcome> {
        Batcher::run(self, step, Priority::Normal).await
    }
}

impl BatchExecutor for StepSender {
    type Op = Step;
    type Reply = Outcome;

    fn batcher(&self) -> &Batcher<Step, Outcome> {
        &self.batcher
    }

    async fn execute(self: Arc<Self>, batch: Vec<PendingOp<Step, Outcome>>) {
        let pool = match self.pools.get() {
            Ok(pool) => pool,
            Err(error) => return PendingOp::reject_all(batch, &error),
        };
        let Some((mut connection, batch)) = pool.acquire_for(batch).await else { return };
        let steps: Vec<_> = batch.iter().map(|pending| &pending.op).collect();
        let outcomes = send(&mut connection, &self.config, &steps).await;
        batch.into_iter().zip(outcomes).for_each(|(pending, outcome)| pending.reply.send(outcome));
    }
}
