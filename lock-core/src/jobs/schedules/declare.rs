//! Declaring, replacing and retiring schedules.

use std::time::SystemTime;

use super::definition::{Declaration, MAX_DEFINITIONS, Standing};
use super::moved_runs;
use crate::jobs::calendar::Schedule;
use crate::jobs::job::Job;
use crate::jobs::records::format::Contents;
use crate::jobs::records::log::RunLog;
use crate::jobs::records::record;
use crate::locks::{Guard, Locks};
use crate::types::{Error, LockName, Result};

/// # Declaring a schedule
impl<G: Guard> Job<G> {
    /// Stores this job's schedule without running it, so that [monitors](Locks::job_health) expect its next planned
    /// time. Call it when you deploy a job that cron starts; [`repeat`](Job::repeat) needs no such call.
    ///
    /// Declaring a schedule again clears no miss. It sets or removes the job's [grace](Job::missed_after), and changes
    /// the time zone only if the schedule [names one](Schedule::in_time_zone).
    ///
    /// # Errors
    ///
    /// As [`Locks::clear_run`]; [`InvalidConfig`](crate::ErrorKind::InvalidConfig) for a job without a schedule, or if
    /// the name already has 24 active schedules.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the schedule may or may not have been stored.
    pub async fn declare(&self) -> Result<()> {
        self.store_declaration(None).await
    }

    /// Like [`declare`](Job::declare), and ends the schedule `old` in the same write. Starts on `old` are skipped from
    /// then on, until it is declared again. The new schedule takes its time zone unless it names one.
    ///
    /// A run that moves by less than half a period is due exactly once. At 03:30, replacing 03:00 with 04:00 skips
    /// today's 04:00 if 03:00 has run. Replacing 04:00 with 03:00 makes today's 03:00 due, so it is missed until it is
    /// [caught up](Job::catch_up) or started [by hand](Job::at).
    ///
    /// # Errors
    ///
    /// As [`declare`](Job::declare); [`InvalidConfig`](crate::ErrorKind::InvalidConfig) if the job never had `old`.
    ///
    /// # Cancel safety
    ///
    /// As [`declare`](Job::declare). The call is safe to repeat.
    pub async fn declare_replacing(&self, old: &Schedule) -> Result<()> {
        self.store_declaration(Some(old)).await
    }

    async fn store_declaration(&self, old: Option<&Schedule>) -> Result<()> {
        let Some(declaration) = self.declaration() else {
            return Err(Error::invalid_config("a job for one ID has no schedule to declare; use on_schedule"));
        };
        let log = self.run_log()?;
        let now = log.engine.clock.wall_time();
        let change = |contents: &mut Contents| declare(&log.name, contents, declaration.clone(), old, now);
        log.update_contents(None, Locks::DEFAULT_CALL_TIMEOUT, change).await?
    }
}

/// Applies an operator's declaration. It changes nothing if it fails.
fn declare(
    name: &LockName,
    contents: &mut Contents,
    mut declaration: Declaration,
    old: Option<&Schedule>,
    now: SystemTime,
) -> Result<()> {
    let definitions = &contents.definitions;
    let known = definitions.get(declaration.schedule.text());
    let mut predecessor = None;
    if let Some(old) = old {
        let text = format!("\"{name}\" has no schedule '{old}' to replace; `leasehold jobs` lists its schedules");
        predecessor = Some(definitions.get(old.text()).ok_or_else(|| Error::invalid_config(text))?);
    } else if known.is_none() && definitions.iter().filter(|other| other.is_active()).count() >= MAX_DEFINITIONS {
        let text = format!("\"{name}\" already has {MAX_DEFINITIONS} schedules; retire one, or use another name");
        return Err(Error::invalid_config(text));
    }
    // The operator's host may be in another zone than the job's.
    if let Some(stored) = known.or(predecessor) {
        declaration.schedule = declaration.schedule.with_default_zone(&stored.zone);
    }
    let latest = declaration.schedule.interval_at(now)?;

    let mut successor_since_ms = None;
    let mut replaced = None;
    if let Some(predecessor) = predecessor
        && Some(predecessor) != known
    {
        replaced = Some(predecessor.text.clone());
        // A schedule that has already come due keeps its history, and a repeated call changes nothing.
        let has_come_due = known.is_some_and(|known| known.is_due(&latest));
        if !has_come_due && predecessor.standing != Standing::Replaced {
            successor_since_ms =
                Some(moved_runs::successor_since_ms(&declaration.schedule, predecessor, contents, now)?);
        }
    }

    let definitions = &mut contents.definitions;
    definitions.activate(&declaration, after_ms(now), now).edit(now, |definition| {
        definition.grace_ms = declaration.grace.map(record::millis);
        if let Some(since_ms) = successor_since_ms {
            definition.since_ms = since_ms;
            definition.is_successor = true;
        }
    });
    if let Some(text) = replaced
        && let Some(definition) = definitions.get_mut(&text)
    {
        definition.edit(now, |definition| definition.standing = Standing::Replaced);
    }
    Ok(())
}

