//! Which records a job drops when it has too many.

use std::cmp::Reverse;
use std::collections::BTreeMap;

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

    /// Removes a candidate of the schedule that has the most, so that a frequent schedule cannot push out a rare one.
    pub(super) fn evict(&mut self, is_candidate: fn(&RunRecord) -> bool) {
        let mut by_schedule = BTreeMap::<_, Vec<usize>>::new();
        for (position, run) in self.runs.iter().enumerate() {
            if is_candidate(run) {
                by_schedule.entry(run.schedule.as_deref()).or_default().push(position);
            }
        }
        // Of two schedules with as many records, the one with the oldest record loses it.
        let largest = by_schedule.into_values().max_by_key(|positions| (positions.len(), Reverse(positions[0])));
        let Some(positions) = largest else { return };
        let run = self.runs.remove(self.least_needed(&positions));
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

    /// Chooses the oldest of one schedule's records. While there is an alternative, it spares the last success, and the
    /// last regular run, which many runs by hand would otherwise let start again.
    fn least_needed(&self, positions: &[usize]) -> usize {
        let runs = &self.runs;
        let last_success = positions.iter().rfind(|at| runs[**at].has_succeeded());
        let last_regular = positions.iter().rfind(|at| !runs[**at].manual);
        let spared = [last_success, last_regular, positions.last()];
        let mut candidates = positions.iter().filter(|at| !spared.contains(&Some(*at)));
        let mut oldest = *candidates.next().unwrap_or(&positions[0]);
        // A run by hand is as old as its planned time, so that a backfill does not push out the recent runs.
        for &at in candidates {
            if runs[at].manual && runs[at].period_end_ms < runs[oldest].period_end_ms {
                oldest = at;
            }
        }
        oldest
    }
}
