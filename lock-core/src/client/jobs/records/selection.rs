//! [`Selection`]: which records a job needs least.
//!
//! All schedules of a name share one stored text, which keeps only [64 runs](RunRecord::KEPT). Dropping the oldest
//! record would not do: in three days, an hourly schedule would push out the last run of a weekly one, which would
//! then look missed. A failure could also vanish before a monitor has seen it.
//!
//! A *history* is the records of one schedule and of those that it replaced. Records are first *set aside*, one by one.
//! Those that no monitor reads go first. After them, the history with the most records loses the oldest one that it
//! does not [need](Need).
//!
//! Of the records that were set aside, each history keeps its newest failures, called its *old failures*. They are
//! chosen afterwards, so they take no recent record's place, and a recent failure takes none of theirs. Nothing marks
//! them in the text: the next write sets them aside again.
//!
//! For example, a name has 4 records of a weekly schedule and 60 of an hourly one. The oldest hourly run, that of 01:00,
//! failed, and all others succeeded.
//!
//! 1. The next hourly run adds a 65th record. The hourly history is the longer one, so 01:00 is set aside, although the
//!    weekly records are older. It stays as an old failure, and the text has 65 records.
//! 2. An hour later there are 66, so 01:00 and 02:00 are set aside. 01:00 stays again, and 02:00 is evicted.
//!
//! If the run of 01:00 had been abandoned instead, 02:00 would stay too. An abandoned run has no end time, so monitors
//! date it by the next start.

use std::cmp::Reverse;
use std::time::SystemTime;

use super::record::{RunOutcome, RunRecord};
use crate::client::jobs::schedules::definition::Definitions;

/// What a record is needed for, the least important first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Need {
    /// It only shows a past run.
    Listing,
    /// It decides whether its schedule is healthy.
    Health,
    /// It is one of its schedule's last runs, which prevent repeats.
    LastRun,
}

/// The records of one schedule or history, by their positions in ascending order.
struct Group<'a> {
    /// `None` for the records that name no schedule.
    schedule: Option<&'a str>,
    is_monitored: bool,
    positions: Vec<usize>,
    /// Those that have not been set aside.
    remaining: Vec<usize>,
}

pub(super) struct Selection<'a> {
    runs: &'a [&'a RunRecord],
    /// One for each of `runs`.
    needs: Vec<Need>,
    histories: Vec<Group<'a>>,
    /// Positions, the least needed first.
    set_aside: Vec<usize>,
}

/// What becomes of the records that were set aside, by their positions.
pub(super) struct Surplus {
    /// The least needed first.
    pub(super) evicted: Vec<usize>,
    /// The old failures, and the records that date abandoned runs.
    pub(super) kept: Vec<usize>,
}

impl<'a> Selection<'a> {
    pub(super) fn new(
        runs: &'a [&'a RunRecord],
        definitions: &'a Definitions,
        is_candidate: fn(&RunRecord) -> bool,
    ) -> Selection<'a> {
        let mut schedules = Vec::new();
        for (position, run) in runs.iter().enumerate() {
            if is_candidate(run) {
                group_of(&mut schedules, run.schedule.as_deref()).add(position);
            }
        }

        // The last record's clock is used, so that equal contents always give the same text.
        let now = runs.last().map_or(SystemTime::UNIX_EPOCH, |last| last.started());
        let mut needs = vec![Need::Listing; runs.len()];
        let mut histories = Vec::new();
        for Group { mut schedule, positions, .. } in schedules {
            let mut is_monitored = true;
            if let Some(definition) = schedule.and_then(|text| definitions.get(text)) {
                match definitions.monitored_as(definition) {
                    Some(monitored) => schedule = Some(monitored.text.as_str()),
                    None => is_monitored = false,
                }
            }
            if is_monitored {
                for position in latest_results(runs, &positions, now) {
                    needs[position] = Need::Health;
                }
            }
            for position in last_runs(runs, &positions, now) {
                needs[position] = Need::LastRun;
            }
            let history = group_of(&mut histories, schedule);
            history.is_monitored = is_monitored;
            for position in positions {
                history.add(position);
            }
        }
        Selection { runs, needs, histories, set_aside: Vec::new() }
    }

    /// Sets aside the `count` records that are needed least.
    pub(super) fn set_aside(&mut self, count: usize) {
        for need in [Need::Listing, Need::Health, Need::LastRun] {
            while self.set_aside.len() < count {
                if !self.set_aside_one(need) {
                    break;
                }
            }
        }
    }

    /// Returns false if no record with this need remains.
    pub(super) fn set_aside_one(&mut self, need: Need) -> bool {
        // Of two histories with as many records, the one with the oldest record loses it.
        self.histories.sort_by_key(|history| {
            let goes_first = need == Need::Listing && !history.is_monitored;
            (Reverse(goes_first), Reverse(history.remaining.len()), history.remaining.first().copied())
        });
        for history in &mut self.histories {
            let mut candidates = history.remaining.iter().copied().filter(|at| self.needs[*at] == need);
            let chosen = if need == Need::Listing { oldest(self.runs, candidates) } else { candidates.next() };
            if let Some(position) = chosen {
                history.remaining.retain(|at| *at != position);
                self.set_aside.push(position);
                return true;
            }
        }
        false
    }

    /// Divides the records that were set aside, so that each history keeps up to `max_failures` old failures.
    pub(super) fn surplus(&self, max_failures: usize) -> Surplus {
        let mut failures = Vec::new();
        for history in &self.histories {
            if history.is_monitored && max_failures > 0 {
                failures.extend(self.failures(history, max_failures));
            }
        }
        let (kept, evicted) = self.set_aside.iter().partition(|at| failures.contains(*at));
        Surplus { evicted, kept }
    }

    /// The records that show a history's failed and abandoned runs: the remaining ones, and up to `max_old` others.
    fn failures(&self, history: &Group<'_>, max_old: usize) -> Vec<usize> {
        // With the last record's clock, a single start on a slow host would put all failures in the future.
        let Some(now) = history.remaining.iter().map(|at| self.runs[*at].started()).max() else { return Vec::new() };
        let mut needed = Vec::new();
        let mut old_count = 0;
        let mut later_run = None;
        for &position in history.positions.iter().rev() {
            let run = self.runs[position];
            // A fast clock's failure would keep the job unhealthy until its time has come.
            if !run.was_started() || !run.is_past(now) {
                continue;
            }
            let next_run = later_run.replace(position);
            if run.outcome == RunOutcome::Succeeded {
                continue;
            }
            if self.set_aside.contains(&position) {
                if old_count == max_old {
                    continue;
                }
                old_count += 1;
            }
            needed.push(position);
            // Monitors date an abandoned run by the next start. Without that record, it would always look recent.
            if run.outcome != RunOutcome::Failed {
                needed.extend(next_run);
            }
        }
        needed
    }
}

