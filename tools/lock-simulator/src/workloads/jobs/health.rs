//! The rules that compare a monitor's answer with what really ran: no false health, and no false alarm.

use std::time::{Duration, SystemTime};

use lock_core::{DueRun, JobState, JobStatus, RunRecord};

use super::ledger::{
    Attempt, Ledger, ROUNDING, SAW_DROPPED, SAW_FAILURE, SAW_FUTURE, SAW_MISS, SAW_NEW, SAW_PAUSE, period_of,
    planned_times,
};
use crate::failure::assert_progress;

/// A record that is further ahead than this is reported as coming from the future.
const FUTURE: Duration = Duration::from_secs(60);
/// The two histories of a name share its records, so they reach back at least this many periods of any schedule.
const ALWAYS_KEPT: u32 = RunRecord::KEPT as u32 / 4;

fn period_of_status(status: &JobStatus) -> Duration {
    period_of(&status.schedule.as_ref().unwrap().to_string())
}

/// A status also lists the times of the schedule that it replaced.
fn period_of_due(due: &DueRun) -> Duration {
    match &due.run {
        Some(run) => period_of(run.schedule.as_ref().unwrap()),
        // A time without a record is listed after half of its period.
        None => 2 * due.since.duration_since(due.scheduled_time.unwrap()).unwrap(),
    }
}

impl Ledger {
    /// Checks the answer to a monitor that asked at `asked_at`.
    pub(super) fn check_health(&self, statuses: &[JobStatus], asked_at: SystemTime) {
        if self.settings.second_period.is_none() {
            let active = statuses.iter().filter(|status| status.next_run.is_some());
            assert_progress!(active.count() <= 1, "the name has got a second schedule");
        }
        for &period in self.first_used_at.keys() {
            let status = statuses.iter().find(|status| period_of_status(status) == period);
            if period == self.settings.period && self.may_be_edited() {
                let confirmed_at = self.replacement.and_then(|replacement| replacement.confirmed_at);
                let is_confirmed = confirmed_at.is_some_and(|time| time < asked_at);
                assert_progress!(!is_confirmed || status.is_none(), "a replaced schedule is still monitored");
                if is_confirmed {
                    self.check_inherited_failure(statuses, asked_at);
                }
                continue;
            }
            let Some(from) = self.monitored_from(period, asked_at) else { continue };
            let status = status.expect("a schedule that was declared or has run is not listed");
            for planned in planned_times(period, from, asked_at) {
                self.check_planned_time(status, period, planned, asked_at);
            }
        }
        for status in statuses {
            self.check_alarms(status, asked_at);
            if status.state == JobState::New {
                self.world.timeline.reach(SAW_NEW);
            }
        }
    }

    /// Checks that the replacement has not ended a failure of the first schedule.
    fn check_inherited_failure(&self, statuses: &[JobStatus], asked_at: SystemTime) {
        let edited = self.settings.edited_period;
        let successor =
            statuses.iter().find(|status| period_of_status(status) == edited).expect("no successor is listed");
        let history = || self.attempts.iter().filter(|attempt| self.is_in_history(attempt.period, edited));
        for failed in history().filter(|attempt| attempt.planned < asked_at && self.is_recorded(attempt, asked_at)) {
            let from = failed.planned - self.settings.period / 2;
            let has_success = history().any(|other| other.has_succeeded && other.planned > from);
            assert_progress!(
                has_success || !successor.state.is_healthy(),
                "after a failure, the job is {}",
                successor.state
            );
        }
    }

    /// The time after which every planned time of this schedule is certainly due.
    fn monitored_from(&self, period: Duration, asked_at: SystemTime) -> Option<SystemTime> {
        if let Some(&declared_at) = self.declared_at.get(&period) {
            return if declared_at < asked_at { Some(declared_at) } else { None };
        }
        let is_first = |attempt: &&Attempt| {
            let is_past = attempt.started_at < asked_at && attempt.planned < attempt.started_at + FUTURE;
            attempt.period == period && !attempt.is_manual && is_past
        };
        let first = self.attempts.iter().find(is_first)?;
        Some(first.started_at.max(first.planned))
    }

