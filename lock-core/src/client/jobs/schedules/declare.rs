//! Declaring, replacing and retiring schedules.

use std::time::{Duration, SystemTime};

use super::advice::as_one_word;
use super::changes::{self, after_ms};
use super::definition::{Declaration, MAX_DEFINITIONS};
use crate::client::jobs::calendar::Schedule;
use crate::client::jobs::job::Job;
use crate::client::jobs::records::format::Contents;
use crate::client::jobs::records::log::RunLog;
use crate::client::locks::{Guard, Locks};
use crate::support::input::likely_mistake::MISTAKE_TARGET;
use crate::types::duration_text::saturating_millis;
use crate::types::{Error, LockName, Result};

/// # Declaring a schedule
impl<G: Guard> Job<G> {
    /// Stores this job's schedule without running it, so that [monitors](Locks::job_health) expect its next planned
    /// time. Call it when you deploy a job that cron starts; [`repeat`](Job::repeat) needs no such call.
    ///
    /// A name has one schedule, so a new one takes the place of the last, as it would with its first start. It continues
    /// the job's history, so a failure or miss stands until a later run has succeeded.
    ///
    /// An old and a new planned time are one run if each is the other's nearest. At 03:30, changing 03:00 to 04:00
    /// skips today's 04:00 if 03:00 has run, as [`next_run`](crate::JobStatus::next_run) shows. Changing 04:00 to
    /// 03:00 makes today's 03:00 due, so it is missed until it is [caught up](Job::catch_up) or started
    /// [by hand](Job::at).
    ///
    /// Declaring a schedule again clears no miss. A declaration sets the job's [grace](Job::missed_after), or removes it
    /// with a warning. It changes the time zone, from now on, only if the schedule [names one](Schedule::in_time_zone).
    ///
    /// # Errors
    ///
    /// As [`Locks::clear_run`]; [`InvalidConfig`](crate::ErrorKind::InvalidConfig) for a job without a schedule.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the schedule may or may not have been stored.
    pub async fn declare(&self) -> Result<()> {
        self.store_declaration(None).await
    }

    /// Like [`declare`](Job::declare), and stops the hosts that still have the schedule `old`. Their starts are skipped
    /// from then on, until it is declared again.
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
        declaration.schedule.refuse_ambiguity()?;
        let log = self.run_log()?;
        let now = log.engine.clock.wall_time();
        let mut earlier_grace_ms = None;
        let change = |contents: &mut Contents| {
            // After a lost reply, the repeated change finds the grace already removed.
            earlier_grace_ms = earlier_grace_ms.or(grace_in_force_ms(contents, &declaration, old));
            declare(&log.name, contents, declaration.clone(), old, now)
        };
        log.update_contents(None, Locks::DEFAULT_CALL_TIMEOUT, change).await??;
        if declaration.grace.is_none()
            && let Some(grace_ms) = earlier_grace_ms
        {
            warn_of_removed_grace(&log.name, Duration::from_millis(grace_ms));
        }
        Ok(())
    }
}

fn grace_in_force_ms(contents: &Contents, new: &Declaration, old: Option<&Schedule>) -> Option<u64> {
    let schedules = [Some(&new.schedule), old].into_iter().flatten();
    let named = schedules.filter_map(|schedule| contents.definitions.get(schedule.text()));
    let definitions = named.chain(changes::predecessor(&contents.definitions, new));
    definitions.filter(|definition| definition.is_active()).find_map(|definition| definition.grace_ms)
}

fn warn_of_removed_grace(name: &LockName, grace: Duration) {
    let grace = as_one_word(grace);
    tracing::warn!(
        target: MISTAKE_TARGET,
        may_not_exclude = true,
        "\"{name}\" may no longer start {grace} late; to keep that limit, declare it with --missed-after {grace} or \
         Job::missed_after"
    );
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
        let text = format!(
            "\"{name}\" has no schedule '{old}' to replace; `leasehold jobs` lists its schedules, and a new \
             job is declared without --replaces"
        );
        predecessor = Some(definitions.get(old.text()).ok_or_else(|| Error::invalid_config(text))?);
    } else if known.is_none() && definitions.iter().filter(|other| other.is_active()).count() >= MAX_DEFINITIONS {
        // Only a name that already had several schedules can get more.
        let text = format!("\"{name}\" already has {MAX_DEFINITIONS} schedules; give each job its own name");
        return Err(Error::invalid_config(text));
    }
    // The operator's host may be in another zone than the job's.
    if let Some(stored) = changes::predecessor(definitions, &declaration).or(known).or(predecessor) {
        declaration.schedule = declaration.schedule.with_default_zone(&stored.zone);
    }
    // This refuses an unknown zone in `TZ`.
    declaration.schedule.interval_at(now)?;

    match predecessor.cloned() {
        Some(old) if predecessor != known => changes::replace(contents, &old, &declaration, now),
        _ => changes::put_in_force(contents, &declaration, after_ms(now), now),
    }
    let grace_ms = declaration.grace.map(saturating_millis);
    contents.definitions.edit(declaration.schedule.text(), now, |definition| {
        definition.grace_ms = grace_ms;
        definition.set_undeclared_zone(false);
    });
    Ok(())
}

/// Stores the schedule of a loop that `began` then, and keeps trying until it has succeeded.
pub(in crate::client::jobs) async fn declare_loop(log: RunLog, declaration: Declaration, began: SystemTime) {
    let first_try = log.engine.clock.now();
    let change = |contents: &mut Contents| {
        // A host that restarts with the old line must not undo a replacement.
        if !contents.definitions.is_replaced(&declaration.schedule) {
            changes::activate_on_host(contents, &declaration, after_ms(began), began);
        }
    };
    while let Err(error) = log.update_contents(None, Locks::DEFAULT_CALL_TIMEOUT, change).await {
        // The start at the next planned time reports an error that lasts.
        tracing::debug!(name = %log.name, %error, "could not store the schedule");
        log.sleep_before_poll(first_try).await;
    }
}

/// # Retiring a job
impl<G: Guard> Locks<G> {
    /// Stops monitoring one schedule of this job, or with `None` the whole job. Returns false if there was nothing to
    /// retire. For a [replaced](Job::declare_replacing) schedule, it only ends the problems that its successor reports.
    ///
    /// This stops no host: a schedule that is started or declared again becomes active again. No planned time and
    /// no [ID](crate::Lock::once_for) runs twice, because the store remembers them until the job is
    /// [pruned](Locks::prune_runs). Retiring a whole job removes the runs of its IDs from [`runs`](Locks::runs).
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
        retired.retain(|definition| changes::can_retire(&definitions, definition));
        runs.retain(|run| schedule.is_none() && run.schedule.is_none());
        if retired.is_empty() && runs.is_empty() {
            return Ok(false);
        }
        // A retry after a lost reply must leave alone a schedule or an ID that has been added since.
        let change = |contents: &mut Contents| {
            for seen in &retired {
                changes::retire(&mut contents.definitions, seen, now);
            }
            // Runs without a schedule are monitored for as long as they have records, so only their digests stay.
            for run in contents.runs.extract_if(.., |run| runs.iter().any(|seen| seen.is(run))) {
                if run.was_started() {
                    contents.earlier_ids.remember(&run);
                }
            }
        };
        log.update_contents(None, Locks::DEFAULT_CALL_TIMEOUT, change).await?;
        Ok(true)
    }
}
