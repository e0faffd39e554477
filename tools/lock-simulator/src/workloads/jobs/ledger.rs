//! [`Ledger`]: what really ran, and the rules that compare it with the settings.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use lock_core::{Period, RunRecord, Schedule};

use crate::failure::{assert_progress, assert_safe};
use crate::process::{Phase, Process};
use crate::timeline::RarePath;
use crate::world::World;

const RETRIED: RarePath = RarePath::Named("a failed run was retried");
const REPEATED: RarePath = RarePath::Named("a run was repeated by hand");
pub(super) const SAW_MISS: RarePath = RarePath::Named("a monitor saw a missed run");
pub(super) const SAW_FAILURE: RarePath = RarePath::Named("a monitor saw a failure during a later run");
pub(super) const SAW_PAUSE: RarePath = RarePath::Named("a pause skipped a planned time");
pub(super) const SAW_NEW: RarePath = RarePath::Named("a monitor saw a schedule before its first run");
pub(super) const SAW_DROPPED: RarePath = RarePath::Named("a monitor saw a job that had dropped records");
pub(super) const BLOCKED: RarePath = RarePath::Named("a blocked start was recorded as missed");
pub(super) const CAUGHT_UP: RarePath = RarePath::Named("a run was caught up after all hosts were down");
pub(super) const SAW_FUTURE: RarePath = RarePath::Named("a monitor saw a run from the future");
pub(super) const RARE_PATHS: &[RarePath] =
    &[RETRIED, REPEATED, SAW_MISS, SAW_FAILURE, SAW_PAUSE, SAW_NEW, SAW_DROPPED, BLOCKED, CAUGHT_UP, SAW_FUTURE];

/// Records and pauses keep whole milliseconds.
pub(super) const ROUNDING: Duration = Duration::from_millis(2);

#[derive(Clone, Copy)]
pub(super) struct Settings {
    pub(super) period: Duration,
    pub(super) edited_period: Duration,
    /// The period of a second schedule that the name has from the beginning. An edit then ends neither.
    pub(super) second_period: Option<Duration>,
    pub(super) catches_up: bool,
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
    pub(super) fn covers(&self, planned: SystemTime) -> bool {
        self.from <= planned && planned + ROUNDING < self.until.min(self.resumed_at.unwrap_or(self.until))
    }
}

/// The operator's declaration that the edited schedule replaces the first.
#[derive(Clone, Copy)]
pub(super) struct Replacement {
    pub(super) confirmed_at: Option<SystemTime>,
}

/// One start of the work. All times are true ones.
pub(super) struct Attempt {
    /// The period of its schedule, which identifies that schedule.
    pub(super) period: Duration,
    pub(super) planned: SystemTime,
    number: u32,
    pub(super) is_manual: bool,
    process: Arc<Process>,
    pub(super) started_at: SystemTime,
    ended_at: Option<SystemTime>,
    pub(super) has_succeeded: bool,
}

pub(super) struct Ledger {
    pub(super) world: Arc<World>,
    pub(super) settings: Settings,
    pub(super) began_at: SystemTime,
    pub(super) attempts: Vec<Attempt>,
    /// For each schedule, when a process first tried to declare or repeat it.
    pub(super) first_used_at: BTreeMap<Duration, SystemTime>,
    /// When the operator's declaration of a schedule was confirmed.
    pub(super) declared_at: BTreeMap<Duration, SystemTime>,
    pub(super) replacement: Option<Replacement>,
    pub(super) pause: Option<Pause>,
    /// The planned time of the first schedule that the operator runs again.
    pub(super) repeated: Option<SystemTime>,
}

pub(super) fn latest_planned_time(time: SystemTime, period: Duration) -> SystemTime {
    let seconds = time.duration_since(UNIX_EPOCH).unwrap().as_secs();
    UNIX_EPOCH + Duration::from_secs(seconds - seconds % period.as_secs())
}

/// The planned times after `after`, up to and including `last`.
pub(super) fn planned_times(period: Duration, after: SystemTime, last: SystemTime) -> impl Iterator<Item = SystemTime> {
    let first = latest_planned_time(after, period) + period;
    std::iter::successors(Some(first), move |time| Some(*time + period)).take_while(move |time| *time <= last)
}

pub(super) fn period_of(schedule: &str) -> Duration {
    let schedule = Schedule::from(schedule.parse::<Period>().unwrap());
    schedule.next_after(UNIX_EPOCH).unwrap().duration_since(UNIX_EPOCH).unwrap()
}

impl Ledger {
    pub(super) fn new(world: Arc<World>, settings: Settings) -> Ledger {
        let began_at = world.date() - world.now();
        Ledger {
            world,
            settings,
            began_at,
            attempts: Vec::new(),
            first_used_at: BTreeMap::new(),
            declared_at: BTreeMap::new(),
            replacement: None,
            pause: None,
            repeated: None,
        }
    }

