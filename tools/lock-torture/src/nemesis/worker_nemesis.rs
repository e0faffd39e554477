//! [`WorkerNemesis`]: pauses and kills workers, and sets their wall clocks.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use leasehold::Result;
use leasehold::store::kit::locked;
use lock_conformance::Random;
use lock_testkit::WallClock;

use super::leader_freeze::freeze_ttl;
use super::{ActiveFault, CLOCK_STEPS, Schedule, TICK, sleep_unless};
use crate::fault::{Fault, FaultKind, Target};
use crate::journal::Journal;
use crate::time::now;
use crate::worker::WorkerConfig;
use crate::worker_process::WorkerProcess;

/// Starts the workers, pauses and kills them, and sets their wall clocks.
pub(crate) struct WorkerNemesis {
    workers: Vec<WorkerProcess>,
    configs: Vec<WorkerConfig>,
    /// The workers' wall clocks; none if they cannot be built here.
    clocks: Vec<WallClock>,
    journal: Arc<Mutex<Journal>>,
    random: Random,
    schedule: Schedule,
    active: Vec<ActiveFault>,
    /// Number of workers started so far, including replacements.
    started: usize,
}

impl WorkerNemesis {
    /// Builds a wall clock for each worker; none without a C compiler.
    pub(crate) fn build_clocks(workers: usize) -> Vec<WallClock> {
        let count = if WallClock::is_available() { workers } else { 0 };
        (0..count).map(|_| WallClock::new()).collect()
    }

    /// Starts a worker for each configuration.
    pub(crate) fn start(
        configs: Vec<WorkerConfig>,
        clocks: Vec<WallClock>,
        journal: &Arc<Mutex<Journal>>,
        mut random: Random,
        interval: Duration,
    ) -> WorkerNemesis {
        let start = |config: &WorkerConfig| start(config, &clocks, &mut random, journal);
        let workers: Vec<_> = configs.iter().map(start).collect();
        let (journal, started) = (journal.clone(), workers.len());
        WorkerNemesis {
            workers,
            configs,
            clocks,
            journal,
            random,
            schedule: Schedule::new(interval),
            active: Vec::new(),
            started,
        }
    }

    /// Injects faults until `is_over` returns true, then kills the workers. Returns the number of workers started,
    /// including replacements. `is_freezing` is set during a freeze of etcd's leader.
    ///
    /// # Errors
    ///
    /// Fails if a worker exited unexpectedly.
    pub(crate) fn run(mut self, is_over: impl Fn() -> bool, is_freezing: &AtomicBool) -> Result<usize> {
        while !is_over() {
            self.end(ActiveFault::is_due);
            if is_freezing.load(Ordering::Relaxed) {
                self.end(|_| true);
                // The leases must outlast the election.
                self.replace_all(freeze_ttl)?;
                sleep_unless(Duration::MAX, || is_over() || !is_freezing.load(Ordering::Relaxed));
                // Pauses are sized by the run's TTL, so none would outlast the longer leases.
                if !is_over() {
                    self.replace_all(|ttl| ttl)?;
                }
            } else if self.schedule.is_due(&mut self.random) {
                self.inflict();
            }
            self.workers.iter_mut().try_for_each(WorkerProcess::check)?;
            thread::sleep(TICK);
        }
        self.end(|_| true);
        self.workers.into_iter().for_each(WorkerProcess::kill);
        Ok(self.started)
    }

    fn inflict(&mut self) {
        let number = self.random.below(self.workers.len() as u64) as usize;
        let target = Target::Worker(number);
        if self.active.iter().any(|fault| fault.target == target) {
            return;
        }
        let paused = self.active.iter().filter(|fault| fault.kind == FaultKind::Paused).count();
        if self.random.one_in(4) {
            self.replace(number, self.configs[number].ttl);
        } else if self.random.one_in(4) && !self.clocks.is_empty() {
            // Leases do not depend on a worker's wall clock, so any duration is safe.
            let lasts = self.random.duration_below(4 * self.configs[number].ttl);
            self.clocks[number].set(self.random.one_of(&CLOCK_STEPS));
            self.active.push(ActiveFault::begin(FaultKind::ClockSet, target, now(), lasts));
        } else if 2 * (paused + 1) <= self.workers.len() {
            // Half of the pauses end before the lease, and half of them after it.
            let ttl = self.configs[number].ttl;
            let lasts = match self.random.one_in(2) {
                true => self.random.duration_below(ttl / 2),
                false => ttl + self.random.duration_below(ttl),
            };
            let from = now();
            self.workers[number].pause();
            self.active.push(ActiveFault::begin(FaultKind::Paused, target, from, lasts));
        }
    }

    /// Replaces every worker. `new_ttl` computes its TTL from that of the run.
    fn replace_all(&mut self, new_ttl: fn(Duration) -> Duration) -> Result<()> {
        for number in 0..self.workers.len() {
            // A replacement would hide that the worker has crashed.
            self.workers[number].check()?;
            self.replace(number, new_ttl(self.configs[number].ttl));
        }
        Ok(())
    }

    /// Kills a worker and starts a replacement with this TTL.
    fn replace(&mut self, number: usize, ttl: Duration) {
        let from = now();
        let config = WorkerConfig { ttl, ..self.configs[number].clone() };
        let next = start(&config, &self.clocks, &mut self.random, &self.journal);
        std::mem::replace(&mut self.workers[number], next).kill();
        self.started += 1;
        let fault = Fault { kind: FaultKind::Killed, target: Target::Worker(number), from, until: now() };
        locked(&self.journal).note_fault(fault);
    }

    fn end(&mut self, which: impl Fn(&ActiveFault) -> bool) {
        for fault in self.active.extract_if(.., |fault| which(fault)) {
            match (fault.target, fault.kind) {
                (Target::Worker(number), FaultKind::ClockSet) => self.clocks[number].set(0),
                (Target::Worker(number), _) => self.workers[number].resume(),
                _ => {}
            }
            locked(&self.journal).note_fault(fault.ended());
        }
    }
}

fn start(
    config: &WorkerConfig,
    clocks: &[WallClock],
    random: &mut Random,
    journal: &Arc<Mutex<Journal>>,
) -> WorkerProcess {
    let config = WorkerConfig { seed: random.next_u64(), ..config.clone() };
    WorkerProcess::start(&config, clocks.get(config.number), journal)
}
