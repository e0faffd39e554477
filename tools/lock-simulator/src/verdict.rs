//! Which failed seeds make their batch fail.

use std::fmt;

use libtest_mimic::Failed;

use crate::failure::Class;

/// A check of progress may fail once in this many fresh seeds.
const SEEDS_PER_MISS: u64 = 10_000;

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Tolerance {
    None,
    /// For the fresh seeds of a release. They are so many that some bound is usually missed, and an exception for each
    /// would in time hide real faults.
    RareMisses,
}

pub(crate) struct FailedSeed {
    pub(crate) seed: u64,
    pub(crate) class: Class,
    /// The file and line of the assertion.
    pub(crate) location: String,
}

/// The failures that make a batch of this many seeds fail.
pub(crate) fn blocking(failures: &[FailedSeed], seeds: u64, tolerance: Tolerance) -> Vec<&FailedSeed> {
    // One miss says nothing about its rate, however small the batch is.
    let max_misses = (seeds / SEEDS_PER_MISS).max(1);
    let is_tolerated = |failure: &FailedSeed| {
        let count = failures.iter().filter(|other| other.location == failure.location).count() as u64;
        tolerance == Tolerance::RareMisses && failure.class != Class::Safety && count <= max_misses
    };
    failures.iter().filter(|failure| !is_tolerated(failure)).collect()
}

impl fmt::Display for FailedSeed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "seed {}: {} at {}", self.seed, self.class, self.location)
    }
}

/// A scripted test of this module.
pub(crate) fn check_that_only_rare_misses_are_tolerated() -> Result<(), Failed> {
    let failed = |seed, class, location: &str| FailedSeed { seed, class, location: location.to_owned() };
    let failures = [
        failed(1, Class::Safety, "exclusion"),
        failed(2, Class::Progress, "handover"),
        failed(3, Class::Progress, "order"),
        failed(4, Class::Progress, "order"),
    ];
    let judge = |seeds, tolerance| -> Vec<_> {
        blocking(&failures, seeds, tolerance).iter().map(|failure| failure.seed).collect()
    };
    assert_eq!(judge(20_000, Tolerance::RareMisses), [1]);
    assert_eq!(judge(19_999, Tolerance::RareMisses), [1, 3, 4]);
    assert_eq!(judge(100, Tolerance::RareMisses), [1, 3, 4]);
    assert_eq!(judge(20_000, Tolerance::None), [1, 2, 3, 4]);
    Ok(())
}
