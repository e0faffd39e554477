//! What the processes do. To add a workload, write a file with a [`Workload`] and list it in [`UNSTAGED`], or in
//! [`staged::ALL`] if it causes its own faults.
//!
//! The workloads `jobs`, `long_holds`, `moves`, `overload`, `shutdown` and `turns` compare exact times. They have fixed
//! settings and no single or lasting fault, and do not run on real stores.
//!
//! The waits of `contenders`, `jobs`, `moves` and `records`, and those of a process that is cut off for ever, are not
//! checked for handover or order.

mod callers;
mod contenders;
mod elections;
mod jobs;
mod long_holds;
mod many_permits;
mod moves;
mod options;
mod overload;
mod queue;
pub(crate) mod races;
mod records;
mod reentries;
mod sets;
mod shutdown;
mod staged;
mod stale_writers;
mod supervised;
mod turns;
mod two_stores;
mod workload;

use lock_conformance::Random;

pub(crate) use self::workload::Workload;
use crate::scenario::Scenario;

const UNSTAGED: &[&Workload] = &[
    &callers::WORKLOAD,
    &contenders::WORKLOAD,
    &elections::WORKLOAD,
    &jobs::WORKLOAD,
    &long_holds::WORKLOAD,
    &many_permits::WORKLOAD,
    &moves::WORKLOAD,
    &options::WORKLOAD,
    &overload::WORKLOAD,
    &queue::WORKLOAD,
    &records::WORKLOAD,
    &reentries::WORKLOAD,
    &sets::WORKLOAD,
    &shutdown::WORKLOAD,
    &stale_writers::WORKLOAD,
    &supervised::WORKLOAD,
    &turns::WORKLOAD,
    &two_stores::WORKLOAD,
];

pub(crate) fn all() -> impl Iterator<Item = &'static Workload> {
    UNSTAGED.iter().chain(staged::ALL).copied()
}

/// True if the workload runs with any settings and kinds of fault, and in real time. The others compare exact times.
pub(crate) fn is_portable(workload: &Workload) -> bool {
    let exact = [
        jobs::WORKLOAD,
        long_holds::WORKLOAD,
        moves::WORKLOAD,
        overload::WORKLOAD,
        shutdown::WORKLOAD,
        turns::WORKLOAD,
    ];
    exact.iter().chain(staged::ALL.iter().copied()).all(|other| other.name != workload.name)
}

/// Chooses a workload by weight, and sometimes a second one to run beside it.
pub(crate) fn choose(scenario: &Scenario, random: &mut Random) -> Vec<&'static Workload> {
    let mut weighted = Vec::new();
    for workload in all() {
        if scenario.is_real() && !is_portable(workload) {
            continue;
        }
        weighted.extend(std::iter::repeat_n(workload, (workload.weight)(scenario)));
    }
    let first = random.one_of(&weighted);
    let second = random.one_of(&weighted);
    let can_combine = first.name != second.name && !first.runs_alone && !second.runs_alone;
    if can_combine && random.one_in(8) { vec![first, second] } else { vec![first] }
}
