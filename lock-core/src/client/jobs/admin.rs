//! Showing, pausing, clearing and pruning jobs.

use std::collections::BTreeSet;
use std::time::Duration;

use super::calendar::Schedule;
use super::monitoring::health;
use super::monitoring::observation::Observation;
use super::monitoring::status::JobStatus;
use super::records::earlier_ids::EarlierIds;
use super::records::format::Contents;
use super::records::identity;
use super::records::log::RunLog;
use super::records::merged;
use super::records::overflow_name::{OverflowName, owner_of};
use super::records::pause::{Pause, Pauses};
use super::records::record::{self, RunOutcome, RunRecord};
use super::schedules::changes;
use super::schedules::definition::{Definition, Definitions};
use crate::client::locks::rounds::Rounds;
use crate::client::locks::{Guard, Locks};
use crate::contract::Listing;
use crate::support::observe::Verb;
use crate::types::duration_text::saturating_millis;
use crate::types::{Error, ErrorExt as _, ErrorKind, Guarantees, LockName, Result};

/// Many stores scan all their keys for each page, so one page should have every job.
const PAGE_SIZE: usize = 20_000;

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
        log.engine.connected().await?;
        if log.engine.store.run_store().is_none() {
            return Ok(Vec::new());
        }
        let mut runs = log.inspect().await?.runs;
        runs.reverse();
        Ok(runs)
    }

    /// Returns the names of all jobs that are declared or have run, and are not retired, in byte order.
    ///
    /// It reads the records of each name. For an overview of the store, use [`list_all`](Locks::list_all).
    ///
    /// # Errors
    ///
    /// As [`inspect`](Locks::inspect); [`TooWeak`](ErrorKind::TooWeak) if the store keeps no run records.
    ///
    /// # Cancel safety
    ///
    /// This method is read-only and cancel safe.
    pub async fn jobs(&self) -> Result<Vec<LockName>> {
        let mut jobs = Vec::new();
        let logs: Vec<_> = self.stored_names().await?.into_iter().map(|name| self.run_log(name)).collect();
        let mut rounds = Rounds::of(&logs);
        while let Some(round) = rounds.call_next(RunLog::read_contents).await {
            for (RunLog { name, .. }, contents) in round {
                let is_job = match contents {
                    Ok(contents) => contents.is_job(),
                    // Damaged records are listed, so that they are noticed.
                    Err(error) if error.kind() == ErrorKind::Protocol => true,
                    Err(error) => return Err(error),
                };
                if is_job {
                    jobs.push(name.clone());
                }
            }
        }
        Ok(jobs)
    }

    async fn stored_names(&self) -> Result<Vec<LockName>> {
        let mut names = self.names_with_text().await?;
        names.retain(|name| OverflowName::parse(name).is_none());
        Ok(names)
    }

    async fn names_with_text(&self) -> Result<Vec<LockName>> {
        self.engine().connected().await?;
        self.require(&Guarantees::NONE.run_records(true))?;
        let mut names = Vec::new();
        let Some(store) = self.engine().store.run_store() else { return Ok(names) };
        loop {
            let page = self.engine().scan(Verb::Runs, store.list_runs(names.last(), PAGE_SIZE)).await?;
            let is_last = page.len() < PAGE_SIZE;
            names.extend(page);
            if is_last {
                return Ok(names);
            }
        }
    }

    /// Returns the health of each schedule of this job, by this host's clock. The list is empty
    /// for an unknown or retired job.
    ///
    /// A schedule is unhealthy from a planned time that failed or was missed until a later one has succeeded. A run is
    /// missed if it has not started `grace` after its planned time, or by the next planned time. The default is 5
    /// minutes, or half the period if that is less. A job [per period](crate::Lock::once_per) has no planned time, so
    /// its run is missed only when the period is over. A job's [own grace](crate::Job::missed_after) takes precedence.
    ///
    /// # Errors
    ///
    /// As [`inspect`](Locks::inspect); [`TooWeak`](ErrorKind::TooWeak) if the store keeps no run records.
    ///
    /// # Cancel safety
    ///
    /// This method is read-only and cancel safe.
    pub async fn job_health(&self, name: impl AsRef<str>, grace: Option<Duration>) -> Result<Vec<JobStatus>> {
        self.engine().connected().await?;
        self.require(&Guarantees::NONE.run_records(true))?;
        let log = self.run_log(LockName::new(name)?);
        // The clock is read before and after the records, so that a slow store makes no run look late or early.
        let now = log.engine.clock.wall_time();
        let contents = log.inspect().await?;
        let read_at = log.engine.clock.wall_time();
        statuses(&log.name, &Observation { contents: &contents, now, read_at, grace })
    }

    /// Stops all schedules of this job from starting for `duration`, in place of any current pause. Returns false,
    /// and changes nothing, if the job is unknown.
    ///
    /// Planned times in the pause are not caught up, and do not count as missed. A run in progress continues, an
    /// earlier failure stands, and a start [by hand](crate::Job::at) still runs.
    ///
    /// # Errors
    ///
    /// As [`clear_run`](Locks::clear_run); [`InvalidConfig`](ErrorKind::InvalidConfig) if `duration` is zero.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the job may or may not have been paused.
    pub async fn pause_job(&self, name: impl AsRef<str>, duration: Duration) -> Result<bool> {
        if duration.is_zero() {
            return Err(Error::invalid_config("a pause of 0s has no effect; to end a pause, resume the job"));
        }
        let log = self.run_log(LockName::new(name)?);
        let now_ms = record::unix_millis(log.engine.clock.wall_time());
        let pause = Pause::new(now_ms, now_ms.saturating_add(saturating_millis(duration)));
        let change = |contents: &mut Contents| {
            let is_job = contents.is_job();
            if is_job {
                for forgotten in contents.pauses.add(&pause) {
                    contents.definitions.keep_excuse(forgotten);
                }
            }
            is_job
        };
        log.update_contents(None, Locks::DEFAULT_CALL_TIMEOUT, change).await
    }

    /// Ends a [pause](Locks::pause_job), so that the job runs at its next planned time. Returns false if it was not
    /// paused.
    ///
    /// # Errors
    ///
    /// As [`clear_run`](Locks::clear_run).
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the job may or may not have been resumed.
    pub async fn resume_job(&self, name: impl AsRef<str>) -> Result<bool> {
        let log = self.run_log(LockName::new(name)?);
        let seen = log.read_contents().await?.pauses;
        let now_ms = record::unix_millis(log.engine.clock.wall_time());
        if seen.active(now_ms).is_none() {
            return Ok(false);
        }
        let change = |contents: &mut Contents| contents.pauses.resume(&seen, now_ms);
        log.update_contents(None, Locks::DEFAULT_CALL_TIMEOUT, change).await?;
        Ok(true)
    }

    /// Deletes a schedule with all its records. Returns false if it is unknown. If the schedule is still in use, its
    /// current period can run again, which [`retire_job`](Locks::retire_job) avoids.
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
        let now = log.engine.clock.wall_time();
        let Contents { mut runs, definitions, .. } = log.read_contents().await?;
        let seen = identity::take_runs_of(schedule, &mut runs);
        let definition = definitions.get(schedule.text());
        if seen.is_empty() && definition.is_none() {
            return Ok(false);
        }
        let change = |contents: &mut Contents| {
            remove(&mut contents.runs, &seen);
            if let Some(definition) = definition {
                changes::delete(&mut contents.definitions, definition, now);
            }
        };
        log.update_contents(None, Locks::DEFAULT_CALL_TIMEOUT, change).await?;
        Ok(true)
    }

    /// Deletes the record of one period, so that the job can run in it again. Returns false if there was none. If
    /// several schedules have a period with this ID, it deletes the record that was written last. It also forgets an
    /// [ID](crate::Lock::once_for) that is remembered without its record.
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
        let contents = log.read_with_id(Some(period)).await?;
        let recorded = contents.runs.into_iter().rfind(|run| run.period == period);
        let Some(seen) = recorded.or_else(|| contents.earlier_ids.record_of(period)) else { return Ok(false) };
        log.update_contents(None, Locks::DEFAULT_CALL_TIMEOUT, |contents| contents.delete_run(&seen)).await?;
        // This comes second, because until then a start can copy the digest there.
        if contents.earlier_ids.may_have_overflowed() {
            log.clear_overflowed(period).await?;
        }
        Ok(true)
    }

    /// Deletes the records of jobs whose last run, calendar period and pause all ended more than `idle` ago, by
    /// this host's clock. Returns the number of jobs.
    ///
    /// **The [IDs](crate::Lock::once_for) of a pruned job can run again.** A skipped start is not a run, so it does not
    /// keep the job from being pruned.
    ///
    /// Pruning never ends an alert: a job that is unhealthy or has an active schedule stays until it is
    /// [retired](Locks::retire_job). Records that cannot be parsed are kept too.
    ///
    /// # Errors
    ///
    /// As [`inspect`](Locks::inspect).
    ///
    /// # Cancel safety
    ///
    /// Records that were already deleted stay deleted.
    pub async fn prune_runs(&self, idle: Duration) -> Result<u64> {
        self.engine().connected().await?;
        if !self.guarantees().run_records {
            return Ok(0);
        }
        let now_ms = record::unix_millis(self.engine().clock.wall_time());
        let cutoff_ms = now_ms.saturating_sub(saturating_millis(idle));
        let (overflow_records, jobs): (Vec<_>, Vec<_>) =
            self.names_with_text().await?.into_iter().partition(|name| OverflowName::parse(name).is_some());
        let mut pruned = 0;
        let mut kept_owners: BTreeSet<_> = jobs.iter().map(owner_of).collect();
        let logs: Vec<_> = jobs.into_iter().map(|name| self.run_log(name)).collect();
        let mut rounds = Rounds::of(&logs);
        while let Some(round) = rounds.call_next(|log| prune(log, cutoff_ms)).await {
            for (RunLog { name, .. }, result) in round {
                if is_pruned(result)? {
                    pruned += 1;
                    kept_owners.remove(&owner_of(name));
                }
            }
        }
        // In this order, a record goes before the one above it, which a reader needs to find it.
        for name in overflow_records.iter().rev() {
            let Some(OverflowName { owner, .. }) = OverflowName::parse(name) else { continue };
            if kept_owners.contains(&owner) {
                continue;
            }
            if !is_pruned(self.run_log(name.clone()).prune_overflow_record(cutoff_ms).await)? {
                kept_owners.insert(owner);
            }
        }
        Ok(pruned)
    }

    pub(super) fn run_log(&self, name: LockName) -> RunLog {
        RunLog { engine: self.engine().clone(), name }
    }
}

