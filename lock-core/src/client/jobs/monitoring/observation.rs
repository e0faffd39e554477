//! [`Observation`]: a job's stored text at one time, and what single records and locks mean then.

use std::time::{Duration, SystemTime};

use super::status::{DueRun, JobState};
use crate::client::jobs::records::format::Contents;
use crate::client::jobs::records::record::{self, RunOutcome, RunRecord};
use crate::client::jobs::schedules::definition::Definition;

/// How long after the end of a run the one that it delayed may need to record its start.
const HANDOVER_TIME: Duration = Duration::from_secs(5);

pub(in crate::client::jobs) struct Observation<'a> {
    pub(in crate::client::jobs) contents: &'a Contents,
    /// The time before the records were read, so that a slow store makes no run look late.
    pub(in crate::client::jobs) now: SystemTime,
    /// The time after they were read, so that a slow store puts no run in the future.
    pub(in crate::client::jobs) read_at: SystemTime,
    /// How long after its planned time a run may start, if its schedule does not say.
    pub(in crate::client::jobs) grace: Option<Duration>,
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
            is_superseded: false,
        }
    }

    /// True if the run of the current period is late only because a lock is held.
    ///
    /// Say an hourly job's run of 9:00 lasts until 10:20. The run of 10:00 is then waiting, and not missed, until it
    /// starts at 10:20.
    pub(super) fn is_waiting(&self, definition: &Definition, due: &DueRun) -> bool {
        if due.state != JobState::Missed {
            return false;
        }
        // A start that waits for the lock notes that in the definition.
        if definition.waiting_until_ms > Some(record::unix_millis(self.now)) {
            return true;
        }
        // A loop that is busy with its previous run has not started this one, and so has noted nothing.
        if self.runs_in_the_way(due).next().is_some() {
            return true;
        }
        // When that run ends, the loop needs a moment to record the next start.
        let was_just_in_the_way = |run: &RunRecord| {
            let ended = record::from_unix_millis(run.ended_ms());
            (run.started()..ended).contains(&due.since) && self.now < ended + HANDOVER_TIME
        };
        due.run.is_none() && self.contents.runs.iter().any(was_just_in_the_way)
    }

    /// True for a miss whose cause, a run of any schedule, still holds the lock. The run of a later planned time among
    /// `due_runs` is no such cause.
    pub(super) fn is_blocked(&self, problem: &DueRun, due_runs: &[DueRun]) -> bool {
        if problem.state != JobState::Missed {
            return false;
        }
        let later: Vec<_> = due_runs.iter().take_while(|due| due.period != problem.period).collect();
        self.runs_in_the_way(problem).any(|run| !later.iter().any(|due| due.has_record(run)))
    }

    /// The runs that had begun when `due` became late, and have not ended.
    fn runs_in_the_way(&self, due: &DueRun) -> impl Iterator<Item = &RunRecord> {
        let late_since = due.since;
        self.contents.runs.iter().filter(move |run| run.outcome == RunOutcome::Running && run.started() <= late_since)
    }
}
