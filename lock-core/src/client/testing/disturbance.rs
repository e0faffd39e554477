//! [`Call`], [`Disturbance`], [`Mix`] and the plan that combines them: which call is disturbed, how, and how often.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use super::random::Random;

/// A kind of store call into which faults can be injected. Operator calls other than diagnosis and inspection
/// are never affected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Call {
    /// [`LockStore::request`](crate::LockStore::request).
    Request,
    /// [`LockStore::renew`](crate::LockStore::renew).
    Renew,
    /// [`LockStore::release`](crate::LockStore::release).
    Release,
    /// [`TokenRaiser::raise`](crate::TokenRaiser::raise).
    Raise,
    /// [`RecordStore::read_record`](crate::RecordStore::read_record) and
    /// [`RecordStore::replace_record`](crate::RecordStore::replace_record).
    Record,
    /// [`Converter::convert`](crate::Converter::convert).
    Convert,
    /// [`Publisher::publish`](crate::Publisher::publish).
    Publish,
    /// [`LockStore::diagnose`](crate::LockStore::diagnose).
    Diagnose,
    /// [`RunStore::read_runs`](crate::RunStore::read_runs).
    ReadRuns,
    /// [`RunStore::replace_runs`](crate::RunStore::replace_runs).
    ReplaceRuns,
    /// [`LockStore::inspect`](crate::LockStore::inspect), which observers use. A random schedule never affects it.
    Inspect,
}

/// A fault injected into one call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Disturbance {
    /// No fault: the call is applied and answered.
    Pass,
    /// It reaches the store late.
    Delay(Duration),
    /// It reaches the store late, and its reply comes late.
    DelayBoth(Duration),
    /// It is applied, and its reply comes late.
    DelayReply(Duration),
    /// It does not reach the store; the error says that it had no effect.
    Fail,
    /// It is applied; the error says that the effect is unknown.
    FailApplied,
    /// It is applied, and its reply never comes.
    LoseReply,
    /// It never reaches the store, and no reply comes.
    Hang,
    /// An error says at once that the effect is unknown; it is applied after this delay.
    ApplyLate(Duration),
    /// It is applied and answered, and applied a second time after this delay.
    ApplyTwice(Duration),
    /// The store refuses it with [`Denied`](crate::ErrorKind::Denied). A random schedule never draws this.
    Deny,
}

/// The fault rate and the longest delay of a random schedule.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Mix {
    /// Percentage of calls that are disturbed.
    pub fault_percent: u64,
    /// The longest delay.
    pub max_delay: Duration,
}

impl Mix {
    /// Disturbs this percentage of the calls, with delays up to `max_delay`.
    pub fn new(fault_percent: u64, max_delay: Duration) -> Mix {
        Mix { fault_percent, max_delay }
    }

    pub(crate) fn draw(&self, random: &mut Random) -> Disturbance {
        if random.below(100) >= self.fault_percent {
            return Disturbance::Pass;
        }
        let nanos = u64::try_from(self.max_delay.as_nanos()).unwrap_or(u64::MAX);
        let delay = Duration::from_nanos(random.below(nanos));
        match random.below(10) {
            0..2 => Disturbance::Delay(delay),
            2..4 => Disturbance::DelayReply(delay),
            4 => Disturbance::Fail,
            5 => Disturbance::FailApplied,
            6 => Disturbance::LoseReply,
            7 => Disturbance::Hang,
            8 => Disturbance::ApplyLate(delay),
            _ => Disturbance::ApplyTwice(delay),
        }
    }
}

/// The upcoming disturbances, and the call counts. A script takes precedence, then a permanent disturbance,
/// then the random schedule.
#[derive(Default)]
pub(super) struct Plan {
    script: HashMap<Call, VecDeque<Disturbance>>,
    always: HashMap<Call, Disturbance>,
    random: Option<(Random, Mix)>,
    counts: HashMap<Call, usize>,
}

impl Plan {
    pub(super) fn random(seed: u64, mix: Mix) -> Plan {
        Plan { random: Some((Random::new(seed), mix)), ..Plan::default() }
    }

    pub(super) fn script(&mut self, call: Call, disturbances: impl IntoIterator<Item = Disturbance>) {
        self.script.entry(call).or_default().extend(disturbances);
    }

    pub(super) fn always(&mut self, call: Call, disturbance: Disturbance) {
        self.always.insert(call, disturbance);
    }

    pub(super) fn clear(&mut self) {
        (self.script, self.always, self.random) = Default::default();
    }

    pub(super) fn count(&self, call: Call) -> usize {
        self.counts.get(&call).copied().unwrap_or_default()
    }

    /// Counts a call, and decides its disturbance.
    pub(super) fn next(&mut self, call: Call) -> Disturbance {
        *self.counts.entry(call).or_default() += 1;
        if let Some(disturbance) = self.script.get_mut(&call).and_then(VecDeque::pop_front) {
            return disturbance;
        }
        if let Some(disturbance) = self.always.get(&call) {
            return *disturbance;
        }
        // A draw would change the schedules of existing seeds.
        if call == Call::Inspect {
            return Disturbance::Pass;
        }
        self.random.as_mut().map_or(Disturbance::Pass, |(random, mix)| mix.draw(random))
    }
}
