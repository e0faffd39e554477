//! Showing, clearing and pruning run records.

use std::time::Duration;

use futures_util::future::join_all;

use super::calendar::Schedule;
use super::log::RunLog;
use super::record::{self, RunOutcome, RunRecord};
use super::status::{self, History, JobStatus};
use crate::locks::{Guard, Locks};
use crate::observe::Verb;
use crate::types::{ErrorKind, Guarantees, LockName, Result};

const PAGE_SIZE: usize = 500;
const MAX_CONCURRENT_READS: usize = 16;

/// # Records of jobs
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

    /// Returns the names of all jobs that have records, in byte order.
    ///
    /// # Errors
    ///
    /// As [`list`](Locks::list); [`TooWeak`](ErrorKind::TooWeak) if the store keeps no run records.
    ///
    /// # Cancel safety
    ///
    /// This method is read-only and cancel safe.
    pub async fn jobs(&self) -> Result<Vec<LockName>> {
        let mut jobs = Vec::new();
        for names in self.stored_names().await?.chunks(MAX_CONCURRENT_READS) {
            let logs: Vec<_> = names.iter().map(|name| self.run_log(name.clone())).collect();
            let reads: Vec<_> = logs.iter().map(RunLog::read).collect();
            for (name, runs) in names.iter().zip(join_all(reads).await) {
                match runs {
                    // It has only the mark of a lock that detects abandonment.
                    Ok(runs) if runs.is_empty() => {}
                    Err(error) if error.kind() != ErrorKind::Protocol => return Err(error),
                    _ => jobs.push(name.clone()),
                }
            }
        }
        Ok(jobs)
    }

    async fn stored_names(&self) -> Result<Vec<LockName>> {
        self.require(&Guarantees::NONE.run_records(true))?;
        let mut names = Vec::new();
        while let Some(store) = self.engine().store.run_store() {
            let page = self.engine().scan(Verb::Runs, store.list_runs(names.last(), PAGE_SIZE)).await?;
            let is_last = page.len() < PAGE_SIZE;
            names.extend(page);
            if is_last {
                break;
            }
        }
        Ok(names)
    }

    /// Returns the status of each schedule that has records under this name, by this host's clock. The list is empty
    /// for an unknown job.
    ///
    /// A run counts as missed if it has not started `grace` after its planned time, or by the next planned time. A
    /// [`Period`](crate::Period) does not say when its run starts, so that is missed only when the period is over.
    ///
    /// # Errors
    ///
    /// As [`inspect`](Locks::inspect); [`TooWeak`](ErrorKind::TooWeak) if the store keeps no run records.
    ///
    /// # Cancel safety
    ///
    /// This method is read-only and cancel safe.
    pub async fn job_status(&self, name: impl AsRef<str>, grace: Duration) -> Result<Vec<JobStatus>> {
        self.require(&Guarantees::NONE.run_records(true))?;
        // Read first, so that a slow store makes no run look late.
        let now = self.engine().clock.wall_time();
        History { runs: &self.runs(name).await?, now, grace }.statuses()
    }

    /// Deletes all records of a schedule that is no longer used, so that it does not show as missed. Returns false if
    /// there were none. If the schedule is still in use, its current period can run again.
    ///
    /// # Errors
    ///
    /// As [`clear_run`](Locks::clear_run).
    ///
    /// # Cancel safety
    ///
    /// As [`clear_run`](Locks::clear_run).
    pub async fn clear_schedule(&self, name: impl AsRef<str>, schedule: &Schedule) -> Result<bool> {
        let log = self.run_log(LockName::new(name)?);
        let seen = status::take_runs_of(schedule, &mut log.read().await?);
        remove(&log, &seen).await
    }

    /// Deletes the record of one period, so that the job can run in it again. Returns false if there was none. If
    /// several schedules have a period with this ID, it deletes the record that was written last.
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
        let seen = log.read().await?.into_iter().rfind(|run| run.period == period);
        remove(&log, seen.as_slice()).await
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
        if !self.guarantees().run_records {
            return Ok(0);
        }
        let cutoff = record::unix_millis(self.engine().clock.wall_time()).saturating_sub(record::millis(idle));
        let mut pruned = 0;
        for name in self.stored_names().await? {
            match prune(&self.run_log(name), cutoff).await {
                Ok(is_pruned) => pruned += u64::from(is_pruned),
                Err(error) if error.kind() == ErrorKind::Protocol => tracing::warn!(%error, "not pruned"),
                Err(error) => return Err(error),
            }
        }
        Ok(pruned)
    }

    pub(super) fn run_log(&self, name: LockName) -> RunLog {
        RunLog { engine: self.engine().clone(), name }
    }
}

/// Deletes these records, and returns false if there are none.
async fn remove(log: &RunLog, seen: &[RunRecord]) -> Result<bool> {
    if !seen.is_empty() {
        // A retry after a lost reply must leave alone a run that has begun since.
        let change = |runs: &mut Vec<RunRecord>| runs.retain(|run| !seen.iter().any(|seen| seen.is(run)));
        log.update(None, Locks::DEFAULT_CALL_TIMEOUT, change).await?;
    }
    Ok(!seen.is_empty())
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