impl Listing {
    /// Leaves out the records in which jobs keep their older IDs, because they are no jobs.
    pub(crate) fn hide_overflow_records(&mut self) {
        if let Ok(names) = &mut self.records {
            names.retain(|name| OverflowName::parse(name).is_none());
        }
    }
}

/// Returns the names that have run records, without reading them. Some may be retired, or have only an abandonment mark.
///
/// # Errors
///
/// As [`Locks::jobs`].
pub async fn recorded_names<G: Guard>(locks: &Locks<G>) -> Result<Vec<LockName>> {
    locks.stored_names().await
}

/// Returns true if starts on this schedule are skipped, because another has replaced it.
///
/// # Errors
///
/// As [`Locks::job_health`].
pub async fn is_schedule_replaced<G: Guard>(locks: &Locks<G>, name: &LockName, schedule: &Schedule) -> Result<bool> {
    let contents = locks.run_log(name.clone()).read_contents().await?;
    Ok(contents.definitions.is_replaced(schedule))
}

/// Any failure is caused by this job's records, so callers can go on with the other jobs.
fn statuses(name: &LockName, seen: &Observation<'_>) -> Result<Vec<JobStatus>> {
    health::statuses(seen).map_err(|error| Error::unexpected_reply(format!("cannot check \"{name}\": {error}")))
}

