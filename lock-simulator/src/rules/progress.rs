//! [`Progress`]: once the faults have stopped, a free name goes to a waiter soon, and in order.
//!
//! Together, the two rules bound a wait by the holds of the earlier waiters. Without a queue there is no order, and a
//! wait is bounded only because every workload is finite.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use lock_core::{LockName, Share, Space};

use crate::failure::{assert_timely, miss_bound};
use crate::scenario::{Scenario, StoreKind};
use crate::timeline::{RarePath, Timeline};

/// One call that waits for a name, or for a set of names.
#[derive(Clone)]
pub(crate) struct Wait {
    /// Unique in the run.
    pub(crate) id: u64,
    pub(crate) process: usize,
    pub(crate) round_trip: Duration,
    pub(crate) share: Share,
    pub(crate) start: Duration,
    /// A set takes its names one by one, so it is unknown which of them it holds or waits for.
    pub(crate) is_for_set: bool,
}

pub(crate) struct Progress {
    scenario: Arc<Scenario>,
    timeline: Arc<Timeline>,
    names: BTreeMap<(Space, LockName), Name>,
    /// The processes that can no longer reach the store. Their waits do not count.
    isolated: BTreeSet<usize>,
}

#[derive(Default)]
struct Name {
    holders: usize,
    /// The waits in progress, oldest first.
    waiting: Vec<Wait>,
    /// How long each wait may stay out of the store's queue, by its ID.
    joining_limits: BTreeMap<u64, Duration>,
    /// The start of the earliest abandoned wait whose claim a wait may have inherited, by the heir's ID.
    inherited_starts: BTreeMap<u64, Duration>,
    /// When a holder or a waiter last left.
    last_departure: Duration,
    /// An exclusive wait that began after the faults has been served, so no dead holder or waiter is left.
    has_recovered: bool,
    /// See [`Progress::allow_delay`].
    allowed_delay: Duration,
    has_mixed_options: bool,
}

impl Progress {
    pub(crate) fn new(scenario: Arc<Scenario>, timeline: Arc<Timeline>) -> Progress {
        Progress { scenario, timeline, names: BTreeMap::new(), isolated: BTreeSet::new() }
    }

    pub(crate) fn isolate(&mut self, process: usize) {
        self.isolated.insert(process);
        for state in self.names.values_mut() {
            state.waiting.retain(|wait| wait.process != process);
        }
    }

    /// Allows a lock to be unavailable for this long without a guard, for example during a minimum hold.
    pub(crate) fn allow_delay(&mut self, name: &str, delay: Duration) {
        self.name(&LockName::new(name).unwrap(), Share::Lock).allowed_delay = delay;
    }

    /// Notes that the callers of a lock have different options, so that they cannot exchange their claims.
    pub(crate) fn note_mixed_options(&mut self, name: &str) {
        self.name(&LockName::new(name).unwrap(), Share::Lock).has_mixed_options = true;
    }

    pub(crate) fn describe_waits(&self) -> Vec<String> {
        let mut waits = Vec::new();
        for ((_, name), state) in &self.names {
            for Wait { process, share, start, .. } in &state.waiting {
                waits.push(format!("p{process} for {name} as {share:?} since {start:?}, {} holders", state.holders));
            }
        }
        waits
    }

