//! [`Progress`]: once the faults have stopped, a name that has room for its waiters serves one of them soon.
//!
//! Together with the rule of order, that bounds a wait by the holds of the earlier waiters. Without a queue there is no
//! order, and a wait is bounded only because every workload is finite.
//!
//! *Soon* is within a step or a poll, also beside readers or other permits. A set has that time for each name.
//!
//! The handover is not checked while any waiter of the name, or of a set that includes it, lacks room. In a move on
//! `lock-cas`, only a grant in both stores ends the allowance for dead entries. A wait that has met the run's one fault
//! is checked only if the TTL is at least twice the call timeout.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use lock_core::{LockName, Share, Space, Validity};

use super::order::Arrivals;
use super::wait::{Demand, Wait};
use crate::failure::assert_timely;
use crate::scenario::Scenario;
use crate::timeline::{RarePath, Timeline};

pub(crate) struct Progress {
    scenario: Arc<Scenario>,
    timeline: Arc<Timeline>,
    names: BTreeMap<(Space, LockName), Name>,
    /// The processes that can no longer reach the store. Their waits do not count.
    isolated: BTreeSet<usize>,
}

#[derive(Default)]
struct Name {
    holds: Vec<Hold>,
    arrivals: Arrivals,
    /// When a holder or a waiter last left.
    last_departure: Duration,
    /// An exclusive wait that began after the faults has been served, so no dead holder or waiter is left.
    has_recovered: bool,
    /// A call that began after the faults and must pass the semaphore's gate has been served, so the gate has no dead
    /// holder or waiter. The store keeps the gate as a separate name.
    has_gate_recovered: bool,
    /// See [`Progress::allow_delay`].
    allowed_delay: Duration,
}

struct Hold {
    guard: Validity,
    share: Share,
}

impl Name {
    /// True if the holders leave room for whichever waiter is first in the store's queue.
    fn has_room(&self) -> bool {
        self.arrivals.waits().all(|wait| {
            let limit = self.holds.iter().map(|hold| hold.share.limit()).fold(wait.share.limit(), u32::min);
            self.holds.len() as u32 + wait.leases_per_name() <= limit
        })
    }

    /// True if a dead holder or waiter may still be ahead of a waiter, on a store that expires nothing.
    fn may_have_dead_entries(&self) -> bool {
        if !self.has_recovered {
            return true;
        }
        !self.has_gate_recovered && self.arrivals.waits().any(Wait::may_use_gate)
    }

    /// True if a part of one call's permits could keep out a waiter that states a smaller size.
    fn may_have_blocking_collector(&self) -> bool {
        let most_permits = self.arrivals.waits().map(Wait::leases_per_name).max().unwrap_or(0);
        self.arrivals.waits().any(|wait| wait.share.limit() < most_permits)
    }
}

impl Progress {
    pub(crate) fn new(scenario: Arc<Scenario>, timeline: Arc<Timeline>) -> Progress {
        Progress { scenario, timeline, names: BTreeMap::new(), isolated: BTreeSet::new() }
    }

    pub(crate) fn isolate(&mut self, process: usize) {
        self.isolated.insert(process);
        for state in self.names.values_mut() {
            state.arrivals.remove_process(process);
        }
    }

    /// Allows a lock to be unavailable for this long without a guard, for example during a minimum hold.
    pub(crate) fn allow_delay(&mut self, name: &str, delay: Duration) {
        self.name(&LockName::new(name).unwrap(), Share::Lock).allowed_delay = delay;
    }

    /// Notes that the callers of a name have different options, so that they cannot exchange their claims.
    pub(crate) fn note_mixed_options(&mut self, name: &str, share: Share) {
        self.name(&LockName::new(name).unwrap(), share).arrivals.has_mixed_options = true;
    }

    pub(crate) fn describe_waits(&self) -> Vec<String> {
        let mut waits = Vec::new();
        for ((_, name), state) in &self.names {
            for wait in state.arrivals.waits() {
                waits.push(format!("{wait}, beside {} holders of {name}", state.holds.len()));
            }
        }
        waits
    }

    /// The names that have been used.
    pub(crate) fn names(&self) -> Vec<(Space, LockName)> {
        self.names.keys().cloned().collect()
    }

    pub(crate) fn name_is_used(&mut self, name: &LockName, share: Share) {
        self.name(name, share);
    }

    fn name(&mut self, name: &LockName, share: Share) -> &mut Name {
        self.names.entry((share.space(), name.clone())).or_default()
    }

    pub(crate) fn begin_wait(&mut self, wait: &Wait) {
        for name in &wait.names {
            self.name_is_used(name, wait.share);
            self.check_idle_time(name, wait.share);
        }
        if self.isolated.contains(&wait.process) {
            return;
        }
        let scenario = self.scenario.clone();
        for name in &wait.names {
            self.name(name, wait.share).arrivals.add(&scenario, wait);
        }
    }

