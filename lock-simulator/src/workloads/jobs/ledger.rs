//! [`Ledger`]: what really ran, and the rules that compare it with the settings and with what the monitor is told.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use lock_core::{JobState, JobStatus, RunRecord, Schedule};

use crate::process::{Phase, Process};
use crate::timeline::RarePath;
use crate::world::World;

const RETRIED: RarePath = RarePath::Named("a failed run was retried");
const REPEATED: RarePath = RarePath::Named("a run was repeated by hand");
const SAW_MISS: RarePath = RarePath::Named("a monitor saw a missed run");
const SAW_FAILURE: RarePath = RarePath::Named("a monitor saw a failure during a later run");
const SAW_PAUSE: RarePath = RarePath::Named("a pause skipped a planned time");
const SAW_EDIT: RarePath = RarePath::Named("an edited schedule was not caught up");
const SAW_FUTURE: RarePath = RarePath::Named("a monitor saw a run from the future");
pub(super) const RARE_PATHS: &[RarePath] = &[RETRIED, REPEATED, SAW_MISS, SAW_FAILURE, SAW_PAUSE, SAW_EDIT, SAW_FUTURE];

/// A record that is further ahead than this is reported as coming from the future.
const FUTURE: Duration = Duration::from_secs(60);
/// Records and pauses keep whole milliseconds.
const ROUNDING: Duration = Duration::from_millis(2);

#[derive(Clone, Copy)]
pub(super) struct Settings {
    pub(super) period: Duration,
    pub(super) edited_period: Duration,
    pub(super) attempts: u32,
    /// The most by which a host's clock is wrong, in either direction.
    pub(super) clock_error: Duration,
}

#[derive(Clone, Copy)]
pub(super) struct Pause {
    pub(super) from: SystemTime,
    pub(super) until: SystemTime,
    pub(super) confirmed_at: Option<SystemTime>,
    pub(super) resumed_at: Option<SystemTime>,
}

impl Pause {
    /// True if the pause, once it is confirmed, certainly includes this planned time.
    fn covers(&self, planned: SystemTime) -> bool {
        self.from <= planned && planned + ROUNDING < self.until.min(self.resumed_at.unwrap_or(self.until))
    }
}

/// One start of the work. All times are true ones.
struct Attempt {
    /// The period of its schedule, which identifies that schedule.
    period: Duration,
    planned: SystemTime,
    number: u32,
    is_manual: bool,
    process: Arc<Process>,
    started_at: SystemTime,
    ended_at: Option<SystemTime>,
    has_succeeded: bool,
}

pub(super) struct Ledger {
    world: Arc<World>,
    settings: Settings,
    began_at: SystemTime,
    attempts: Vec<Attempt>,
    edited_at: Option<SystemTime>,
    pub(super) pause: Option<Pause>,
    /// The planned time of the first schedule that the operator runs again.
    pub(super) repeated: Option<SystemTime>,
}

pub(super) fn latest_planned_time(time: SystemTime, period: Duration) -> SystemTime {
    let seconds = time.duration_since(UNIX_EPOCH).unwrap().as_secs();
    UNIX_EPOCH + Duration::from_secs(seconds - seconds % period.as_secs())
}

/// The planned times after `after`, up to and including `last`.
fn planned_times(period: Duration, after: SystemTime, last: SystemTime) -> impl Iterator<Item = SystemTime> {
    let first = latest_planned_time(after, period) + period;
    std::iter::successors(Some(first), move |time| Some(*time + period)).take_while(move |time| *time <= last)
}

fn period_of(schedule: &str) -> Duration {
    Duration::from_secs(schedule.trim_end_matches('s').parse().unwrap())
}

impl Ledger {
    pub(super) fn new(world: Arc<World>, settings: Settings) -> Ledger {
        let began_at = world.date() - world.now();
        Ledger { world, settings, began_at, attempts: Vec::new(), edited_at: None, pause: None, repeated: None }
    }

    pub(super) fn note_edit(&mut self) {
        self.edited_at.get_or_insert(self.world.date());
    }