    fn settled_at(&self) -> Duration {
        self.scenario.settled_at().max(self.timeline.repaired_at())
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

    pub(crate) fn begin_wait(&mut self, name: &LockName, wait: &Wait) {
        self.check_idle_time(name, wait.share);
        if self.isolated.contains(&wait.process) {
            return self.name_is_used(name, wait.share);
        }
        let limit = joining_limit(&self.scenario, wait);
        let state = self.name(name, wait.share);
        // It may have to let each earlier waiter of its process join first.
        let earlier = state.waiting.iter().filter(|other| other.process == wait.process).count() as u32;
        state.joining_limits.insert(wait.id, limit * (earlier + 1));
        state.waiting.push(wait.clone());
    }

    /// Checks both rules for a wait that has returned or is about to be dropped.
    pub(crate) fn check_end(&self, name: &LockName, wait: &Wait, is_served: bool) {
        self.check_idle_time(name, wait.share);
        // A wait that was granted just before its process was isolated is no longer listed.
        if self.isolated.contains(&wait.process) {
            return;
        }
        if is_served && !wait.is_for_set {
            self.check_order_in_process(name, wait);
        }
        // In real time, only the workload `queue` knows when a waiter has got its place.
        let is_ordered = self.scenario.is_ordered() && !self.scenario.is_real();
        if is_served && !wait.is_for_set && is_ordered {
            self.check_order(name, wait);
        }
    }

    pub(crate) fn end_wait(&mut self, name: &LockName, wait: &Wait, is_served: bool) {
        let now = self.timeline.now();
        let is_after_faults = wait.start >= self.scenario.settled_at();
        if is_served && is_after_faults && self.scenario.has_faults() {
            self.timeline.reach(RarePath::ServedAfterFaults);
        }
        let state = self.name(name, wait.share);
        state.waiting.retain(|other| other.id != wait.id);
        state.last_departure = now;
        state.has_recovered |= is_served && is_after_faults && wait.share.is_exclusive() && !wait.is_for_set;
        state.joining_limits.remove(&wait.id);
        let start = state.inherited_starts.remove(&wait.id).unwrap_or(wait.start);
        if !is_served || wait.is_for_set {
            let heir = state.waiting.iter().find(|other| other.process == wait.process && !other.is_for_set);
            if let Some(heir) = heir {
                let inherited = state.inherited_starts.entry(heir.id).or_insert(heir.start);
                *inherited = start.min(*inherited);
            }
        }
    }

    pub(crate) fn begin_hold(&mut self, name: &LockName, share: Share) {
        self.name(name, share).holders += 1;
    }

    pub(crate) fn end_hold(&mut self, name: &LockName, share: Share) {
        let now = self.timeline.now();
        let state = self.name(name, share);
        state.holders -= 1;
        state.last_departure = now;
    }

    pub(crate) fn has_waiters(&mut self, name: &LockName, share: Share) -> bool {
        !self.name(name, share).waiting.is_empty()
    }

    /// Checks how long the name has been free while a caller was waiting for it.
    fn check_idle_time(&self, name: &LockName, share: Share) {
        let scenario = &self.scenario;
        let Some(state) = self.names.get(&(share.space(), name.clone())) else { return };
        let Some(oldest) = state.waiting.first() else { return };
        if state.holders > 0 || state.waiting.iter().any(|wait| wait.is_for_set) {
            return;
        }
        let since = state.last_departure.max(oldest.start).max(self.settled_at());
        let idle = self.timeline.now().saturating_sub(since);
        let mut limit = handover_limit(scenario, scenario.store) + state.allowed_delay;
        if let Some(second_store) = scenario.second_store {
            limit += handover_limit(scenario, second_store);
        }
        if scenario.store.expires_lazily() && scenario.has_faults() && !state.has_recovered {
            // This server expires nothing. The first waiter must itself outwait the dead holders and tickets.
            limit += scenario.recovery_time();
        }
        assert_timely!(
            idle <= limit,
            "{name} has been free for {idle:?} while p{} waits; the limit is {limit:?}",
            oldest.process
        );
    }

    /// Checks that no conflicting caller of the same process arrived before `served`, on any store and under any load.
    fn check_order_in_process(&self, name: &LockName, served: &Wait) {
        let state = &self.names[&(served.share.space(), name.clone())];
        for wait in state.waiting.iter().take_while(|wait| wait.id != served.id) {
            let conflicts = wait.share.is_exclusive() || served.share.is_exclusive();
            let is_ordered = !wait.is_for_set && wait.start >= self.settled_at();
            if wait.process != served.process || !conflicts || !is_ordered {
                continue;
            }
            let message = format!(
                "p{} served {name} to its {:?} of {:?} before its {:?} of {:?}",
                served.process, served.share, served.start, wait.share, wait.start
            );
            assert!(wait.share != served.share || state.has_mixed_options, "{message}");
            // Different callers have the order of the store's queue, which holds only while their entries are renewed.
            let may_lapse = self.scenario.store == StoreKind::IdleSessions
                && self.timeline.now() >= wait.start + self.scenario.ttl / 2;
            if !may_lapse {
                miss_bound(message);
            }
        }
    }

    /// Checks that no conflicting wait was in the queue before `served` began.
    fn check_order(&self, name: &LockName, served: &Wait) {
        let scenario = &self.scenario;
        let state = &self.names[&(served.share.space(), name.clone())];
        let claim_start = *state.inherited_starts.get(&served.id).unwrap_or(&served.start);
        for wait in &state.waiting {
            let conflicts = wait.share.is_exclusive() || served.share.is_exclusive();
            if !conflicts || wait.is_for_set || wait.start < self.settled_at() {
                continue;
            }
            if wait.start > served.start + joining_limit(scenario, served) {
                self.timeline.reach(RarePath::ServedInOrder);
            }
            assert!(
                claim_start <= wait.start + state.joining_limits[&wait.id],
                "p{} has waited for {name} since {:?}, but was overtaken by p{}, which began at {:?}",
                wait.process,
                wait.start,
                served.process,
                served.start
            );
        }
    }
}

/// The longest time from the start of a release to the next grant.
fn handover_limit(scenario: &Scenario, store: StoreKind) -> Duration {
    let calls = 4 * scenario.slowest_round_trip();
    match store {
        StoreKind::Queued | StoreKind::TwoStepQueue | StoreKind::Sessions => calls,
        // Waiters poll after each third of the TTL.
        StoreKind::Polled | StoreKind::PolledSessions | StoreKind::IdleSessions => calls + scenario.ttl / 2,
        // Votes can split several times in a row.
        StoreKind::Quorum { .. } => calls + Duration::from_secs(2),
        StoreKind::Real => scenario.step_time(),
        // The first waiter polls at least once a second, and a call can take several round trips.
        StoreKind::Cas { .. } => 3 * calls + Duration::from_secs(2),
    }
}

/// The longest time that a caller needs to get its place in the queue.
fn joining_limit(scenario: &Scenario, wait: &Wait) -> Duration {
    // On `lock-cas`, a writer asks for priority after it has lost for a second, and may first wait for another's.
    if scenario.store.is_cas() { 10 * wait.round_trip + Duration::from_secs(2) } else { 2 * wait.round_trip }
}