    /// Checks both rules for a wait that has returned or is about to be dropped.
    pub(crate) fn check_end(&self, wait: &Wait, is_served: bool) {
        for name in &wait.names {
            self.check_idle_time(name, wait.share);
        }
        if is_served && !wait.is_composite() {
            let state = &self.names[&(wait.share.space(), wait.names[0].clone())];
            let holders = state.holds.iter().filter(|hold| hold.guard.is_valid()).count();
            state.arrivals.check(&self.scenario, &self.timeline, wait, holders);
        }
    }

    pub(crate) fn end_wait(&mut self, wait: &Wait, is_served: bool) {
        let now = self.timeline.now();
        let is_after_faults = wait.start >= self.scenario.settled_at();
        if is_served && is_after_faults && self.scenario.has_faults() {
            self.timeline.reach(RarePath::ServedAfterFaults);
        }
        // A grant in one store says nothing about the dead entries of the other.
        let shows_recovery = is_served && is_after_faults && wait.uses_every_store;
        for name in &wait.names {
            let state = self.name(name, wait.share);
            state.arrivals.remove(wait, is_served);
            state.last_departure = now;
            state.has_recovered |= shows_recovery && wait.share.is_exclusive() && !wait.is_composite();
            state.has_gate_recovered |= shows_recovery && wait.must_use_gate();
        }
    }

    pub(crate) fn begin_hold(&mut self, guard: &Validity, share: Share) {
        self.name(guard.name(), share).holds.push(Hold { guard: guard.validity(), share });
    }

    pub(crate) fn end_hold(&mut self, guard: &Validity, share: Share) {
        let now = self.timeline.now();
        let state = self.name(guard.name(), share);
        state.holds.retain(|hold| hold.guard.holder() != guard.holder());
        state.last_departure = now;
    }

    pub(crate) fn has_waiters(&mut self, name: &LockName, share: Share) -> bool {
        self.name(name, share).arrivals.waits().next().is_some()
    }

    /// Checks how long the name has had room for its waiters without serving one.
    pub(crate) fn check_idle_time(&self, name: &LockName, share: Share) {
        let scenario = &self.scenario;
        let linked = self.linked_names(name, share.space());
        let Some(oldest) = linked[0].arrivals.waits().next() else { return };
        if !linked.iter().all(|state| state.has_room()) {
            return;
        }
        // Real stores differ in how soon they wake a further reader or permit, and promise only a handover.
        let is_handover = linked[0].holds.is_empty() && !linked[0].arrivals.waits().any(Wait::is_composite);
        if scenario.is_real() && !is_handover {
            return;
        }
        // A lost reply may have outlasted the waiter's session. It then discards its grant, and asks again.
        let has_met_fault = scenario.single_fault.is_some() && oldest.start < self.timeline.repaired_at();
        if has_met_fault && scenario.has_short_ttl() {
            return;
        }

        let mut since = oldest.start.max(scenario.settled_at()).max(self.timeline.repaired_at());
        let mut steps = 1;
        let mut delay = Duration::ZERO;
        for state in &linked {
            since = since.max(state.last_departure);
            for wait in state.arrivals.waits().filter(|wait| wait.is_composite()) {
                since = since.max(wait.start);
                steps = steps.max(wait.steps());
            }
            delay += state.allowed_delay;
            if scenario.is_ordered() && state.may_have_blocking_collector() {
                // A full semaphore names a holder as the obstacle, so only the collector's next poll shows that waiter.
                delay += scenario.ttl / 3;
            }
            if scenario.store.expires_lazily() && scenario.has_faults() && state.may_have_dead_entries() {
                // This server expires nothing. The first waiter must itself outwait the dead holders and tickets.
                delay += scenario.recovery_time();
            }
        }
        let idle = self.timeline.now().saturating_sub(since);
        let limit = steps * scenario.handover_time() + delay;
        assert_timely!(idle <= limit, "{name} has had room for {idle:?} while {oldest} waits; the limit is {limit:?}");
    }

    /// The state of this name, followed by those for which a set may be waiting while it holds an earlier one.
    fn linked_names(&self, name: &LockName, space: Space) -> Vec<&Name> {
        let mut names = vec![name];
        let mut states = Vec::new();
        while let Some(&name) = names.get(states.len()) {
            let state = &self.names[&(space, name.clone())];
            for other in state.arrivals.waits().filter(|wait| wait.demand != Demand::Any).flat_map(|wait| &wait.names) {
                if !names.contains(&other) {
                    names.push(other);
                }
            }
            states.push(state);
        }
        states
    }
}