/// Stores the schedule of a loop that `began` then, and keeps trying until it has succeeded.
pub(in crate::jobs) async fn declare_loop(log: RunLog, declaration: Declaration, began: SystemTime) {
    let first_try = log.engine.clock.now();
    let change = |contents: &mut Contents| {
        // A host that restarts with the old line must not undo a replacement.
        if !contents.definitions.is_replaced(&declaration.schedule) {
            contents.definitions.activate(&declaration, after_ms(began), began);
        }
    };
    while let Err(error) = log.update_contents(None, Locks::DEFAULT_CALL_TIMEOUT, change).await {
        // The start at the next planned time reports an error that lasts.
        tracing::debug!(name = %log.name, %error, "could not store the schedule");
        log.sleep_before_poll(first_try).await;
    }
}

/// A schedule that is declared exactly at a planned time begins with the next one, as a loop does.
fn after_ms(time: SystemTime) -> u64 {
    record::unix_millis(time).saturating_add(1)
}

/// # Retiring a job
impl<G: Guard> Locks<G> {
    /// Stops monitoring one schedule of this job, or with `None` the whole job. Returns false if there was nothing to
    /// retire.
    ///
    /// This stops no host: a schedule that is started or declared again becomes active again. Its records stay until
    /// they are [pruned](Locks::prune_runs), so no planned time runs twice. Retiring a whole job deletes the records of
    /// its [IDs](crate::Lock::once_for), which can then run again.
    ///
    /// # Errors
    ///
    /// As [`clear_run`](Locks::clear_run).
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the job may or may not have been retired.
    pub async fn retire_job(&self, name: impl AsRef<str>, schedule: Option<&Schedule>) -> Result<bool> {
        let log = self.run_log(LockName::new(name)?);
        let now = log.engine.clock.wall_time();
        let Contents { mut runs, definitions, .. } = log.read_contents().await?;
        let mut retired: Vec<_> = match schedule {
            Some(schedule) => definitions.get(schedule.text()).into_iter().collect(),
            None => definitions.iter().collect(),
        };
        retired.retain(|definition| definition.is_monitored());
        runs.retain(|run| schedule.is_none() && run.schedule.is_none());
        if retired.is_empty() && runs.is_empty() {
            return Ok(false);
        }
        // A retry after a lost reply must leave alone a schedule or an ID that has been added since.
        let change = |contents: &mut Contents| {
            for seen in &retired {
                if let Some(definition) = contents.definitions.get_mut(&seen.text) {
                    definition.edit(now, |definition| definition.standing = Standing::Retired);
                }
            }
            contents.definitions.end_replacements(now);
            contents.runs.retain(|run| !runs.iter().any(|seen| seen.is(run)));
        };
        log.update_contents(None, Locks::DEFAULT_CALL_TIMEOUT, change).await?;
        Ok(true)
    }
}
