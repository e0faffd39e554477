//! Which records a job drops when it has too many.
//!
//! Records that no monitor reads go first. After them, the history with the most records loses its oldest, so that a
//! frequent schedule cannot push out a rare one. Each schedule's last runs stay while there is an alternative.
//!
//! A run that loses its record must not start again. So its ID goes into [`EarlierIds`], or its period into the dropped
//! times of its schedule.

use std::cmp::Reverse;
use std::time::SystemTime;

use super::earlier_ids::EarlierIds;
use super::record::{RunOutcome, RunRecord, is_from_digest};
use super::span::Span;
use crate::jobs::schedules::definition::Definitions;

/// The number of missed and skipped runs that are remembered for each job.
pub(super) const MISSED_KEPT: usize = 16;

/// What remains of a job's records, and the digests and definitions that account for the rest.
pub(super) struct Retained<'a> {
    pub(super) runs: Vec<&'a RunRecord>,
    pub(super) earlier_ids: EarlierIds,
    pub(super) definitions: Definitions,
}

/// Records that belong together, by their positions in ascending order.
struct Group<'a> {
    /// `None` for the records that name no schedule.
    schedule: Option<&'a str>,
    positions: Vec<usize>,
}

/// The position of the record that is needed least.
#[derive(Clone, Copy)]
enum LeastNeeded {
    Old(usize),
    /// Only the last runs of the schedules are left, and this is one of them.
    Spared(usize),
}

