//! [`Batch`]: the combined result of many seeds.
//!
//! A large batch also checks itself. It must run every workload and reach every `RarePath`, and three weaker fences
//! must each let an anomaly through.

use std::collections::{BTreeMap, BTreeSet};

use libtest_mimic::Failed;

use crate::rules::FenceAnomalies;
use crate::seeds;
use crate::simulation::Outcome;
use crate::timeline::RarePath;
use crate::verdict::{self, FailedSeed, Tolerance};
use crate::workloads::{self, races};

/// A smaller batch may miss a rare path by chance.
pub(crate) const MIN_SEEDS_FOR_COVERAGE: u64 = 2_000;
/// The same for a batch of one workload.
const MIN_SEEDS_OF_ONE_WORKLOAD: u64 = 200;
/// A long batch reports its progress after this many seeds.
const REPORT_INTERVAL: u64 = 5_000;
/// The number of events that are shown before a failure.
const SHOWN_EVENTS: usize = 20;

#[derive(Default)]
pub(crate) struct Batch {
    seeds: u64,
    workloads: BTreeSet<&'static str>,
    /// The number of seeds that reached each path.
    paths: BTreeMap<RarePath, u64>,
    fence_anomalies: FenceAnomalies,
    failures: Vec<FailedSeed>,
    /// The assertions and stores for which a timeline has been printed.
    shown: BTreeSet<String>,
}

impl Batch {
    /// Adds a run, and prints its failure. Only the first of its kind has a timeline.
    pub(crate) fn add(&mut self, outcome: &Outcome) {
        if seeds::only_seed().is_some() {
            println!("{}", outcome.trace());
        }
        self.seeds += 1;
        self.workloads.extend(&outcome.workloads);
        self.fence_anomalies.add(outcome.fence_anomalies);
        for path in &outcome.paths {
            *self.paths.entry(*path).or_default() += 1;
        }
        if self.seeds.is_multiple_of(REPORT_INTERVAL) {
            println!("{} seeds have run", self.seeds);
        }
        let Some(failure) = &outcome.failure else { return };
        let seed = outcome.seed;
        self.failures.push(FailedSeed { seed, class: failure.class, location: failure.location.clone() });
        println!(
            "\nseed {seed}, number {} of the batch, failed a check of {} at {}",
            self.seeds, failure.class, failure.location
        );
        println!("{}", failure.message);
        if outcome.scenario.is_real() {
            // The seed may not fail again, so its whole trace is kept.
            let path = std::env::temp_dir().join(format!("leasehold-{}-seed-{seed}.log", std::process::id()));
            match std::fs::write(&path, outcome.trace()) {
                Ok(()) => println!("its trace is in {}", path.display()),
                Err(error) => println!("cannot write its trace to {}: {error}", path.display()),
            }
        }
        if !self.shown.insert(format!("{} on {:?}", failure.location, outcome.scenario.store)) {
            return;
        }
        println!("to repeat it and see every call, run this test with LEASEHOLD_SEED={seed}");
        println!("{}; workloads: {}", outcome.scenario, outcome.workloads.join(", "));
        let events: Vec<_> = outcome.events.iter().filter(|event| !event.is_call).collect();
        for event in &events[events.len().saturating_sub(SHOWN_EVENTS)..] {
            println!("{event}");
        }
    }

    /// Fails if a seed has failed in a way that is not tolerated.
    pub(crate) fn conclude(&self, tolerance: Tolerance) -> Result<(), Failed> {
        println!("\n{} seeds; those that reached each rare path: {:?}", self.seeds, self.paths);
        if self.seeds == 0 {
            return Err(
                "no seed has the workload in LEASEHOLD_WORKLOAD; set LEASEHOLD_SCHEDULES, or choose another".into()
            );
        }
        let blocking = verdict::blocking(&self.failures, self.seeds, tolerance);
        if !blocking.is_empty() {
            let lines: Vec<_> = blocking.iter().map(ToString::to_string).collect();
            return Err(
                format!("of {} seeds, these failed, with details above:\n{}", self.seeds, lines.join("\n")).into()
            );
        }
        Ok(())
    }

    /// Checks that a large batch was not too tame to prove anything. The seeds of one workload need to reach only its
    /// paths.
    pub(crate) fn check_coverage(&self) {
        let has_races = self.workloads.contains(races::WORKLOAD.name);
        let only_workload = if has_races { Some(&races::WORKLOAD) } else { seeds::only_workload() };
        match only_workload {
            Some(workload) if self.seeds >= MIN_SEEDS_OF_ONE_WORKLOAD => self.check_paths(workload.rare_paths),
            None if self.seeds >= MIN_SEEDS_FOR_COVERAGE => self.check_all_workloads(),
            _ => {}
        }
    }

    fn check_paths(&self, paths: &[RarePath]) {
        for path in paths {
            assert!(self.paths.contains_key(path), "no seed reached the path {path:?}");
        }
    }

    fn check_all_workloads(&self) {
        self.check_paths(RarePath::COMMON);
        for workload in workloads::all() {
            assert!(self.workloads.contains(workload.name), "no seed ran the workload {}", workload.name);
            self.check_paths(workload.rare_paths);
        }
        let FenceAnomalies { no_fence, one_mark, exclusive_mark, .. } = self.fence_anomalies;
        assert!(no_fence.conflicts > 0, "without a fence there was no conflict");
        assert!(one_mark.refusals > 0, "a fence with one mark refused no live holder");
        assert!(exclusive_mark.conflicts > 0, "a fence with only the exclusive mark had no conflict");
    }
}