/// Deletes only the records that were `seen`, so that a retry after a lost reply spares a run that has begun since.
fn remove(runs: &mut Vec<RunRecord>, seen: &[RunRecord]) {
    runs.retain(|run| !seen.iter().any(|seen| seen.is(run)));
}

/// Damaged records are kept, and do not stop the pruning of the others.
fn is_pruned(result: Result<bool>) -> Result<bool> {
    match result {
        Err(error) if error.kind() == ErrorKind::Protocol => {
            tracing::warn!(%error, "not pruned");
            Ok(false)
        }
        result => result,
    }
}

/// Deletes a job that needs no attention and has not been used since the cutoff. Returns true if it is gone.
async fn prune(log: &RunLog, cutoff_ms: u64) -> Result<bool> {
    let seen = log.inspect().await?;
    if seen.is_empty() {
        merged::forget_old(log, &seen, cutoff_ms).await?;
    }
    let last_run_ms = seen.runs.iter().map(RunRecord::last_use_ms).max().max(seen.earlier_ids.last_use_ms());
    let last_change_ms = seen.definitions.iter().map(|definition| definition.changed_ms).max();
    let Some(last_use_ms) = last_run_ms.max(last_change_ms).max(seen.pauses.last_end_ms()) else { return Ok(false) };
    let is_running = seen.runs.iter().any(|run| run.outcome == RunOutcome::Running);
    if last_use_ms > cutoff_ms || is_running || seen.definitions.iter().any(Definition::is_active) {
        return Ok(false);
    }
    let now = log.engine.clock.wall_time();
    let statuses = statuses(&log.name, &Observation { contents: &seen, now, read_at: now, grace: None })?;
    if statuses.iter().any(|status| !status.state.is_healthy()) {
        return Ok(false);
    }
    // The job may have been started, declared or paused since the read.
    let change = |contents: &mut Contents| {
        let has_no_new_run = contents.runs.iter().all(|run| seen.runs.iter().any(|seen| seen.is(run)));
        let has_no_new_id = contents.earlier_ids == seen.earlier_ids;
        if has_no_new_run && has_no_new_id && contents.pauses == seen.pauses && contents.definitions == seen.definitions
        {
            contents.definitions = Definitions::default();
            contents.runs.clear();
            contents.earlier_ids = EarlierIds::default();
            contents.pauses = Pauses::default();
        }
        contents.runs.is_empty() && contents.definitions.is_empty() && contents.earlier_ids.is_empty()
    };
    log.update_contents(None, Locks::DEFAULT_CALL_TIMEOUT, change).await
}
