//! What an operator can do about a run that failed or was missed.

use leasehold::scheduling::{DueRun, JobState, JobStatus};
use leasehold::{RunOutcome, RunRecord, Schedule};

pub(super) fn remedy(job: &JobStatus, due: &DueRun) -> Option<String> {
    if job.state == JobState::Blocked {
        return Some("another process or an earlier run still holds the lock; see `leasehold status`".to_owned());
    }
    if job.runs.iter().any(|run| run.outcome == RunOutcome::Running) {
        return None;
    }
    let schedule = job.schedule.as_ref()?;
    let period = &due.period;
    if !is_planned_by(schedule, due) {
        return Some(remedy_before_change(due));
    }
    Some(match due.state {
        JobState::Failed => format!("to repeat it, add --at {period} --again to the job's `leasehold run`"),
        _ => format!(
            "to run it now, add --at {period} to the job's `leasehold run`; if this schedule is no longer used, run \
             `leasehold jobs retire` with the job's name and --schedule '{schedule}'"
        ),
    })
}

/// False for a time of an earlier schedule or zone, which `--at` refuses on the job's current line.
pub(super) fn is_planned_by(schedule: &Schedule, due: &DueRun) -> bool {
    let recorded = due.run.as_ref().and_then(RunRecord::scheduled_time);
    let Some(time) = recorded.or(due.scheduled_time) else { return true };
    schedule.period_of_start(time).is_ok_and(|period| period.start == time)
}

pub(super) fn remedy_before_change(due: &DueRun) -> String {
    let mut settings = "its earlier --schedule and --time-zone".to_owned();
    if let Some(run) = &due.run
        && let Some(schedule) = &run.schedule
        && let Some(zone) = &run.time_zone
    {
        settings = format!("--schedule '{schedule}' --time-zone {zone}");
    }
    let again = if due.state == JobState::Failed { " --again" } else { "" };
    format!(
        "to run it now, use the job's `leasehold run` with {settings}, and add --at {}{again}; if that schedule was \
         replaced, `leasehold jobs retire` with its --schedule dismisses the run",
        due.period
    )
}
