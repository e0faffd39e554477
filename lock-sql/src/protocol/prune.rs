//! [`Pruner`]: removes old rows as new names are added.

use std::time::Duration;

use lock_core::Result;
use lock_core::kit::sql::PruneTrigger;

use crate::layout::record::to_micros;
use crate::protocol::Dialect;

/// Removes the rows of unused names as new names are added.
///
/// One new name in a hundred, at random, triggers a step. It starts where the last step of any process ended, so
/// pruning also advances if each process takes only one lock.
#[derive(Debug)]
pub struct Pruner {
    idle: Duration,
    rows: u64,
    trigger: PruneTrigger,
}

impl Pruner {
    /// Creates a pruner for names that have been unused for `idle`. Zero disables it.
    pub fn new<D: Dialect>(idle: Duration) -> Pruner {
        Pruner { idle, rows: D::PRUNE_ROWS, trigger: PruneTrigger::new(D::NAME) }
    }

    /// Calls `step` with the idle time and a row count, if `added` new names trigger it. A failure is only logged.
    pub async fn maybe_prune<V: From<u64>, F>(&self, added: usize, step: impl FnOnce([V; 2]) -> F)
    where
        F: Future<Output = Result<()>>,
    {
        if !self.idle.is_zero() && self.trigger.is_due(added) {
            self.trigger.log(step([to_micros(self.idle).into(), self.rows.into()]).await);
        }
    }
}
