//! Showing, clearing and pruning run records.

use std::time::{Duration, SystemTime};

use super::log::RunLog;
use super::record::{self, RunOutcome, RunRecord};
use crate::locks::{Guard, Locks};
use crate::observe::Verb;
use crate::words::{ErrorKind, LockName, Result};

const PAGE_SIZE: usize = 500;

impl<G: Guard> Locks<G> {
    /// Returns the recent runs of the [`Job`](crate::Job) with this lock name, the latest first. The list is
    /// empty if the store keeps no run records.
    ///
    /// # Errors
    ///
    /// As [`inspect`](Locks::inspect).
    ///
    /// # Cancel safety
    ///
    /// This method is read-only and cancel safe.
    pub async fn runs(&self, name: impl AsRef<str>) -> Result<Vec<RunRecord>> {
        let log = self.run_log(LockName::new(name)?);
        if log.engine.store.run_store().is_none() {
            return Ok(Vec::new());
        }
        Ok(log.inspect().await?.into_iter().rev().collect())
    }

    /// Deletes the record of one period, so that the job can run in it again. Returns false if there was none.
    ///
    /// # Errors
    ///
    /// As [`inspect`](Locks::inspect); [`TooWeak`](ErrorKind::TooWeak) if the store keeps no run records.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the record may or may not have been deleted.
    pub async fn clear_run(&self, name: impl AsRef<str>, period: &str) -> Result<bool> {
        let log = self.run_log(LockName::new(name)?);
        let Some(seen) = log.read().await?.into_iter().find(|run| run.period == period) else { return Ok(false) };
        // A retry after a lost reply must leave alone a run that has begun since.
        log.update(None, Locks::DEFAULT_CALL_TIMEOUT, |runs| runs.retain(|run| !run.is(&seen))).await?;
        Ok(true)
    }

    /// Deletes the records of jobs whose last run and last calendar period both ended more than `idle` ago, by
    /// this host's clock. Returns the number of jobs. Records that cannot be parsed are kept.
    ///
    /// # Errors
    ///
    /// As [`inspect`](Locks::inspect).
    ///
    /// # Cancel safety
    ///
    /// Records that were already deleted stay deleted.
    pub async fn prune_runs(&self, idle: Duration) -> Result<u64> {
        let Some(store) = self.engine().store.run_store() else { return Ok(0) };
        let cutoff = record::unix_millis(SystemTime::now()).saturating_sub(record::millis(idle));
        let (mut after, mut pruned) = (None, 0);
        loop {
            let names = self.engine().scan(Verb::Runs, store.list_runs(after.as_ref(), PAGE_SIZE)).await?;
            after = names.get(PAGE_SIZE - 1).cloned();
            for name in names {
                match prune(&self.run_log(name), cutoff).await {
                    Ok(is_pruned) => pruned += u64::from(is_pruned),
                    Err(error) if error.kind() == ErrorKind::Protocol => tracing::warn!(%error, "not pruned"),
                    Err(error) => return Err(error),
                }
            }
            if after.is_none() {
                return Ok(pruned);
            }
        }
    }

    fn run_log(&self, name: LockName) -> RunLog {
        RunLog { engine: self.engine().clone(), name }
    }
}

async fn prune(log: &RunLog, cutoff_ms: u64) -> Result<bool> {
    let seen = log.inspect().await?;
    if seen.is_empty() || seen.iter().any(|run| run.outcome == RunOutcome::Running || run.last_use_ms() > cutoff_ms) {
        return Ok(false);
    }
    let change = |runs: &mut Vec<RunRecord>| {
        if runs.iter().all(|run| seen.iter().any(|seen| seen.is(run))) {
            runs.clear();
        }
        runs.is_empty()
    };
    log.update(None, Locks::DEFAULT_CALL_TIMEOUT, change).await
}
