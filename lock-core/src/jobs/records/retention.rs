//! Which records a job drops when it has too many.
//!
//! Records that no monitor reads go first. After them, the history with the most records loses its oldest, so that a
//! frequent schedule cannot push out a rare one. Each schedule's last runs stay while there is an alternative.

use std::cmp::Reverse;

use super::record::RunRecord;
use super::span::Span;
use crate::jobs::schedules::definition::Definitions;

/// The number of missed and skipped runs that are remembered for each job.
pub(super) const MISSED_KEPT: usize = 16;

/// What remains of a job's records, and the definitions that account for the rest.
pub(super) struct Retained<'a> {
    pub(super) runs: Vec<&'a RunRecord>,
    pub(super) definitions: Definitions,
}

/// Records that belong together, by their positions in ascending order.
struct Group<'a> {
    /// `None` for the records that name no schedule.
    schedule: Option<&'a str>,
    positions: Vec<usize>,
}

impl<'a> Retained<'a> {
    pub(super) fn within_limits(runs: &'a [RunRecord], definitions: &Definitions) -> Retained<'a> {
        let mut retained = Retained { runs: runs.iter().collect(), definitions: definitions.clone() };
        retained.definitions.normalize();
        // Runs that never started have their own limit, so that a long outage evicts no real run.
        retained.evict_beyond(RunRecord::KEPT, RunRecord::was_started);
        retained.evict_beyond(MISSED_KEPT, |run| !run.was_started());
        retained
    }

    fn evict_beyond(&mut self, limit: usize, is_candidate: fn(&RunRecord) -> bool) {
        while self.runs.iter().filter(|run| is_candidate(run)).count() > limit {
            self.evict(is_candidate);
        }
    }

    /// Removes the candidate that is needed least.
    pub(super) fn evict(&mut self, is_candidate: fn(&RunRecord) -> bool) {
        let Some(position) = self.least_needed(is_candidate) else { return };
        let run = self.runs.remove(position);
        if run.was_started() {
            self.note_dropped(run);
        }
    }

    fn note_dropped(&mut self, run: &RunRecord) {
        let now_ms = self.runs.last().map_or(u64::MAX, |last| last.last_use_ms());
        let own = self.runs.iter().filter(|other| other.schedule == run.schedule);
        let latest_ms = own.map(|other| other.last_use_ms()).fold(now_ms, u64::max);
        let Some(text) = &run.schedule else { return };
        let Some(definition) = self.definitions.get_mut(text) else { return };
        let from_ms = run.period_start_ms().unwrap_or(0);
        // A time that a fast clock has run, and that has not come yet, must not make all times up to it unknown.
        if from_ms <= now_ms
            && let Some(until_ms) = run.period_end_ms
        {
            definition.add_dropped(Span { from_ms, until_ms });
        }
        // This corrects what such a clock has dropped itself, once its last record is gone.
        if let Some(dropped) = &mut definition.dropped {
            dropped.until_ms = dropped.until_ms.min(latest_ms);
        }
    }

    fn least_needed(&self, is_candidate: fn(&RunRecord) -> bool) -> Option<usize> {
        let mut schedules = Vec::new();
        for (position, run) in self.runs.iter().enumerate() {
            if is_candidate(run) {
                add_to_group(&mut schedules, run.schedule.as_deref(), position);
            }
        }

        let mut histories = Vec::new();
        let mut spared = Vec::new();
        for Group { schedule, positions } in schedules {
            spared.extend(self.last_runs(&positions));
            let mut history = schedule;
            if let Some(definition) = schedule.and_then(|text| self.definitions.get(text)) {
                if let Some(monitored) = self.definitions.monitored_as(definition) {
                    history = Some(monitored.text.as_str());
                } else if let Some(unmonitored) = self.oldest(&positions, &spared) {
                    return Some(unmonitored);
                }
            }
            for position in positions {
                add_to_group(&mut histories, history, position);
            }
        }

        // Of two histories with as many records, the one with the oldest record loses it.
        histories.sort_by_key(|history| (Reverse(history.positions.len()), history.positions[0]));
        for history in &histories {
            if let Some(position) = self.oldest(&history.positions, &spared) {
                return Some(position);
            }
        }
        histories.first().map(|largest| largest.positions[0])
    }

    /// One schedule's last record, its last success, and its last regular run, which many runs by hand would otherwise
    /// let start again.
    fn last_runs(&self, positions: &[usize]) -> Vec<usize> {
        let last_success = positions.iter().rfind(|at| self.runs[**at].has_succeeded());
        let last_regular = positions.iter().rfind(|at| !self.runs[**at].manual);
        [positions.last(), last_success, last_regular].into_iter().flatten().copied().collect()
    }

    fn oldest(&self, positions: &[usize], spared: &[usize]) -> Option<usize> {
        let runs = &self.runs;
        let mut candidates = positions.iter().copied().filter(|at| !spared.contains(at));
        let mut oldest = candidates.next()?;
        // A run by hand is as old as its planned time, so that a backfill does not push out the recent runs.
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
