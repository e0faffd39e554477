//! [`simulate`]: one run from its seed, and the rules for its end.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use lock_conformance::Random;
use lock_core::kit::locked;
use lock_core::{HeldBy, Share, Space};
use tokio::runtime::{Builder, Handle};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::app::{App, Patience};
use crate::failure::{self, Failure};
use crate::hosts::Hosts;
use crate::incidents;
use crate::rules::{FenceAnomalies, Key};
use crate::scenario::{HostPlan, Scenario, StoreKind, permit_of};
use crate::stores::Deployment;
use crate::timeline::{Event, RarePath, Timeline};
use crate::workloads::{self, Workload};
use crate::world::World;

/// The time limit of a run, in TTLs. Most take less than twenty.
const MAX_TTLS: u32 = 500;

pub(crate) struct Outcome {
    pub(crate) seed: u64,
    pub(crate) scenario: Arc<Scenario>,
    pub(crate) workloads: Vec<&'static str>,
    pub(crate) failure: Option<Failure>,
    /// The events up to the failure, if there is one.
    pub(crate) events: Vec<Event>,
    pub(crate) paths: BTreeSet<RarePath>,
    pub(crate) fence_anomalies: FenceAnomalies,
}

fn choose(random: &mut Random) -> (Scenario, Vec<&'static Workload>) {
    let mut scenario = Scenario::choose(random);
    let workloads = workloads::choose(&scenario, random);
    for workload in &workloads {
        (workload.prepare)(&mut scenario, random);
    }
    (scenario, workloads)
}

/// Returns true if the seed chooses this workload.
pub(crate) fn has_workload(seed: u64, wanted: &Workload) -> bool {
    let (_, workloads) = choose(&mut Random::new(seed));
    workloads.iter().any(|workload| workload.name == wanted.name)
}

/// Runs and checks one scenario. Everything random comes from `seed`.
pub(crate) fn simulate(seed: u64) -> Outcome {
    let mut random = Random::new(seed);
    let (scenario, workloads) = choose(&mut random);
    let scenario = Arc::new(scenario);
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    let timeline = runtime.block_on(async {
        // Far ahead of the real clock, so that a deadline that is taken from that one by mistake has always passed.
        sleep(Duration::from_secs(86_400)).await;
        Arc::new(Timeline::starting_now())
    });

    let mut fence_anomalies = FenceAnomalies::default();
    let simulation = async {
        let world = Arc::new(World::new(scenario.clone(), timeline.clone(), &mut random));
        tokio::select! {
            biased;
            ended = timeout(MAX_TTLS * scenario.ttl, run(&world, &workloads, &mut random)) => {
                assert!(ended.is_ok(), "the run did not end within {MAX_TTLS} TTLs");
            }
            () = world.clocks.drift(scenario.ttl), if scenario.has_drift => {}
        }
        fence_anomalies = world.safety().conclude(world.max_drift());
        check_that_no_task_is_left(&scenario).await;
    };
    let failure = failure::capture(|| Random::new(!seed).supply(|| runtime.block_on(simulation)));

    Outcome {
        seed,
        scenario,
        workloads: workloads.iter().map(|workload| workload.name).collect(),
        events: timeline.take_events(failure.as_ref().map(|failure| failure.at)),
        failure,
        paths: timeline.paths(),
        fence_anomalies,
    }
}

async fn run(world: &Arc<World>, workloads: &[&'static Workload], random: &mut Random) {
    let hosts = Arc::new(Hosts::new(world.clone()));
    let mut tasks = JoinSet::new();
    for host in 0..hosts.count() {
        let hosts = hosts.clone();
        let mut random = Random::new(random.next_u64());
        tasks.spawn(async move { hosts.start(host, &mut random).await });
    }
    for incident in &world.scenario.incidents {
        tasks.spawn(incidents::strike(hosts.clone(), *incident, Random::new(random.next_u64())));
    }
    for workload in workloads {
        tasks.spawn((workload.run)(hosts.clone(), Random::new(random.next_u64())));
    }
    tasks.join_all().await;
    world.timeline.sleep_until(world.scenario.settled_at()).await;
    let last_drop = *locked(&world.last_drop_after_close);
    if let Some(dropped) = last_drop {
        // In a move, each store may need a read and a write.
        world.timeline.sleep_until(dropped + 4 * world.scenario.slowest_round_trip()).await;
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
    // On `lock-cas`, what a fault has left is removed by the next waiter. Elsewhere it has expired.
    let is_lazy = store.is_cas() && scenario.has_faults();
    assert!(left.iter().all(|owner| is_lazy && !healthy.contains(owner)), "{left:?} left something on {name}");

    let patience = if is_lazy { Patience::Unlimited } else { Patience::Limit(Duration::ZERO) };
    if store.is_quorum() {
        // A quorum answers before its slowest members have.
        sleep(2 * scenario.slowest_round_trip()).await;
    }
    // A mark is not listed, and keeps out only shared claims.
    let shares = match space {
        Space::Permits => [permit_of(3), permit_of(1)],
        _ => [Share::Read, Share::Lock],
    };
    let has_shares = scenario.shares.len() > 1;
    for share in shares.into_iter().filter(|share| has_shares || share.is_exclusive()) {
        let Some((held, tenure)) = inspector.acquire(name.as_str(), share, patience).await else {
            panic!("something that was left on {name} keeps out {share:?}");
        };
        tenure.release(held.release()).await;
    }
    if !left.is_empty() {
        let left = owners(inspector, key).await;
        assert!(left.is_empty(), "{left:?} left something on {name} that the next holder did not remove");
    }
}

/// The processes of the name's holders and waiters.
async fn owners(inspector: &App, (space, name): &Key) -> Vec<String> {
    let mut entries = inspector.locks.inspect_in(*space, name).await.unwrap();
    entries.extend(inspector.locks.waiters_in(*space, name).await.unwrap());
    let owner = |by: HeldBy| if by.vacant { "a break".to_owned() } else { by.info.unwrap_or_default().text };
    entries.into_iter().map(owner).collect()
}

/// Checks that the background work ends once all handles have been dropped.
async fn check_that_no_task_is_left(scenario: &Scenario) {
    sleep(2 * scenario.ttl).await;
    let alive = Handle::current().metrics().num_alive_tasks();
    assert!(alive == 0, "{alive} tasks are still running after all handles were closed and dropped");
}
