//! [`StoreNemesis`]: injects server and network faults.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use leasehold::store::kit::locked;
use lock_conformance::Random;
use lock_testkit::Server as _;

use super::leader_freeze::freeze_leader;
use super::leader_pause::pause_leader;
use super::replica_lag::{MAX_LAG_TTLS, has_grants_to_lose};
use super::{ActiveFault, CLOCK_STEPS, Schedule, TICK, sleep_unless};
use crate::deployment::{Deployment, LeaderFault};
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

/// The time of random faults between two faults of a cluster's leader, in fault intervals.
const INTERVALS_BETWEEN_LEADER_FAULTS: u32 = 40;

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

    /// Injects faults until `is_over` returns true, then ends those still in progress. Sets `is_freezing` during a
    /// freeze of etcd's leader.
    pub(crate) fn run(mut self, is_over: impl Fn() -> bool, is_freezing: &AtomicBool) {
        let between_leader_faults = self.schedule.interval.saturating_mul(INTERVALS_BETWEEN_LEADER_FAULTS);
        // The first one comes early, so that a short run has it too.
        let mut next_leader_fault = now() + between_leader_faults / 4;
        while !is_over() {
            if let Some(fault) = self.deployment.leader_fault
                && now() >= next_leader_fault
            {
                self.depose_leader(fault, &is_over, is_freezing);
                next_leader_fault = now() + between_leader_faults;
                continue;
            }
            self.end(ActiveFault::is_due);
            // A store that this program has not started is left alone.
            let has_servers = !matches!(self.deployment.servers, Servers::None);
            if has_servers && self.schedule.is_due(&mut self.random) {
                self.inflict(&is_over);
            }
            thread::sleep(TICK);
        }
        self.end(|_| true);
    }

    fn inflict(&mut self, is_over: &impl Fn() -> bool) {
        let choices = if self.deployment.servers.count() == 0 { 4 } else { 3 };
        match self.random.below(choices) {
            0 if self.deployment.servers.count() > 0 => self.disturb_server(),
            3 => self.fail_over(is_over),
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
        if self.deployment.links.is_empty() {
            return;
        }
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

    /// Ends all other faults of the store, so that the followers can hold an election, and pauses the leader.
    fn depose_leader(&mut self, fault: LeaderFault, is_over: &impl Fn() -> bool, is_freezing: &AtomicBool) {
        self.end(|_| true);
        let Servers::Cluster(cluster) = &mut self.deployment.servers else { return };
        let pause = match fault {
            LeaderFault::Pause => pause_leader(cluster.as_mut(), self.ttl, is_over),
            LeaderFault::EtcdFreeze => {
                is_freezing.store(true, Ordering::Relaxed);
                let pause = freeze_leader(cluster.as_mut(), self.ttl, is_over);
                is_freezing.store(false, Ordering::Relaxed);
                pause
            }
        };
        if let Some(pause) = pause {
            locked(&self.journal).note_fault(pause);
        }
    }

    /// Promotes a replica that has missed some grants. A fixed lag would contain none on a busy machine.
    fn fail_over(&mut self, is_over: &impl Fn() -> bool) {
        self.end(|_| true);
        let Servers::Replicated(pair) = &mut self.deployment.servers else { return };
        let from = now();
        pair.hold_replication();
        let held_since = now();
        sleep_unless(MAX_LAG_TTLS * self.ttl, || is_over() || has_grants_to_lose(&locked(&self.journal), held_since));
        pair.fail_over();
        pair.recover();
        self.note(FaultKind::FailOver, Target::Server(0), from);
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
