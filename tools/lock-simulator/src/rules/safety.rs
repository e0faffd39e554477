//! [`Safety`]: exclusion, rising tokens and fencing. These rules hold at all times.
//!
//! No name has more valid guards than its limit, tokens rise, and a fenced counter loses no update.
//!
//! A lease that is broken with `BreakMode::Now` no longer counts. A break excuses a later lease of the same `as_holder`
//! ID only if its call may still have been on its way when that acquire began.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::time::Duration;

use lock_conformance::contention::{Observation, Observations, Subject};
use lock_conformance::history::Access;
use lock_core::{BreakMode, FencingToken, Holder, LockName, Share, Space, Validity};

use super::resource::{Anomalies, FenceAnomalies, Resource, Seen};
use crate::failure::{assert_safe, assert_safe_eq, violate};

#[derive(Default)]
pub(crate) struct Safety {
    /// The guards that were valid at the last check.
    guards: BTreeMap<Holder, Guard>,
    /// The latest observation of each lease, by holder, number of conversions and token.
    leases: BTreeMap<(Holder, u32, u64), Observation>,
    breaks: BTreeMap<Holder, Break>,
    resources: BTreeMap<(Space, LockName), Resource>,
    /// The accesses that the real fence admitted.
    admitted: HashMap<Subject, Vec<Access>>,
}

struct Guard {
    validity: Validity,
    share: Share,
    process: usize,
    token: Option<u64>,
}

/// The attempts to break a holder's lease.
#[derive(Default)]
struct Break {
    /// When an operator first began to break the lease with [`BreakMode::Now`], which ends its exclusion.
    freed_at: Option<Duration>,
    calls_in_flight: u32,
    /// Until when a call that has returned may still reach a server.
    applies_until: Duration,
}

impl Safety {
    /// Notes that a guard has at most `share` from now on, and checks that the valid guards of its name do not exceed
    /// their smallest limit.
    pub(crate) fn note_guard(&mut self, process: usize, guard: &Validity, share: Share, token: Option<u64>) {
        self.guards.insert(guard.holder(), Guard { validity: guard.validity(), share, process, token });
        self.guards.retain(|_, guard| guard.validity.is_valid());
        let is_rival = |other: &&Guard| {
            other.validity.name() == guard.name()
                && other.share.space() == share.space()
                && self.is_entitled(&other.validity)
        };
        let rivals: Vec<&Guard> = self.guards.values().filter(is_rival).collect();
        let limit = rivals.iter().map(|rival| rival.share.limit()).min().unwrap_or_default();
        assert_safe!(rivals.len() <= limit as usize, "these guards of {} are valid at once: {rivals:#?}", guard.name());
    }

    pub(crate) fn note_lease(&mut self, observation: &Observation) {
        self.leases.insert((observation.holder, observation.conversions, observation.lease.token), observation.clone());
        if let Some(guard) = self.guards.get_mut(&observation.holder) {
            guard.token = Some(observation.lease.token);
        }
    }

    /// Notes that the holder's guard was dropped, unless its release has been noted.
    pub(crate) fn note_drop(&mut self, holder: Holder, now: Duration) {
        for (_, observation) in self.leases.range_mut((holder, 0, 0)..=(holder, u32::MAX, u64::MAX)) {
            observation.lease.released.get_or_insert(now);
        }
    }

    /// Notes that an operator is about to break the holder's lease.
    pub(crate) fn note_break(&mut self, holder: Holder, mode: BreakMode, now: Duration) {
        let broken = self.breaks.entry(holder).or_default();
        broken.calls_in_flight += 1;
        if mode == BreakMode::Now {
            broken.freed_at.get_or_insert(now);
        }
    }

    /// Notes that the operator's call has returned, and that no copy of it arrives after `applies_until`.
    pub(crate) fn note_end_of_break(&mut self, holder: Holder, applies_until: Duration) {
        let broken = self.breaks.get_mut(&holder).expect("a break in flight is not forgotten");
        broken.calls_in_flight -= 1;
        broken.applies_until = broken.applies_until.max(applies_until);
    }