    /// Checks that each reported problem is real, and that the job is unhealthy only for one that still stands.
    fn check_alarms(&self, status: &JobStatus, asked_at: SystemTime) {
        let mut has_open_problem = false;
        // The latest problem may be too old to be listed.
        let problems = status.due_runs.iter().chain(status.problem_since(self.began_at));
        for due in problems.filter(|due| !due.state.is_healthy()) {
            let period = period_of_due(due);
            let planned = due.scheduled_time.unwrap();
            let context = format!("the run for {} of every {period:?} is shown as {}", due.period, due.state);
            if due.state == JobState::Missed {
                let has_started = self.attempts_of(period, planned).any(|attempt| attempt.started_at < asked_at);
                assert_progress!(!has_started, "although it started, {context}");
            }
            if due.run.is_none() {
                assert_progress!(planned + period / 2 <= self.world.date(), "within its grace, {context}");
                // Only a moved run can make a time before the first use due.
                let reach = if period == self.settings.edited_period { period } else { ROUNDING };
                let is_in_use = planned + reach + self.settings.clock_error >= self.first_used_at[&period];
                assert_progress!(is_in_use, "before its schedule existed, {context}");
            }
            let ends_problem = |other: &Attempt| {
                let is_own = other.period == period && other.planned >= planned;
                let is_successor = other.period == period_of_status(status) && other.planned > planned;
                let is_later = (is_own || is_successor) && other.planned < asked_at;
                is_later
                    && other.has_succeeded
                    && self.is_recorded(other, asked_at)
                    && !self.is_repeated(other.period, other.planned)
                    && !self.has_repeated_predecessor(other.period, other.planned)
            };
            has_open_problem |= !self.attempts.iter().any(ends_problem);
        }
        if status.future_run.is_some() {
            assert_progress!(self.settings.clock_error > FUTURE, "a run is reported as coming from the future");
            assert_progress!(!status.state.is_healthy(), "a job with a run from the future is {}", status.state);
            self.world.timeline.reach(SAW_FUTURE);
        } else {
            assert_progress!(
                status.state.is_healthy() || has_open_problem,
                "without a problem, the job is {}",
                status.state
            );
        }
    }

    /// Checks that a planned time is shown as what it was, and that its problem stands until a later success.
    fn check_planned_time(&self, status: &JobStatus, period: Duration, planned: SystemTime, asked_at: SystemTime) {
        let timeline = &self.world.timeline;
        let due =
            status.due_runs.iter().find(|due| due.scheduled_time == Some(planned) && period_of_due(due) == period);
        let is_substitute = |run: &RunRecord| {
            let run_period = period_of(run.schedule.as_ref().unwrap());
            run.attempt > 0 && self.stands_for(run_period, run.scheduled_time().unwrap(), period, planned)
        };
        if due.is_none() && status.runs.iter().any(is_substitute) {
            return;
        }
        let mark = due.map(|due| due.state);
        let has_record = due.is_some_and(|due| due.run.is_some());
        let offset = planned.duration_since(self.began_at).unwrap();
        let context = format!(
            "the run planned at {offset:?} of every {period:?} is shown as {mark:?}, and its job as {}",
            status.state
        );

        let is_old = planned + ALWAYS_KEPT * period < asked_at && self.attempts.len() > RunRecord::KEPT / 2;
        if due.is_none() && is_old {
            timeline.reach(SAW_DROPPED);
            let may_be_excused = self.pause.is_some() || self.may_be_edited();
            if !may_be_excused && self.attempts_of(period, planned).next().is_none() {
                assert_progress!(status.problem_since(planned).is_some(), "no problem is reported, although {context}");
            }
            return;
        }
        match self.attempts_of(period, planned).next_back() {
            // The operator's attempt may have a record before its work begins.
            Some(last) if last.has_succeeded && self.is_repeated(period, planned) => return,
            Some(last) if !self.is_recorded(last, asked_at) => return,
            Some(last) if last.has_succeeded => {
                assert_progress!(mark == Some(JobState::Succeeded), "although it succeeded, {context}");
                return;
            }
            Some(_) if self.is_repeated(period, planned) && mark == Some(JobState::Running) => return,
            Some(_) => {
                assert_progress!(mark == Some(JobState::Failed), "although it failed, {context}");
                if status.due_runs[0].state == JobState::Running {
                    timeline.reach(SAW_FAILURE);
                }
            }
            None if asked_at < planned + period / 2 => return,
            // Its work is about to begin.
            None if has_record && mark == Some(JobState::Running) => return,
            None => {
                if !has_record && let Some(pause) = self.pause {
                    if pause.covers(planned) && pause.confirmed_at.is_some_and(|time| time < asked_at) {
                        assert_progress!(mark == Some(JobState::Skipped), "although it was paused, {context}");
                        timeline.reach(SAW_PAUSE);
                    }
                    // The pause may have turned away a start that was still waiting.
                    let is_near_pause =
                        pause.from < planned + period + self.settings.clock_error && planned < pause.until;
                    if is_near_pause && mark == Some(JobState::Skipped) {
                        return;
                    }
                }
                // A record whose work never began shows as a failure.
                assert_progress!(mark.is_some_and(|mark| !mark.is_healthy()), "although it was missed, {context}");
                timeline.reach(SAW_MISS);
            }
        }

        let has_come = |time| time <= self.world.date() + FUTURE;
        let is_later_success = |other: &Attempt| {
            self.is_in_history(other.period, period)
                && other.planned > planned
                && has_come(other.planned)
                && other.has_succeeded
        };
        assert_progress!(
            !status.state.is_healthy() || self.attempts.iter().any(is_later_success),
            "without a success, {context}"
        );
    }
}
