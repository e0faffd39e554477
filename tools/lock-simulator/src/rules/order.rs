//! [`Arrivals`]: once the faults have stopped, no caller takes what an earlier one is waiting for.
//!
//! That holds within a process, and on a store with a queue also across processes.
//!
//! It is not checked for sets, jobs and calls for several permits, nor across processes on idle sessions or in a move.
//! If only one store of a move has a queue, it is checked only among equal callers. On `lock-cas`, other processes may
//! pass one that has lost every race for the queue record for 2 s.

use std::time::Duration;

use lock_core::{Contention, Share};

use super::wait::Wait;
use crate::failure::assert_timely;
use crate::scenario::{Scenario, StoreKind};
use crate::timeline::{RarePath, Timeline};

/// The waits for one name, oldest first.
#[derive(Default)]
pub(super) struct Arrivals {
    entries: Vec<Arrival>,
    /// True if callers of the same share may have different options, so that they cannot exchange their claims.
    pub(super) has_mixed_options: bool,
}

struct Arrival {
    wait: Wait,
    /// By when it has its place in the store's queue.
    queued_by: Duration,
    /// Its start, or that of the earliest abandoned wait whose claim it may have inherited.
    claim_start: Duration,
}

impl Arrivals {
    pub(super) fn waits(&self) -> impl Iterator<Item = &Wait> {
        self.entries.iter().map(|entry| &entry.wait)
    }

    pub(super) fn add(&mut self, scenario: &Scenario, wait: &Wait) {
        let mut joining_time = joining_limit(scenario, wait);
        if scenario.store.is_cas() {
            // The writes of one process to a record take turns.
            joining_time *= 1 + self.waits().filter(|other| other.process == wait.process).count() as u32;
        }
        let queued_by = wait.start + joining_time;
        self.entries.push(Arrival { wait: wait.clone(), queued_by, claim_start: wait.start });
    }

    pub(super) fn remove(&mut self, wait: &Wait, is_served: bool) {
        let Some(position) = self.waits().position(|other| other.id == wait.id) else { return };
        let left = self.entries.remove(position);
        if is_served && !wait.is_composite() {
            return;
        }
        let heirs = self.entries.iter_mut().filter(|it| it.wait.process == wait.process && !it.wait.is_composite());
        for heir in heirs.take(wait.share.limit() as usize) {
            heir.claim_start = heir.claim_start.min(left.claim_start);
        }
    }

    pub(super) fn remove_process(&mut self, process: usize) {
        self.entries.retain(|entry| entry.wait.process != process);
    }

    /// Checks a wait that has just been served beside this many valid `holders`.
    pub(super) fn check(&self, scenario: &Scenario, timeline: &Timeline, served: &Wait, holders: usize) {
        // The wait of an isolated process is no longer listed.
        let Some(position) = self.waits().position(|other| other.id == served.id) else { return };
        let settled_at = scenario.settled_at().max(timeline.repaired_at());
        // In real time, only the workload `queue` knows when a waiter has got its place.
        let has_known_order = scenario.is_ordered() && !scenario.is_real();
        let mut overtaken = 0;
        for Arrival { wait, queued_by, .. } in &self.entries[..position] {
            if wait.is_composite() || wait.start < settled_at {
                continue;
            }
            let is_local = wait.process == served.process;
            let has_same_options =
                wait.share == served.share && wait.demand == served.demand && !self.has_mixed_options;
            let is_equal = is_local && has_same_options;
            // Other callers have the order of the store's queue, which holds only while their entries are renewed.
            let may_lapse =
                scenario.store == StoreKind::IdleSessions && timeline.now() >= wait.start + scenario.ttl / 2;
            let was_queued = *queued_by < self.entries[position].claim_start && !may_lapse;
            // If only one store of a move has a queue, a waiter can leave it while later ones of its process still ask.
            let has_local_order = is_local && !scenario.mixes_queueing_and_polling();
            let has_precedence = is_equal || (was_queued && (has_local_order || has_known_order));
            if !has_precedence {
                continue;
            }
            // A waiter of `lock-cas` needs a write to join the queue, and another to show that it is alive. While it loses
            // every race, it therefore has no ticket or looks dead.
            if !is_local && timeline.losing_time(wait.process, wait.start) >= Contention::entry_ttl(&wait.names[0]) {
                continue;
            }

            overtaken += 1;
            let is_exclusive = wait.share.is_exclusive() || served.share.is_exclusive();
            // Permits that are granted together may be returned in any order.
            let lacks_permit =
                matches!(served.share, Share::Permit(size) if holders + overtaken >= size.get() as usize);
            let conflicts = is_exclusive || (lacks_permit && !scenario.is_real());
            // A waiter that is not polled in time loses its turn, so a stall can change even the order of equal callers.
            assert_timely!(!conflicts, "{served} overtook {wait}");
        }
        if has_known_order && self.waits().any(|later| later.start > self.entries[position].queued_by) {
            timeline.reach(RarePath::ServedInOrder);
        }
    }
}

/// The longest time that a caller needs to get its place in the queue.
fn joining_limit(scenario: &Scenario, wait: &Wait) -> Duration {
    match scenario.store {
        // A writer asks for priority after it has lost for a second, and may first wait for another's.
        StoreKind::Cas { .. } => 10 * wait.round_trip + Duration::from_secs(2),
        StoreKind::Real | StoreKind::Quorum { .. } => scenario.step_time(),
        _ if scenario.second_store.is_some() => scenario.step_time(),
        _ => 2 * wait.round_trip,
    }
}
