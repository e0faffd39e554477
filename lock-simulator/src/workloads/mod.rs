//! What the processes do. To add a workload, write a file with a [`Workload`] and list it in [`ALL`].

mod callers;
mod contenders;
mod elections;
mod jobs;
mod moves;
mod overload;
mod sets;
mod shutdown;
mod turns;
mod two_stores;
mod workload;

use lock_conformance::Random;

pub(crate) use self::workload::Workload;
use crate::scenario::Scenario;

pub(crate) const ALL: &[&Workload] = &[
    &callers::WORKLOAD,
    &contenders::WORKLOAD,
    &elections::WORKLOAD,
    &jobs::WORKLOAD,
    &moves::WORKLOAD,
    &overload::WORKLOAD,
    &sets::WORKLOAD,
    &shutdown::WORKLOAD,
    &turns::WORKLOAD,
    &two_stores::WORKLOAD,
];

/// Chooses a workload by weight, and sometimes a second one to run beside it.
pub(crate) fn choose(scenario: &Scenario, random: &mut Random) -> Vec<&'static Workload> {
    let mut weighted = Vec::new();
    for workload in ALL {
        weighted.extend(std::iter::repeat_n(*workload, (workload.weight)(scenario)));
    }
    let first = random.one_of(&weighted);
    let second = random.one_of(&weighted);
    let can_combine = first.name != second.name && !first.runs_alone && !second.runs_alone;
    if can_combine && random.one_in(8) { vec![first, second] } else { vec![first] }
}
