//! [`StoreNemesis`]: injects server and network faults.

use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use leasehold::store::kit::locked;
use lock_conformance::Random;

use super::{ActiveFault, CLOCK_STEPS, Schedule, TICK};
use crate::deployment::Deployment;
use crate::fault::{Fault, FaultKind, Target};
use crate::journal::Journal;
use crate::servers::Servers;
use crate::time::now;

/// Injects server and network faults.
pub(crate) struct StoreNemesis<'d> {
    deployment: &'d mut Deployment,
    journal: Arc<Mutex<Journal>>,
    random: Random,
    schedule: Schedule,
    ttl: Duration,
    active: Vec<ActiveFault>,
    /// The servers are left alone until this time.
    recovering_until: Duration,
}

const LINK_FAULTS: [FaultKind; 5] =
    [FaultKind::Cut, FaultKind::Held, FaultKind::Delayed, FaultKind::RepliesLost, FaultKind::Silenced];

impl StoreNemesis<'_> {
    pub(crate) fn new<'d>(
        deployment: &'d mut Deployment,
        journal: &Arc<Mutex<Journal>>,
        random: Random,
        interval: Duration,
        ttl: Duration,
    ) -> StoreNemesis<'d> {
        let (journal, schedule) = (journal.clone(), Schedule::new(interval));
        StoreNemesis {
            deployment,
            journal,
            random,
            schedule,
            ttl,
            active: Vec::new(),
            recovering_until: Duration::ZERO,
        }
    }

    /// Injects faults until `is_over` returns true, then ends those still in progress.
    pub(crate) fn run(mut self, is_over: impl Fn() -> bool) {
        while !is_over() {
            self.end(ActiveFault::is_due);
            // A store that this program has not started is left alone.
            if !self.deployment.links.is_empty() && self.schedule.is_due(&mut self.random) {
                self.inflict();
            }
            thread::sleep(TICK);
        }
        self.end(|_| true);
    }

    fn inflict(&mut self) {
        let choices = if self.deployment.servers.count() == 0 { 4 } else { 3 };
        match self.random.below(choices) {
            0 if self.deployment.servers.count() > 0 => self.disturb_server(),
            3 => self.fail_over(),
            _ => self.disturb_link(),
        }
    }

    /// Pauses or restarts a server, or steps its clock. Only one server is affected at a time, to keep a majority.
    fn disturb_server(&mut self) {
        if now() < self.recovering_until || self.active.iter().any(|fault| matches!(fault.target, Target::Server(_))) {
            return;
        }
        let index = self.random.below(self.deployment.servers.count() as u64) as usize;
        let (target, from) = (Target::Server(index), now());
        if self.deployment.has_clock && self.random.one_in(2) {
            let lasts = self.random.duration_below(self.ttl * 3 / 2);
            self.deployment.servers.set_clock(self.random.one_of(&CLOCK_STEPS));
            self.active.push(ActiveFault::begin(FaultKind::ClockSet, target, from, lasts));
        } else if self.deployment.allows_kills && self.random.one_in(3) {
            self.deployment.servers.restart(index);
            self.note(FaultKind::Killed, target, from);
            // Otherwise a server that starts slowly would be down for most of the run.
            self.recovering_until = now() + 2 * (now() - from);
        } else {
            let lasts = self.random.duration_below(self.ttl * 3 / 2);
            self.deployment.servers.pause(index);
            self.active.push(ActiveFault::begin(FaultKind::Paused, target, from, lasts));
        }
    }

    fn disturb_link(&mut self) {
        let index = self.random.below(self.deployment.links.len() as u64) as usize;
        let (kind, target, from) = (self.random.one_of(&LINK_FAULTS), Target::Link(index), now());
        if self.active.iter().any(|fault| fault.target == target) {
            return;
        }
        let link = &self.deployment.links[index];
        match kind {
            FaultKind::Cut => link.cut(),
            FaultKind::Held => link.hold(),
            FaultKind::RepliesLost => link.lose_replies(),
            FaultKind::Delayed => link.delay(self.random.duration_below(self.ttl / 4)),
            _ => {
                link.drop_traffic();
                return self.note(kind, target, from);
            }
        }
        let lasts = self.random.duration_below(self.ttl);
        self.active.push(ActiveFault::begin(kind, target, from, lasts));
    }

    fn fail_over(&mut self) {
        self.end(|_| true);
        let (from, lag) = (now(), self.ttl / 4 + self.random.duration_below(self.ttl / 4));
        if let Servers::Replicated(pair) = &mut self.deployment.servers {
            pair.swap(lag);
            self.note(FaultKind::FailOver, Target::Server(0), from);
        }
    }

    fn end(&mut self, which: impl Fn(&ActiveFault) -> bool) {
        for fault in self.active.extract_if(.., |fault| which(fault)) {
            match fault.target {
                Target::Server(_) if fault.kind == FaultKind::ClockSet => self.deployment.servers.set_clock(0),
                Target::Server(index) => self.deployment.servers.resume(index),
                Target::Link(index) if fault.kind == FaultKind::Delayed => {
                    self.deployment.links[index].delay(Duration::ZERO);
                }
                Target::Link(index) => self.deployment.links[index].forward(),
                Target::Worker(_) => {}
            }
            locked(&self.journal).note_fault(fault.ended());
        }
    }

    /// Records a fault that has already ended.
    fn note(&self, kind: FaultKind, target: Target, from: Duration) {
        locked(&self.journal).note_fault(Fault { kind, target, from, until: now() });
    }
}