    pub(super) fn note_use(&mut self, period: Duration) {
        self.first_used_at.entry(period).or_insert(self.world.date());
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
        assert_safe!(earlier.iter().all(|other| other.number != number), "attempt {number} started twice");
        if attempt.is_manual && self.is_repeated(attempt.period, attempt.planned) {
            if !earlier.is_empty() {
                self.world.timeline.reach(REPEATED);
            }
            return;
        }
        assert_safe!((1..=self.settings.attempts).contains(&number), "attempt {number} exceeds the limit");
        for other in earlier {
            assert_safe!(!other.has_succeeded || !self.is_reliable(other), "a run was retried after its success");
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
            assert_safe!(!pause.covers(attempt.planned), "a planned time ran during a pause");
        }
        if attempt.period == self.settings.period
            && let Some(Replacement { confirmed_at: Some(confirmed_at) }) = self.replacement
        {
            assert_safe!(attempt.number > 1 || decided_at <= confirmed_at + clock_error, "a replaced schedule ran");
        }
        if attempt.period != self.settings.edited_period && attempt.number == 1 {
            let is_known = attempt.planned + clock_error + ROUNDING >= self.first_used_at[&attempt.period];
            assert_safe!(is_known, "a loop caught up a time from before its schedule existed");
        }
        if attempt.period == self.settings.edited_period {
            let edited_at = self.first_used_at[&attempt.period];
            let is_catch_up = attempt.planned + clock_error + ROUNDING < edited_at;
            let half_period = self.settings.period / 2;
            let is_same_run = |other: &Attempt| {
                let is_near =
                    other.planned < attempt.planned + half_period && attempt.planned < other.planned + half_period;
                other.period == self.settings.period && other.started_at < edited_at && is_near
            };
            assert_safe!(
                !is_catch_up || !self.attempts.iter().any(is_same_run),
                "an edit repeated a run of the old schedule"
            );
        }
    }

    /// Checks that every planned time of this schedule after `from`, up to and including `last`, was started.
    pub(super) fn check_progress(&self, period: Duration, from: SystemTime, last: SystemTime) {
        for planned in planned_times(period, from, last) {
            let offset = planned.duration_since(self.began_at).unwrap();
            let has_moved = self.attempts.iter().any(|old| self.stands_for(old.period, old.planned, period, planned));
            assert_progress!(
                has_moved || self.attempts_of(period, planned).next().is_some(),
                "nobody started the run planned at {offset:?} of every {period:?}"
            );
        }
    }

    /// True if the schedule `of` is that of `period`, or may have replaced it.
    pub(super) fn is_in_history(&self, period: Duration, of: Duration) -> bool {
        let is_edit = period == self.settings.period && of == self.settings.edited_period;
        period == of || (is_edit && self.may_be_edited())
    }

    /// True if the edited schedule may have taken the place of the first.
    pub(super) fn may_be_edited(&self) -> bool {
        let is_in_use = self.first_used_at.contains_key(&self.settings.edited_period);
        self.replacement.is_some() || (is_in_use && self.settings.second_period.is_none())
    }

    /// True if a run of the replaced schedule `old` stands for a time of its successor `new`.
    pub(super) fn stands_for(&self, old: Duration, old_time: SystemTime, new: Duration, new_time: SystemTime) -> bool {
        let is_near = old_time < new_time + old / 2 && new_time < old_time + old / 2;
        old != new && self.is_in_history(old, new) && is_near
    }

    pub(super) fn attempts_of(
        &self,
        period: Duration,
        planned: SystemTime,
    ) -> impl DoubleEndedIterator<Item = &Attempt> {
        self.attempts.iter().filter(move |attempt| attempt.period == period && attempt.planned == planned)
    }

    pub(super) fn is_repeated(&self, period: Duration, planned: SystemTime) -> bool {
        period == self.settings.period && self.repeated == Some(planned)
    }

    /// True if the operator runs the time of the replaced schedule again that stands for this one.
    pub(super) fn has_repeated_predecessor(&self, period: Duration, planned: SystemTime) -> bool {
        self.repeated.is_some_and(|old_time| self.stands_for(self.settings.period, old_time, period, planned))
    }

    /// True if nothing can have kept the attempt's outcome from the store.
    fn is_reliable(&self, attempt: &Attempt) -> bool {
        let started = attempt.started_at.duration_since(self.began_at).unwrap();
        attempt.process.phase() == Phase::Running && self.world.is_healthy_since(&attempt.process, started)
    }

    pub(super) fn is_recorded(&self, attempt: &Attempt, time: SystemTime) -> bool {
        let write_time = self.world.scenario.ttl / 2;
        self.is_reliable(attempt) && attempt.ended_at.is_some_and(|ended_at| ended_at + write_time < time)
    }
}