impl<'a> Retained<'a> {
    pub(super) fn within_limits(
        runs: &'a [RunRecord],
        earlier_ids: &EarlierIds,
        definitions: &Definitions,
    ) -> Retained<'a> {
        let mut retained =
            Retained { runs: Vec::new(), earlier_ids: earlier_ids.clone(), definitions: definitions.clone() };
        for run in runs {
            if is_from_digest(run) {
                // A cancelled retry has put back what it replaced.
                retained.earlier_ids.remember(run);
            } else {
                retained.runs.push(run);
            }
        }
        retained.definitions.normalize();
        // Runs that never started have their own limit, so that a long outage evicts no real run.
        retained.evict_beyond(RunRecord::KEPT, RunRecord::was_started);
        retained.evict_beyond(MISSED_KEPT, |run| !run.was_started());
        retained
    }

    fn evict_beyond(&mut self, limit: usize, is_candidate: fn(&RunRecord) -> bool) {
        while self.runs.iter().filter(|run| is_candidate(run)).count() > limit
            && let Some(least_needed) = self.least_needed(is_candidate)
        {
            self.evict(least_needed);
        }
    }

    /// Removes something from a text that has too many bytes. Returns false if nothing is left to remove.
    ///
    /// Old records and gaps go first, because losing them repeats no run.
    pub(super) fn shrink(&mut self) -> bool {
        let least_needed = self.least_needed(|_| true);
        if let Some(old @ LeastNeeded::Old(_)) = least_needed {
            self.evict(old);
            return true;
        }
        for definition in self.definitions.iter_mut() {
            if definition.dropped.close_gaps() {
                return true;
            }
        }
        if self.earlier_ids.forget_oldest() {
            return true;
        }
        let Some(spared) = least_needed else { return false };
        self.evict(spared);
        true
    }

    fn evict(&mut self, least_needed: LeastNeeded) {
        let (LeastNeeded::Old(position) | LeastNeeded::Spared(position)) = least_needed;
        let run = self.runs.remove(position);
        if !run.was_started() {
            return;
        }
        if run.has_given_id() {
            self.earlier_ids.remember(run);
        } else {
            self.note_dropped(run);
        }
    }

    fn note_dropped(&mut self, run: &RunRecord) {
        let Some(text) = &run.schedule else { return };
        let Some(definition) = self.definitions.get_mut(text) else { return };
        let Some(until_ms) = run.period_end_ms else { return };
        definition.dropped.add(Span { from_ms: run.period_start_ms().unwrap_or(0), until_ms });

        // A fast clock runs times that have not come yet. Once its last record is gone, they must be able to run again.
        let now_ms = self.runs.last().map_or(u64::MAX, |last| last.last_use_ms());
        let own = self.runs.iter().filter(|other| other.schedule == run.schedule);
        let latest_ms = own.map(|other| other.last_use_ms()).fold(now_ms, u64::max);
        definition.dropped.truncate(latest_ms);
    }

    fn least_needed(&self, is_candidate: fn(&RunRecord) -> bool) -> Option<LeastNeeded> {
        // The last record's clock is used, so that equal contents always give the same text.
        let now = self.runs.last()?.started();
        let mut schedules = Vec::new();
        for (position, run) in self.runs.iter().enumerate() {
            if is_candidate(run) {
                add_to_group(&mut schedules, run.schedule.as_deref(), position);
            }
        }

        let mut histories = Vec::new();
        let mut spared = Vec::new();
        for Group { schedule, positions } in schedules {
            spared.extend(self.last_runs(&positions, now));
            let mut history = schedule;
            if let Some(definition) = schedule.and_then(|text| self.definitions.get(text)) {
                if let Some(monitored) = self.definitions.monitored_as(definition) {
                    history = Some(monitored.text.as_str());
                } else if let Some(unmonitored) = self.oldest(&positions, &spared) {
                    return Some(LeastNeeded::Old(unmonitored));
                }
            }
            for position in positions {
                add_to_group(&mut histories, history, position);
            }
        }

        // Of two histories with as many records, the one with the oldest record loses it.
        histories.sort_by_key(|history| (Reverse(history.positions.len()), history.positions[0]));
        // A failure serves only monitors, so it gives way to the last runs, which prevent repeats.
        let mut with_failures = spared.clone();
        for history in &histories {
            with_failures.extend(self.last_failure(&history.positions, now));
        }
        for spared in [with_failures, spared] {
            for history in &histories {
                if let Some(position) = self.oldest(&history.positions, &spared) {
                    return Some(LeastNeeded::Old(position));
                }
            }
        }
        histories.first().map(|largest| LeastNeeded::Spared(largest.positions[0]))
    }

    /// One schedule's last record and last success. Also its last regular run and the run of the current period, which
    /// a backfill would otherwise let start again.
    fn last_runs(&self, positions: &[usize], now: SystemTime) -> Vec<usize> {
        let is_current = |run: &RunRecord| run.planned_period().is_some_and(|period| period.contains(&now));
        let last_success = positions.iter().rfind(|at| self.runs[**at].has_succeeded());
        let last_regular = positions.iter().rfind(|at| !self.runs[**at].is_out_of_turn());
        let current = positions.iter().rfind(|at| is_current(self.runs[**at]));
        [positions.last(), last_success, last_regular, current].into_iter().flatten().copied().collect()
    }

    /// The records that show a history's last failed or abandoned run, for monitors that check rarely.
    fn last_failure(&self, positions: &[usize], now: SystemTime) -> Vec<usize> {
        let mut next_run = None;
        for &position in positions.iter().rev() {
            let run = self.runs[position];
            // A fast clock's failure would keep the job unhealthy until its time has come.
            if !run.was_started() || run.is_from_future(now) || run.is_planned_in_future(now) {
                continue;
            }
            match (run.outcome, next_run) {
                (RunOutcome::Failed, _) => return vec![position],
                // Monitors date an abandoned run by the next start. Without that record, it would always look recent.
                (RunOutcome::Running, Some(next_run)) => return vec![position, next_run],
                _ => next_run = Some(position),
            }
        }
        Vec::new()
    }

    fn oldest(&self, positions: &[usize], spared: &[usize]) -> Option<usize> {
        let runs = &self.runs;
        let mut candidates = positions.iter().copied().filter(|at| !spared.contains(at));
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
}

fn add_to_group<'a>(groups: &mut Vec<Group<'a>>, schedule: Option<&'a str>, position: usize) {
    match groups.iter_mut().find(|group| group.schedule == schedule) {
        Some(group) => {
            let at = group.positions.partition_point(|earlier| *earlier < position);
            group.positions.insert(at, position);
        }
        None => groups.push(Group { schedule, positions: vec![position] }),
    }
}