    /// Checks that this run was allowed to start, and returns its index.
    pub(super) fn note_start(&mut self, record: &RunRecord, process: &Arc<Process>, is_manual: bool) -> usize {
        let attempt = Attempt {
            period: period_of(record.schedule.as_ref().unwrap()),
            planned: record.scheduled_time().unwrap(),
            number: record.attempt,
            is_manual,
            process: process.clone(),
            started_at: self.world.date(),
            ended_at: None,
            has_succeeded: false,
        };
        self.check_attempt_limit(&attempt);
        if !is_manual {
            self.check_pause_and_edit(&attempt, record);
        }
        self.attempts.push(attempt);
        self.attempts.len() - 1
    }

    pub(super) fn note_end(&mut self, index: usize, has_succeeded: bool) {
        self.attempts[index].ended_at = Some(self.world.date());
        self.attempts[index].has_succeeded = has_succeeded;
    }

    fn check_attempt_limit(&self, attempt: &Attempt) {
        let number = attempt.number;
        let earlier: Vec<_> = self.attempts_of(attempt.period, attempt.planned).collect();
        assert!(earlier.iter().all(|other| other.number != number), "attempt {number} started twice");
        if attempt.is_manual && self.is_repeated(attempt.period, attempt.planned) {
            if !earlier.is_empty() {
                self.world.timeline.reach(REPEATED);
            }
            return;
        }
        assert!((1..=self.settings.attempts).contains(&number), "attempt {number} exceeds the limit");
        for other in earlier {
            assert!(!other.has_succeeded || !self.is_reliable(other), "a run was retried after its success");
            self.world.timeline.reach(RETRIED);
        }
    }

    fn check_pause_and_edit(&self, attempt: &Attempt, record: &RunRecord) {
        let clock_error = self.settings.clock_error;
        // A run may be recorded a little before its planned time. From then on it is in progress, and ignores a pause.
        let decided_at = attempt.planned.min(record.started());
        if let Some(pause) = self.pause
            && pause.confirmed_at.is_some_and(|confirmed_at| confirmed_at + clock_error < decided_at)
        {
            assert!(!pause.covers(attempt.planned), "a planned time ran during a pause");
        }
        if let Some(edited_at) = self.edited_at
            && attempt.period == self.settings.edited_period
            && self.attempts.first().is_some_and(|first| first.started_at < edited_at)
        {
            assert!(attempt.planned + clock_error + ROUNDING >= edited_at, "a time from before the edit was caught up");
        }
    }

    /// Checks the answer to a monitor that asked at `asked_at`.
    pub(super) fn check_health(&self, statuses: &[JobStatus], asked_at: SystemTime) {
        for period in [self.settings.period, self.settings.edited_period] {
            // A job is monitored from its first run on.
            let is_first = |attempt: &&Attempt| {
                let is_past = attempt.started_at < asked_at && attempt.planned < attempt.started_at + FUTURE;
                attempt.period == period && !attempt.is_manual && is_past
            };
            let Some(first) = self.attempts.iter().find(is_first) else { continue };
            let is_own = |schedule: &Schedule| period_of(&schedule.to_string()) == period;
            let status = statuses.iter().find(|status| status.schedule.as_ref().is_some_and(is_own));
            let status = status.expect("a schedule that has run is not listed");

            let small_error =
                if self.settings.clock_error < FUTURE { self.settings.clock_error } else { Duration::ZERO };
            for planned in planned_times(period, first.started_at + small_error, asked_at) {
                self.check_planned_time(status, period, planned, asked_at);
            }
        }
        for status in statuses {
            if status.future_run.is_some() {
                assert!(self.settings.clock_error > FUTURE, "a run is reported as coming from the future");
                assert!(!status.state.is_healthy(), "a job with a run from the future is {}", status.state);
                self.world.timeline.reach(SAW_FUTURE);
            }
            if status.due_runs.iter().any(|due| due.state == JobState::Skipped && due.run.is_some()) {
                assert!(self.edited_at.is_some(), "a run was skipped for an edit that never happened");
                self.world.timeline.reach(SAW_EDIT);
            }
        }
    }

