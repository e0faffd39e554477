//! [`Rules`]: decides from a job's records whether one start may run its period. Nothing here reads a clock or a store.

use std::time::{Duration, SystemTime};

use super::format::Contents;
use super::identity::{self, RunId};
use super::record::{self, RunOutcome, RunRecord};

/// The limits on further attempts in one period.
#[derive(Clone, Copy)]
pub(super) struct Retries {
    pub(super) attempts: u32,
    pub(super) delay: Duration,
}

/// What caused a start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trigger {
    /// Its scheduler.
    Regular,
    /// A new loop, for a planned time that has already passed.
    CatchUp { max_lateness: Duration },
    /// An operator, who named the planned time.
    Manual,
    /// An operator, who wants another attempt whatever the records say.
    Again,
}

impl Trigger {
    pub(super) fn is_manual(self) -> bool {
        matches!(self, Trigger::Manual | Trigger::Again)
    }
}

/// What the records say about a period.
pub(super) enum Verdict {
    Due,
    /// This attempt may be retried after a delay.
    Delayed {
        failed: RunRecord,
        delay: Duration,
    },
    /// This record makes another attempt unnecessary.
    Done(RunRecord),
    /// The period has no final record, but this start must not run it.
    Barred(Bar),
}

/// Why a start must not run its period.
#[derive(Clone, Copy)]
pub(super) enum Bar {
    Paused,
    /// A catch-up is later than its limit.
    TooLate,
    /// A catch-up is for a time at which the job had another schedule.
    BeforeEdit,
    /// A start by hand is for a time whose record may have been dropped.
    Forgotten,
}

/// The settings of one start, and what it has done so far.
pub(super) struct Rules {
    pub(super) id: RunId,
    pub(super) trigger: Trigger,
    pub(super) retries: Retries,
    /// The time by which the period was chosen.
    pub(super) started_at: SystemTime,
    /// The next planned time, at which a start on a schedule gives up. A start by hand has none.
    pub(super) ends_at: Option<SystemTime>,
    /// The records that this start has tried to write. They may be stored, but their work never began.
    pub(super) unconfirmed: Vec<RunRecord>,
    /// The attempt whose retry delay this start has waited out.
    pub(super) delayed_after: Option<u32>,
}

impl Rules {
    /// `Done` and `Barred` hold for any reader. The others hold only for the holder of the lock, to whom a running
    /// attempt is an abandoned one.
    pub(super) fn verdict(&self, contents: &Contents, now: SystemTime) -> Verdict {
        if self.trigger == Trigger::Again {
            return Verdict::Due;
        }
        let latest = self.latest(&contents.runs);
        if let Some(run) = latest
            && run.is_final(self.retries.attempts)
        {
            return Verdict::Done(run.clone());
        }
        if self.is_paused(contents, now) {
            return Verdict::Barred(Bar::Paused);
        }
        let Some(run) = latest else {
            return match self.bar_of_first_attempt(&contents.runs, now) {
                Some(bar) => Verdict::Barred(bar),
                None => Verdict::Due,
            };
        };
        // A wrong clock on the other host can change the delay only within these bounds.
        let elapsed = now.duration_since(record::from_unix_millis(run.ended_ms())).unwrap_or_default();
        let delay = self.retries.delay.saturating_sub(elapsed);
        if delay.is_zero() || self.delayed_after == Some(run.attempt) {
            return Verdict::Due;
        }
        Verdict::Delayed { failed: run.clone(), delay }
    }

    /// The record that decides whether the period needs another attempt. Version 0.1.0 may have written several.
    pub(super) fn latest<'r>(&self, runs: &'r [RunRecord]) -> Option<&'r RunRecord> {
        let counts = |run: &&RunRecord| match run.outcome {
            RunOutcome::Missed => false,
            RunOutcome::Skipped => !self.trigger.is_manual(),
            _ => !self.is_unconfirmed(run),
        };
        let of_period = runs.iter().filter(counts).filter(|run| self.id.matches(run));
        of_period.max_by_key(|run| run.is_final(self.retries.attempts))
    }

    /// True for a record that this start wrote without getting a confirmation.
    pub(super) fn is_unconfirmed(&self, run: &RunRecord) -> bool {
        // The holder alone is not enough, because `as_holder` gives earlier starts the same one.
        self.unconfirmed.iter().any(|own| own.is(run))
    }

    /// True during a pause, and afterwards for the planned times that fell into it.
    pub(super) fn is_paused(&self, contents: &Contents, now: SystemTime) -> bool {
        if self.trigger.is_manual() {
            return false;
        }
        if contents.pauses.active(record::unix_millis(now)).is_some() {
            return true;
        }
        // A calendar period has no planned time, so it can still run when the pause is over.
        if self.ends_at.is_none() {
            return false;
        }
        let Some(interval) = self.id.interval() else { return false };
        let planned_ms = record::unix_millis(interval.start);
        contents.pauses.during(planned_ms..=planned_ms).is_some()
    }

    /// Checks a start for an earlier time, by a catch-up or by hand, in a period without a run.
    fn bar_of_first_attempt(&self, runs: &[RunRecord], now: SystemTime) -> Option<Bar> {
        let RunId::Planned(schedule, interval) = &self.id else { return None };
        if matches!(self.trigger, Trigger::Regular | Trigger::Again) {
            return None;
        }
        let mut others = runs.to_vec();
        let own = identity::take_runs_of(schedule, &mut others);

        if let Trigger::CatchUp { max_lateness } = self.trigger {
            if is_edited(&own, &others, interval.start) {
                return Some(Bar::BeforeEdit);
            }
            let lateness = now.duration_since(interval.start).unwrap_or_default();
            return if lateness > max_lateness { Some(Bar::TooLate) } else { None };
        }

        // Old records are dropped only from a full list.
        let is_full = runs.iter().filter(|run| run.was_started()).count() >= RunRecord::KEPT;
        let oldest = own.iter().find(|run| run.was_started());
        let is_older = oldest.is_some_and(|oldest| interval.end <= oldest.started());
        let is_known_not_to_have_run = own.iter().any(|run| self.id.matches(run));
        if is_full && is_older && !is_known_not_to_have_run { Some(Bar::Forgotten) } else { None }
    }
}

/// True if the schedule with the records `own` may have replaced another after the time `planned`.
fn is_edited(own: &[RunRecord], others: &[RunRecord], planned: SystemTime) -> bool {
    let mut of_schedules = others.iter().filter(|run| run.period_end_ms.is_some());
    // A host whose clock is behind may ask for an earlier time than the one that dates the edit.
    let earlier = own.iter().filter(|run| run.scheduled_time() <= Some(planned));
    match earlier.map(|run| run.started_ms).max() {
        None => of_schedules.next().is_some(),
        // A skipped record dates an edit. If this schedule has not been used since, that edit is being undone.
        Some(last_use_ms) => of_schedules.any(|run| run.outcome == RunOutcome::Skipped && run.started_ms > last_use_ms),
    }
}
