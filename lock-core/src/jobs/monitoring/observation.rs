//! [`Observation`]: a job's stored text at one time, and what single records and locks mean then.

use std::time::{Duration, SystemTime};

use super::status::{DueRun, JobState};
use crate::jobs::records::format::Contents;
use crate::jobs::records::record::{self, RunOutcome, RunRecord};
use crate::jobs::schedules::definition::Definition;

/// How long after the end of a run the one that it delayed may need to record its start.
const HANDOVER_TIME: Duration = Duration::from_secs(5);

pub(in crate::jobs) struct Observation<'a> {
    pub(in crate::jobs) contents: &'a Contents,
    /// The time before the records were read, so that a slow store makes no run look late.
    pub(in crate::jobs) now: SystemTime,
    /// The time after they were read, so that a slow store puts no run in the future.
    pub(in crate::jobs) read_at: SystemTime,
    /// How long after its planned time a run may start, if its schedule does not say.
    pub(in crate::jobs) grace: Option<Duration>,
}

impl Observation<'_> {
    pub(super) fn is_past(&self, run: &RunRecord) -> bool {
        run.is_past(self.read_at)
    }

    pub(super) fn due_run(&self, run: &RunRecord) -> DueRun {
        let state = match run.outcome {
            RunOutcome::Succeeded => JobState::Succeeded,
            // A retry replaces the record of the failure, but does not end it.
            RunOutcome::Running if run.attempt > 1 && !run.repeats_success => JobState::Failed,
            RunOutcome::Running => JobState::Running,
            RunOutcome::Failed | RunOutcome::Abandoned => JobState::Failed,
            RunOutcome::Missed => JobState::Missed,
            RunOutcome::Skipped => JobState::Skipped,
        };
        let since = if run.outcome == RunOutcome::Abandoned {
            // Nobody recorded its end, but that was before the next run began.
            let later =
                self.contents.runs.iter().filter(|other| other.was_started() && other.started_ms > run.started_ms);
            later.map(RunRecord::started).min().unwrap_or(self.now)
        } else {
            record::from_unix_millis(run.ended_ms())
        };
        DueRun {
            period: run.period.clone(),
            scheduled_time: run.scheduled_time(),
            state,
            run: Some(run.clone()),
            since,
            is_waiting: false,
            term: None,
            is_replaced: false,
        }
    }

    /// True if the run of the current period is late only because a lock is held.
    pub(super) fn is_waiting(&self, definition: &Definition, due: &DueRun) -> bool {
        let has_waiter = definition.waiting_until_ms > Some(record::unix_millis(self.now));
        // A loop that is busy with its previous run has not started this one, and so has not noted that it waits.
        let was_just_blocking = |run: &RunRecord| {
            let ended = record::from_unix_millis(run.ended_ms());
            (run.started()..ended).contains(&due.since) && self.now < ended + HANDOVER_TIME
        };
        let is_next =
            self.is_blocked(due, &[]) || (due.run.is_none() && self.contents.runs.iter().any(was_just_blocking));
        due.state == JobState::Missed && (has_waiter || is_next)
    }

    /// True for a miss whose cause, a run of any schedule, still holds the lock.
    pub(super) fn is_blocked(&self, problem: &DueRun, due_runs: &[DueRun]) -> bool {
        if problem.state != JobState::Missed {
            return false;
        }
        let later: Vec<_> = due_runs.iter().take_while(|due| due.period != problem.period).collect();
        self.contents.runs.iter().any(|run| {
            let was_running = run.outcome == RunOutcome::Running && run.started() <= problem.since;
            was_running && !later.iter().any(|due| due.has_record(run))
        })
    }
}
