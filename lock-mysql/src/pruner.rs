//! [`Pruner`]: removes the rows of names that nobody locks any more.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use lock_core::Result;
use lock_core::kit::sql::PruneTrigger;
use lock_core::runtime::background;

use crate::database::Database;
use crate::error;
use crate::reply::{bytes, number};
use crate::row::to_micros;
use crate::statement::Value;
use crate::statements::Statements;

/// Removes the rows of names that nobody has locked for a while, in small steps along the names.
///
/// Each new name triggers a step by chance. It starts where the last step of any process ended, so
/// that pruning advances also with processes that live for one lock only; on average five rows are
/// visited for each new name. An operator can ask for a whole pass.
#[derive(Debug)]
pub(crate) struct Pruner {
    statements: Arc<Statements>,
    trigger: PruneTrigger,
    /// A task removes shares.
    is_removing_shares: Arc<AtomicBool>,
}

/// Number of rows that one step visits: it takes milliseconds, and new names wait for it.
const PRUNE_BATCH_ROWS: u64 = 500;

impl Pruner {
    pub(crate) fn new(statements: &Arc<Statements>) -> Pruner {
        Pruner {
            statements: statements.clone(),
            trigger: PruneTrigger::new("mysql"),
            is_removing_shares: Arc::default(),
        }
    }

    /// Removes the shares of a name that have ended, in the background. Whoever they keep out removes
    /// them; where there are only readers, nobody else would.
    pub(crate) fn remove_ended_shares(&self, database: &Arc<Database>, name: Value) {
        let Ok(background) = background() else { return };
        // One at a time, since it may wait for a locked row.
        if !self.is_removing_shares.swap(true, Ordering::Relaxed) {
            let (database, is_removing) = (database.clone(), self.is_removing_shares.clone());
            let step = self.statements.grants.remove_ended.with(&[name]);
            background.spawn(async move {
                // The next grant beside them tries again.
                drop(database.try_run(step).await);
                is_removing.store(false, Ordering::Relaxed);
            });
        }
    }

    /// Runs one step by chance, after `added` names got their first row.
    pub(crate) async fn maybe_prune(&self, database: &Arc<Database>, added: usize) {
        let idle = database.config().prune_after;
        if idle.is_zero() || !self.trigger.is_due(added) {
            return;
        }
        let step = self.statements.prune_next.with(&[Value::Number(to_micros(idle)), Value::Number(PRUNE_BATCH_ROWS)]);
        self.trigger.log(database.run(step).await);
    }

    /// Removes all rows of names that nobody has locked for `idle`, step by step; returns how many.
    pub(crate) async fn prune_all(&self, database: &Database, idle: Duration) -> Result<u64> {
        let (mut after, mut removed) = (Vec::new(), 0);
        let statement = &self.statements.prune;
        loop {
            let values = [Value::Number(to_micros(idle)), Value::Number(PRUNE_BATCH_ROWS), Value::Bytes(after)];
            let reply = database.run(statement.with(&values)).await?;
            let unexpected = || error::unexpected_reply(&reply.server, statement.action);
            let row = reply.rows().next().ok_or_else(unexpected)?;
            removed += number::<i64>(row, "removed").ok_or_else(unexpected)?.unsigned_abs();
            after = bytes(row, "last").flatten().unwrap_or_default().to_vec();
            if after.is_empty() {
                return Ok(removed);
            }
        }
    }
}
