//! The rules for the end of a run: nothing is held or queued, and no task is left.
//!
//! After faults, `lock-cas` and real stores may keep a faulty process's entries until the next grant.

use std::time::Duration;

use lock_conformance::Random;
use lock_core::kit::locked;
use lock_core::{HeldBy, Offer, Share, Space};
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::app::{App, Patience};
use crate::deployment::{Deployment, Side};
use crate::failure::{assert_progress, assert_timely, miss_bound};
use crate::hosts::Hosts;
use crate::rules::Key;
use crate::scenario::{HostPlan, IncidentKind, Scenario, StoreKind, permit_of};
use crate::stores::holders_at;

/// Closes all processes once the faults have no effect, and checks that they leave nothing in the stores.
pub(crate) async fn close_and_inspect(hosts: &Hosts, random: &mut Random) {
    let world = &hosts.world;
    world.settle().await;
    let last_drop = *locked(&world.last_drop_after_close);
    if let Some(dropped) = last_drop {
        world.timeline.sleep_until(dropped + world.scenario.step_time()).await;
    }

    // They connect first, so that no time passes between the closing and the inspection.
    let mut inspectors = Vec::new();
    for &side in world.sides() {
        let inspector = hosts.connect(Deployment::Only(side), HostPlan::RELIABLE, random).await;
        inspectors.push((inspector, world.servers(side).kind));
    }
    let mut closing = JoinSet::new();
    let mut healthy = Vec::new();
    for app in (0..hosts.count()).filter_map(|host| hosts.take(host)) {
        if world.is_healthy_since(&app.process, Duration::ZERO) {
            healthy.push(app.process.name());
        }
        closing.spawn(async move { app.close().await });
    }
    closing.join_all().await;
    let names = world.progress().names();
    for (inspector, store) in &inspectors {
        for key in &names {
            check_that_name_is_free(inspector, *store, key, &healthy).await;
        }
    }
}

/// Checks that nothing is held or queued after all processes have closed.
async fn check_that_name_is_free(inspector: &App, store: StoreKind, key: &Key, healthy: &[String]) {
    let (space, name) = key;
    let scenario = &inspector.world.scenario;
    let left = owners(inspector, key).await;
    // What a fault has left has expired, or is removed by the next waiter.
    let is_lazy = store.expires_lazily() && scenario.has_faults();
    assert_timely!(left.iter().all(|owner| is_lazy && !healthy.contains(owner)), "{left:?} left something on {name}");

    let patience = if is_lazy { Patience::Unlimited } else { Patience::Limit(Duration::ZERO) };
    if store.is_quorum() {
        // A quorum answers before its slowest members have.
        sleep(2 * scenario.slowest_round_trip()).await;
        for member in inspector.world.servers(Side::First).memory_stores() {
            for owner in holders_at(member, name, *space).await.into_iter().map(owner) {
                assert_progress!(
                    !healthy.contains(&owner),
                    "{owner} left a lease of {name} on a minority of the quorum"
                );
            }
        }
    }
    // A mark is not listed, and keeps out only shared claims.
    let shares = match space {
        Space::Permits => [permit_of(3), permit_of(1)],
        _ => [Share::Read, Share::Lock],
    };
    let has_shares = scenario.shares.len() > 1;
    for share in shares.into_iter().filter(|share| has_shares || share.is_exclusive()) {
        if share == Share::Read && !scenario.offers(Offer::Read) {
            continue;
        }
        let Some((held, tenure)) = inspector.acquire(name.as_str(), share, patience).await else {
            return miss_bound(format!("something that was left on {name} keeps out {share:?}"));
        };
        tenure.release(held.release()).await;
    }
    if !left.is_empty() {
        let left = owners(inspector, key).await;
        assert_timely!(left.is_empty(), "{left:?} left something on {name} that the next holder did not remove");
    }
}

/// The processes of the name's holders and waiters.
async fn owners(inspector: &App, (space, name): &Key) -> Vec<String> {
    let mut entries = Vec::new();
    for listed in [inspector.locks.inspect_in(*space, name).await, inspector.locks.waiters_in(*space, name).await] {
        match listed {
            Ok(listed) => entries.extend(listed),
            Err(error) => miss_bound(format!("{name} could not be inspected: {error}")),
        }
    }
    entries.into_iter().map(owner).collect()
}

fn owner(by: HeldBy) -> String {
    if by.vacant { "a break".to_owned() } else { by.info.unwrap_or_default().text }
}

/// Checks that the background work ends once all handles have been dropped.
pub(crate) async fn check_that_no_task_is_left(scenario: &Scenario) {
    let has_lasting_fault =
        [IncidentKind::Isolation, IncidentKind::MinorityFailure].into_iter().any(|kind| scenario.has_incident(kind));
    if has_lasting_fault || scenario.single_fault.is_some() {
        // The last withdrawals may still have to give up.
        sleep(scenario.recovery_time()).await;
    }
    sleep(2 * scenario.ttl).await;
    let alive = Handle::current().metrics().num_alive_tasks();
    assert_progress!(alive == 0, "{alive} tasks are still running after all handles were closed and dropped");
}
