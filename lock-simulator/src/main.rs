//! A deterministic simulator of the product's code, in paused time. `docs/internals/simulator.md` describes it.
//!
//! | file | contents |
//! |---|---|
//! | `scenario.rs` | what a seed chooses: the store, the hosts and the incidents |
//! | `timeline.rs` | the time, the events and the rare paths of one run |
//! | `process.rs`, `link.rs` | a process that can crash or pause, and its faulty link to a server |
//! | `stores/` | the stores behind those links |
//! | `rules/` | the rules of safety and progress |
//! | `world.rs` | the state that all processes share |
//! | `app.rs`, `tenure.rs` | how a workload waits and holds, so that the rules see it |
//! | `hosts.rs`, `incidents.rs` | starting processes, and what happens to them |
//! | `workloads/` | what the processes do |
//! | `simulation.rs`, `failure.rs`, `batch.rs` | one run, its failure, and many runs |

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

mod app;
mod batch;
mod failure;
mod hosts;
mod incidents;
mod link;
mod process;
mod rules;
mod scenario;
mod simulation;
mod stores;
mod tenure;
mod timeline;
mod workloads;
mod world;

use std::time::{Duration, Instant};

use lock_conformance::Random;

use crate::batch::{Batch, MIN_SEEDS_FOR_COVERAGE};
use crate::simulation::{has_workload, simulate};
use crate::workloads::Workload;

/// They must reach every rare path, and take less than a minute of one CPU in a debug build.
const FIXED_SEEDS: u64 = MIN_SEEDS_FOR_COVERAGE;
const FULL_TIER_TIME: Duration = Duration::from_secs(600);
/// One seed in this many is also run twice.
const REPLAY_INTERVAL: usize = 25;

fn variable(name: &str) -> Option<u64> {
    let value = std::env::var(name).ok()?;
    Some(value.parse().unwrap_or_else(|_| panic!("{name} is {value:?}; expected a number")))
}

fn fresh_seed() -> u64 {
    lock_core::random::bits128() as u64
}

/// The workload to which `LEASEHOLD_WORKLOAD` limits the seeds.
fn only_workload() -> Option<&'static Workload> {
    let name = std::env::var("LEASEHOLD_WORKLOAD").ok()?;
    let Some(workload) = workloads::ALL.iter().find(|workload| workload.name == name) else {
        let names: Vec<_> = workloads::ALL.iter().map(|workload| workload.name).collect();
        panic!("LEASEHOLD_WORKLOAD is {name:?}; expected one of {names:?}");
    };
    Some(workload)
}

/// The fixed seeds, unless `LEASEHOLD_SEED` names one or `LEASEHOLD_SCHEDULES` asks for that many fresh ones.
fn seeds() -> Vec<u64> {
    if let Some(seed) = variable("LEASEHOLD_SEED") {
        return vec![seed];
    }
    let only = only_workload();
    let is_wanted = |seed: &u64| only.is_none_or(|workload| has_workload(*seed, workload));
    if let Some(count) = variable("LEASEHOLD_SCHEDULES") {
        return std::iter::repeat_with(fresh_seed).filter(is_wanted).take(count as usize).collect();
    }
    let mut random = Random::new(0);
    (0..FIXED_SEEDS).map(|_| random.next_u64()).filter(is_wanted).collect()
}

#[test]
fn seeds_keep_the_rules() {
    let mut batch = Batch::default();
    for seed in seeds() {
        let outcome = simulate(seed);
        if variable("LEASEHOLD_SEED").is_some() {
            println!("{}; workloads: {}", outcome.scenario, outcome.workloads.join(", "));
            for event in &outcome.events {
                println!("{event}");
            }
        }
        batch.add(outcome);
    }
    batch.conclude(only_workload());
}

#[test]
#[ignore = "full tier"]
fn fresh_seeds_keep_the_rules_for_ten_minutes() {
    let started = Instant::now();
    let mut batch = Batch::default();
    while started.elapsed() < FULL_TIER_TIME {
        batch.add(simulate(fresh_seed()));
    }
    batch.conclude(None);
}

#[test]
fn seed_repeats_exactly() {
    for seed in seeds().into_iter().step_by(REPLAY_INTERVAL) {
        let first = simulate(seed).events;
        let second = simulate(seed).events;
        assert!(!first.is_empty(), "seed {seed} has no events");
        for (one, other) in first.iter().zip(&second) {
            assert!(one == other, "two runs of seed {seed} differ:\n{one}\n{other}");
        }
        assert_eq!(first.len(), second.len(), "one run of seed {seed} has more events");
    }
}
