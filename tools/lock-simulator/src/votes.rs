//! Without a fault, no lease stays on only a minority of a quorum, where it would block others and protect nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use lock_core::{Holder, LockName, LockStore, Space};

use crate::deployment::Side;
use crate::failure::assert_progress;
use crate::world::World;

/// Checks the members after every message, from the end of the faults on. It never returns.
pub(crate) async fn audit(world: &World) {
    world.timeline.sleep_until(world.scenario.settled_at()).await;
    let mut first_seen: BTreeMap<(LockName, Holder), Duration> = BTreeMap::new();
    // A single fault may be the loss of a release.
    while world.timeline.repaired_at().is_zero() {
        let leases = minority_leases(world).await;
        first_seen.retain(|lease, _| leases.contains(lease));
        for (name, holder) in leases {
            let since = *first_seen.entry((name.clone(), holder)).or_insert(world.now());
            let is_recent = world.now() <= since + 2 * world.scenario.step_time();
            let is_broken = world.safety().is_broken(holder);
            assert_progress!(is_recent || is_broken, "{holder} has had {name} on only a minority since {since:?}");
        }
        world.timeline.server_changed.notified().await;
    }
    std::future::pending().await
}

async fn minority_leases(world: &World) -> Vec<(LockName, Holder)> {
    let members = world.servers(Side::First).memory_stores();
    let mut votes: BTreeMap<(LockName, Holder), usize> = BTreeMap::new();
    for member in members {
        for (name, holders) in member.list(Space::Locks, None, usize::MAX).await.unwrap() {
            for holder in holders.iter().filter(|by| !by.vacant).filter_map(|by| by.holder) {
                *votes.entry((name.clone(), holder)).or_default() += 1;
            }
        }
    }
    votes.retain(|_, count| *count <= members.len() / 2);
    votes.into_keys().collect()
}