    fn check_planned_time(&self, status: &JobStatus, period: Duration, planned: SystemTime, asked_at: SystemTime) {
        let timeline = &self.world.timeline;
        let due = status.due_runs.iter().find(|due| due.scheduled_time == Some(planned));
        let mark = due.map(|due| due.state);
        let has_record = due.is_some_and(|due| due.run.is_some());
        let offset = planned.duration_since(self.began_at).unwrap();
        let context = format!("the run planned at {offset:?} is shown as {mark:?}, and its job as {}", status.state);

        match self.attempts_of(period, planned).next_back() {
            // The operator's attempt may have a record before its work begins.
            Some(last) if last.has_succeeded && self.is_repeated(period, planned) => return,
            Some(last) if !self.is_recorded(last, asked_at) => return,
            Some(last) if last.has_succeeded => {
                assert!(mark == Some(JobState::Succeeded), "although it succeeded, {context}");
                return;
            }
            Some(_) if self.is_repeated(period, planned) && mark == Some(JobState::Running) => return,
            Some(_) => {
                assert!(mark == Some(JobState::Failed), "although it failed, {context}");
                if status.due_runs[0].state == JobState::Running {
                    timeline.reach(SAW_FAILURE);
                }
            }
            None if asked_at < planned + period / 2 => return,
            // Its work is about to begin, or it was planned before an edit.
            None if has_record && matches!(mark, Some(JobState::Running | JobState::Skipped)) => return,
            None => {
                if let Some(pause) = self.pause.filter(|_| !has_record) {
                    if pause.covers(planned) && pause.confirmed_at.is_some_and(|time| time < asked_at) {
                        assert!(mark == Some(JobState::Skipped), "although it was paused, {context}");
                        timeline.reach(SAW_PAUSE);
                    }
                    let is_near_pause = pause.from < planned + period / 2 + ROUNDING && planned < pause.until;
                    if is_near_pause && mark == Some(JobState::Skipped) {
                        return;
                    }
                }
                // A record whose work never began shows as a failure.
                assert!(mark.is_some_and(|mark| !mark.is_healthy()), "although it was missed, {context}");
                timeline.reach(SAW_MISS);
            }
        }

        let is_later_success =
            |other: &Attempt| other.period == period && other.planned > planned && other.has_succeeded;
        assert!(
            !status.state.is_healthy() || self.attempts.iter().any(is_later_success),
            "without a success, {context}"
        );
    }

    /// Checks that every planned time between these two times of the run was started.
    pub(super) fn check_progress(&self, from: Duration, end: Duration) {
        let period = if self.edited_at.is_some() { self.settings.edited_period } else { self.settings.period };
        for planned in planned_times(period, self.began_at + from, self.began_at + end - period) {
            let offset = planned.duration_since(self.began_at).unwrap();
            assert!(self.attempts_of(period, planned).next().is_some(), "nobody started the run planned at {offset:?}");
        }
    }

    fn attempts_of(&self, period: Duration, planned: SystemTime) -> impl DoubleEndedIterator<Item = &Attempt> {
        self.attempts.iter().filter(move |attempt| attempt.period == period && attempt.planned == planned)
    }

    fn is_repeated(&self, period: Duration, planned: SystemTime) -> bool {
        period == self.settings.period && self.repeated == Some(planned)
    }

    /// True if nothing can have kept the attempt's outcome from the store.
    fn is_reliable(&self, attempt: &Attempt) -> bool {
        let started = attempt.started_at.duration_since(self.began_at).unwrap();
        attempt.process.phase() == Phase::Running && self.world.is_healthy_since(&attempt.process, started)
    }

    fn is_recorded(&self, attempt: &Attempt, time: SystemTime) -> bool {
        let write_time = self.world.scenario.ttl / 2;
        self.is_reliable(attempt) && attempt.ended_at.is_some_and(|ended_at| ended_at + write_time < time)
    }
}