/// One schedule's last record and last success. Also its last regular run and the run of the current period, which a
/// backfill would otherwise let start again.
fn last_runs(runs: &[&RunRecord], positions: &[usize], now: SystemTime) -> Vec<usize> {
    let is_current = |run: &RunRecord| run.planned_period().is_some_and(|period| period.contains(&now));
    let last_success = positions.iter().rfind(|at| runs[**at].has_succeeded());
    let last_regular = positions.iter().rfind(|at| !runs[**at].is_out_of_turn());
    let current = positions.iter().rfind(|at| is_current(runs[**at]));
    [positions.last(), last_success, last_regular, current].into_iter().flatten().copied().collect()
}

/// One schedule's latest success and latest run that has ended, by their planned times.
///
/// Suppose that Monday's run ends, and a program then backfills a year. While Tuesday's run is in progress, Monday's
/// has the oldest record, but still decides the job's health. Without that record, Monday would count as missed.
fn latest_results(runs: &[&RunRecord], positions: &[usize], now: SystemTime) -> Vec<usize> {
    // Monitors ignore a time that has not come, so it must not take the place of one that has.
    let mut past = positions.to_vec();
    past.retain(|at| runs[*at].was_started() && runs[*at].is_past(now));
    past.sort_by_key(|at| runs[*at].period_end_ms);

    // An earlier run without an outcome has lost the lock to this one.
    let last_started = runs.iter().rposition(|run| run.was_started());
    let has_ended = |at: usize| runs[at].outcome != RunOutcome::Running || Some(at) != last_started;
    let latest_success = past.iter().rfind(|at| runs[**at].has_succeeded());
    let latest_ended = past.iter().rfind(|at| has_ended(**at));
    [latest_success, latest_ended].into_iter().flatten().copied().collect()
}

fn oldest(runs: &[&RunRecord], mut candidates: impl Iterator<Item = usize>) -> Option<usize> {
    let mut oldest = candidates.next()?;
    // A run by hand is as old as its planned time, so that it does not push out the recent runs. A program's late run
    // is not, because the program needs the record to skip or retry that period.
    for at in candidates {
        if runs[at].manual && runs[at].period_end_ms < runs[oldest].period_end_ms {
            oldest = at;
        }
    }
    Some(oldest)
}

impl Group<'_> {
    fn add(&mut self, position: usize) {
        let at = self.positions.partition_point(|earlier| *earlier < position);
        self.positions.insert(at, position);
        self.remaining.insert(at, position);
    }
}

/// Adds the group if it is new.
fn group_of<'g, 'a>(groups: &'g mut Vec<Group<'a>>, schedule: Option<&'a str>) -> &'g mut Group<'a> {
    let at = groups.iter().position(|group| group.schedule == schedule).unwrap_or(groups.len());
    if at == groups.len() {
        groups.push(Group { schedule, is_monitored: true, positions: Vec::new(), remaining: Vec::new() });
    }
    &mut groups[at]
}