    /// Keeps the breaks of a supplied ID's earlier leases from excusing its next one.
    ///
    /// A store breaks whichever lease the ID has when the call arrives, whatever its token. So a break is past only once
    /// none of its calls can still arrive.
    pub(crate) fn forget_past_breaks(&mut self, holder: Holder, now: Duration) {
        let Some(broken) = self.breaks.get(&holder) else { return };
        if broken.calls_in_flight == 0 && broken.applies_until <= now {
            self.end_freed_leases(holder);
            self.breaks.remove(&holder);
        }
    }

    /// Ends the holder's observed leases at the moment at which an operator began to free them.
    fn end_freed_leases(&mut self, holder: Holder) {
        let Some(freed_at) = self.freed_at(holder) else { return };
        for (_, observation) in self.leases.range_mut((holder, 0, 0)..=(holder, u32::MAX, u64::MAX)) {
            let lease = &mut observation.lease;
            lease.expires = lease.expires.min(freed_at);
            lease.believed_until = lease.believed_until.min(freed_at);
            lease.confirmed.retain(|sent| *sent < freed_at);
        }
    }

    pub(crate) fn is_broken(&self, holder: Holder) -> bool {
        self.breaks.contains_key(&holder)
    }

    fn freed_at(&self, holder: Holder) -> Option<Duration> {
        self.breaks.get(&holder)?.freed_at
    }

    /// True if the guard may rely on having its share.
    pub(crate) fn is_entitled(&self, guard: &Validity) -> bool {
        guard.is_valid() && self.freed_at(guard.holder()).is_none()
    }

    /// Begins an access to the resource of the guard's name.
    pub(crate) fn read(&mut self, guard: &Validity, share: Share, token: &FencingToken) -> Seen {
        let is_valid = self.is_entitled(guard);
        self.resource(guard, share).read(token, is_valid)
    }

    /// Completes an access, and returns true if the real fence admitted it.
    pub(crate) fn finish(&mut self, guard: &Validity, share: Share, token: &FencingToken, seen: Seen) -> bool {
        let is_valid = self.is_entitled(guard);
        let is_admitted = self.resource(guard, share).finish(token, is_valid, seen);
        if is_admitted {
            let subject = Subject { realm: token.realm().clone(), space: share.space(), name: guard.name().clone() };
            self.admitted.entry(subject).or_default().push(Access { token: token.number(), share });
        }
        is_admitted
    }

    fn resource(&mut self, guard: &Validity, share: Share) -> &mut Resource {
        self.resources.entry((share.space(), guard.name().clone())).or_insert_with(Resource::new)
    }

    /// Checks the history and the fence of every name, and returns the anomalies behind the weaker fences. A holder's
    /// own estimate of its expiry may be late by `drift`.
    pub(crate) fn conclude(&mut self, drift: Duration) -> FenceAnomalies {
        self.guards.clear();
        let broken: Vec<Holder> = self.breaks.keys().copied().collect();
        for holder in broken {
            self.end_freed_leases(holder);
        }
        let mut observations = Observations::default();
        for (mut observation, number) in std::mem::take(&mut self.leases).into_values().zip(0..) {
            // A caller-supplied holder has several leases, which must not replace each other.
            observation.conversions = number;
            let lease = &mut observation.lease;
            lease.expires = lease.expires.saturating_sub(drift);
            observations.note(observation);
        }
        for (subject, mut history) in observations.histories() {
            history.admitted = self.admitted.remove(&subject).unwrap_or_default();
            if let Err(violation) = history.check() {
                violate(format!("in the history of {}, {violation}: {:?}", subject.name, history.leases));
            }
        }
        let mut anomalies = FenceAnomalies::default();
        for resource in self.resources.values() {
            anomalies.add(resource.fence_anomalies());
        }
        assert_safe_eq!(anomalies.two_marks, Anomalies::default(), "the real fence allowed an anomaly");
        anomalies
    }
}

impl fmt::Debug for Guard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Guard { validity, share, process, token } = self;
        write!(
            f,
            "p{process} as {share:?}, holder {}, token {token:?}, {:?} left",
            validity.holder(),
            validity.remaining()
        )
    }
}
