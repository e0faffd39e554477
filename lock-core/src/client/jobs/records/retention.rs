//! The limits on a job's records. [`Selection`] chooses those that go.
//!
//! A run that loses its record must not start again. So its ID goes into [`EarlierIds`], or its period into the dropped
//! times of its schedule.
//!
//! A text that is too large first loses ordinary records, then old failures, and then the runs that decide a schedule's
//! health. After them go the gaps in the dropped times, and each schedule's last runs. No digest is dropped.
//!
//! # What monitors can miss
//!
//! - A fifth old failure is no longer reported, even after the newer four are repaired.
//! - An abandoned run has no end time, so monitors date it by the name's next recorded start. Among the older records,
//!   only the next start of the same schedule is kept. If a weekly job shares its name with frequent IDs, its crash can
//!   therefore look days more recent than it was.
//! - Older misses are found in the gaps between the dropped ranges. A miss can go unseen only if its gap was merged,
//!   which takes 15 longer gaps without a pause and a later one, or if about 32 pauses have followed it.
//! - If over 64 periods are backfilled and the latest run is then cleared, the run before it shows as missed until the
//!   cleared one has run again.
//!
//! If 64 consecutive runs come from a clock that is far behind, the schedule forgets the ranges after that clock's time.

use super::earlier_ids::EarlierIds;
use super::pause::Pauses;
use super::record::{RunRecord, is_from_digest};
use super::selection::{Need, Selection, Surplus};
use super::span::Span;
use crate::client::jobs::schedules::definition::Definitions;

/// The number of missed and skipped runs that are remembered for each job.
pub(super) const MISSED_KEPT: usize = 16;
/// The number of failures that each history keeps beyond the job's records, for monitors that check rarely. One is too
/// few, because it may be repaired while an older one stands.
pub(super) const OLD_FAILURES_KEPT: usize = 4;

/// What remains of a job's records, and the digests and definitions that account for the rest.
pub(super) struct Retained<'a> {
    pub(super) runs: Vec<&'a RunRecord>,
    pub(super) earlier_ids: EarlierIds,
    pub(super) definitions: Definitions,
    pauses: &'a Pauses,
}

impl<'a> Retained<'a> {
    pub(super) fn within_limits(
        runs: &'a [RunRecord],
        earlier_ids: &EarlierIds,
        definitions: &Definitions,
        pauses: &'a Pauses,
    ) -> Retained<'a> {
        let mut retained =
            Retained { runs: Vec::new(), earlier_ids: earlier_ids.clone(), definitions: definitions.clone(), pauses };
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
        if let Some(surplus) = surplus_beyond(&self.runs, &self.definitions, limit, is_candidate) {
            self.evict(&surplus);
        }
    }

    /// Removes something from a text that has too many bytes. Returns false if nothing is left to remove.
    ///
    /// Old records and gaps go first, because losing them repeats no run.
    pub(super) fn shrink(&mut self) -> bool {
        if self.evict_least_needed(Need::Listing) || self.evict_least_needed(Need::Health) {
            return true;
        }
        for definition in self.definitions.iter_mut() {
            if definition.dropped.close_gaps() {
                return true;
            }
        }
        self.evict_least_needed(Need::LastRun)
    }

    /// Returns false if no record has this need. Fewer old failures are kept only if nothing else can go.
    fn evict_least_needed(&mut self, need: Need) -> bool {
        for max_failures in (0..=OLD_FAILURES_KEPT).rev() {
            let mut selection = Selection::new(&self.runs, &self.definitions, |_| true);
            while selection.set_aside_one(need) {
                let surplus = selection.surplus(max_failures);
                if !surplus.evicted.is_empty() {
                    self.evict(&surplus);
                    return true;
                }
            }
        }
        false
    }

    fn evict(&mut self, surplus: &Surplus) {
        let before = std::mem::take(&mut self.runs);
        for (position, &run) in before.iter().enumerate() {
            if !surplus.evicted.contains(&position) {
                self.runs.push(run);
            }
        }
        let old_runs: Vec<_> = surplus.kept.iter().map(|at| before[*at]).collect();
        for run in surplus.evicted.iter().map(|at| before[*at]).filter(|run| run.was_started()) {
            if run.has_given_id() {
                self.earlier_ids.remember(run);
            } else {
                self.note_dropped(run, &old_runs);
            }
        }
    }

    fn note_dropped(&mut self, run: &RunRecord, old_runs: &[&RunRecord]) {
        let Some(text) = &run.schedule else { return };
        let Some(definition) = self.definitions.get_mut(text) else { return };
        let Some(period) = period_of(run) else { return };
        let own_old_runs = old_runs.iter().copied().filter(|other| other.schedule == run.schedule);
        let recorded: Vec<_> = own_old_runs.filter_map(period_of).collect();
        let mut paused = self.pauses.spans();
        paused.extend(&definition.excused);
        definition.dropped.add(period, &recorded, &paused);

        // A fast clock runs times that have not come yet. Once its last record is gone, they must be able to run again.
        let now_ms = self.runs.last().map_or(u64::MAX, |last| last.last_use_ms());
        let own = self.runs.iter().filter(|other| other.schedule == run.schedule);
        let latest_ms = own.map(|other| other.last_use_ms()).fold(now_ms, u64::max);
        definition.dropped.truncate(latest_ms);
    }
}

/// The records that are stored beyond [`RunRecord::KEPT`], for old failures. The runs that followed them may be gone.
pub(in crate::client::jobs) fn old_runs<'a>(runs: &'a [RunRecord], definitions: &Definitions) -> Vec<&'a RunRecord> {
    let runs: Vec<_> = runs.iter().collect();
    let Some(surplus) = surplus_beyond(&runs, definitions, RunRecord::KEPT, RunRecord::was_started) else {
        return Vec::new();
    };
    surplus.kept.iter().map(|at| runs[*at]).collect()
}

/// Returns `None` if the candidates are within the limit.
fn surplus_beyond(
    runs: &[&RunRecord],
    definitions: &Definitions,
    limit: usize,
    is_candidate: fn(&RunRecord) -> bool,
) -> Option<Surplus> {
    let count = runs.iter().filter(|run| is_candidate(run)).count();
    if count <= limit {
        return None;
    }
    let mut selection = Selection::new(runs, definitions, is_candidate);
    selection.set_aside(count - limit);
    Some(selection.surplus(OLD_FAILURES_KEPT))
}

fn period_of(run: &RunRecord) -> Option<Span> {
    Some(Span { from_ms: run.period_start_ms().unwrap_or(0), until_ms: run.period_end_ms? })
}
