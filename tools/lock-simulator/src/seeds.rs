//! The seeds that the environment selects.

use lock_conformance::Random;
use lock_core::Guarantees;

use crate::simulation::Plan;
use crate::workloads::{self, Workload};

fn variable(name: &str) -> Option<u64> {
    let value = std::env::var(name).ok()?;
    Some(value.parse().unwrap_or_else(|_| panic!("{name} is {value:?}; expected a number")))
}

/// The seed that `LEASEHOLD_SEED` names.
pub(crate) fn only_seed() -> Option<u64> {
    variable("LEASEHOLD_SEED")
}

/// The workload to which `LEASEHOLD_WORKLOAD` limits the seeds.
pub(crate) fn only_workload() -> Option<&'static Workload> {
    let name = std::env::var("LEASEHOLD_WORKLOAD").ok()?;
    let Some(workload) = workloads::all().find(|workload| workload.name == name) else {
        let names: Vec<_> = workloads::all().map(|workload| workload.name).collect();
        panic!("LEASEHOLD_WORKLOAD is {name:?}; expected one of {names:?}");
    };
    Some(workload)
}

pub(crate) fn fresh() -> u64 {
    lock_core::random::bits128() as u64
}

/// A number of seeds.
#[derive(Clone, Copy)]
pub(crate) enum Seeds {
    /// The same in every run.
    Fixed(u64),
    Fresh(u64),
}

/// Returns the `default` seeds, unless `LEASEHOLD_SEED` names one or `LEASEHOLD_SCHEDULES` asks for that many fresh ones.
/// `real` has the guarantees of the real store, if there is one.
pub(crate) fn selected(default: Seeds, real: Option<Guarantees>) -> Vec<u64> {
    /// Ends the search for a workload that cannot run on this store.
    const MAX_TRIES_PER_SEED: u64 = 1_000;
    if let Some(seed) = only_seed() {
        return vec![seed];
    }
    let only = only_workload();
    let is_wanted = |seed: &u64| only.is_none_or(|workload| Plan::choose(*seed, real).has(workload));
    match variable("LEASEHOLD_SCHEDULES").map_or(default, Seeds::Fresh) {
        Seeds::Fixed(count) => fixed_seeds(count).filter(is_wanted).collect(),
        Seeds::Fresh(count) => {
            let tries = count.saturating_mul(MAX_TRIES_PER_SEED);
            (0..tries).map(|_| fresh()).filter(is_wanted).take(count as usize).collect()
        }
    }
}

/// Like [`selected`], for races. They are one workload, so `LEASEHOLD_WORKLOAD` does not apply.
pub(crate) fn selected_races(fixed_count: u64) -> Vec<u64> {
    if let Some(seed) = only_seed() {
        return vec![seed];
    }
    match variable("LEASEHOLD_SCHEDULES") {
        Some(count) => (0..count).map(|_| fresh()).collect(),
        None => fixed_seeds(fixed_count).collect(),
    }
}

pub(crate) fn fixed_seeds(count: u64) -> impl Iterator<Item = u64> {
    let mut random = Random::new(0);
    (0..count).map(move |_| random.next_u64())
}
