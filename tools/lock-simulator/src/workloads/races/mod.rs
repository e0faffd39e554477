//! Two or three processes compete for one lock over [hostile links](Hostility).
//!
//! The faults never stop and no time is checked, so only the rules of safety apply. This workload has its own seeds.
//!
//! A race lasts for twelve leases or five TTLs. Its processes use the memory store, a quorum, `lock-cas`, or two stores
//! during a move. Each seed enables a few of these: readers and conversions, sets, `fixed`, minimum holds, `as_holder`
//! with IDs that move between processes (not on a quorum), cancelled waits, pauses, and a member's loss of its data. A
//! sixth of the races use the memory store with a TTL at which releases pass the lock on.
//!
//! A race checks exclusion, the lease on the servers, the order of tokens and minimum holds. It has no breaks, so its
//! only exceptions are those of a quorum: a hold on a minority, and data loss.

mod contender;
mod race;
mod tokens;

use std::sync::Arc;
use std::time::Duration;

use lock_conformance::Random;
use tokio::time::sleep;

use self::contender::{CONVERTED, Contender, MIGRATED, TOOK_SET};
use self::race::{Feature, Race};
use super::workload::Workload;
use crate::app::App;
use crate::deployment::{Deployment, Side};
use crate::holds::HELD_BACK;
use crate::hostility::Hostility;
use crate::hosts::Hosts;
use crate::link::AMBUSHED;
use crate::scenario::{HostPlan, Scenario, Settings, StoreKind};
use crate::timeline::RarePath;

pub(crate) const WORKLOAD: Workload = Workload {
    name: "races",
    prepare,
    run: |hosts, random| Box::pin(run(hosts, random)),
    rare_paths: &[CONVERTED, HELD_BACK, MIGRATED, TOOK_SET, AMBUSHED, RarePath::LeasePassed, RarePath::MemberLostData],
    ..Workload::DEFAULT
};

/// A race ends after this many TTLs, unless it has had enough leases before.
const MAX_TTLS: u32 = 5;

fn prepare(scenario: &mut Scenario, random: &mut Random) {
    use StoreKind::{Cas, Polled, Queued, Quorum, Sessions};

    scenario.remove_faults();
    scenario.has_drift = false;
    let quorum = Quorum { members: random.one_of(&[3, 3, 3, 5]) };
    let cas = Cas { is_notified: random.one_in(2), has_clock: !random.one_in(4) };
    // Calls can race mainly where a release grants the lock, or a lease is on several servers.
    let passes_leases = random.one_in(6);
    if passes_leases {
        scenario.store = Queued;
    } else if random.one_in(2) {
        let single = random.one_of(&[cas, cas, Queued, Polled, Sessions]);
        scenario.store = random.one_of(&[quorum, quorum, single]);
    } else {
        scenario.store = random.one_of(&[quorum, cas, Queued, Polled, Polled, Sessions, Sessions]);
        scenario.second_store = Some(random.one_of(&[Queued, Polled, Sessions]));
    }
    let host = HostPlan { latency: Duration::from_millis(4), ..HostPlan::RELIABLE };
    scenario.hosts = vec![host; random.one_of(&[2, 3])];

    let ttl = Duration::from_secs(if scenario.store.is_cas() || passes_leases { 4 } else { random.one_of(&[1, 2]) });
    let call_timeout = random.one_of(&[ttl / 6, ttl / 2, 2 * ttl]);
    let member_timeout = random.one_of(&[ttl / 10, ttl / 4]);
    scenario.ttl = ttl;
    scenario.settings =
        Settings { call_timeout: Some(call_timeout), member_timeout: Some(member_timeout), ..Settings::default() };
    scenario.hostility = Some(Hostility::choose(ttl, call_timeout, member_timeout, random));
}

async fn run(hosts: Arc<Hosts>, mut random: Random) {
    let world = &hosts.world;
    let scenario = &world.scenario;
    let mut apps = Vec::new();
    for (deployment, &plan) in choose_deployments(scenario, &mut random).into_iter().zip(&scenario.hosts) {
        apps.push(hosts.connect(deployment, plan, &mut random).await);
    }
    world.timeline.sleep_until(Hostility::START).await;

    let race = Arc::new(Race::choose(apps, &mut random));
    for app in &race.apps {
        let contender = Contender::new(race.clone(), app.clone(), Random::new(random.next_u64()));
        app.process.spawn(contender.run());
    }
    tokio::select! {
        biased;
        () = race.has_enough_leases() => {}
        () = sleep(MAX_TTLS * scenario.ttl) => {}
        () = pause_processes(&race, Random::new(random.next_u64())), if race.has(Feature::Pauses) => {}
        () = lose_data(&race.apps[0], Random::new(random.next_u64())), if race.has(Feature::DataLoss) => {}
    }
    for app in &race.apps {
        app.process.crash();
    }
}

fn choose_deployments(scenario: &Scenario, random: &mut Random) -> Vec<Deployment> {
    let count = scenario.hosts.len();
    if scenario.second_store.is_none() {
        return vec![Deployment::Only(Side::First); count];
    }
    let moving = Deployment::Moving { to: random.one_of(&[Side::First, Side::Second]) };
    let mut deployments = vec![moving; count];
    // A process that uses only one of the stores makes them disagree.
    if !random.one_in(8) {
        deployments[0] = Deployment::Only(random.one_of(&[Side::First, Side::Second]));
    }
    deployments
}

/// Pauses one process after another, for ever.
async fn pause_processes(race: &Race, mut random: Random) {
    loop {
        let App { world, process, .. } = race.any_app(&mut random);
        sleep(random.duration_below(world.scenario.ttl)).await;
        let end = world.now() + race.time(&mut random);
        process.note(format!("is paused until {end:.3?}"));
        process.pause_until(end).await;
    }
}

/// Empties one member after another, for ever.
async fn lose_data(app: &App, mut random: Random) {
    let world = &app.world;
    let servers = world.servers(Side::First);
    loop {
        sleep(random.duration_below(MAX_TTLS * world.scenario.ttl)).await;
        let member = random.below(servers.availability.len() as u64) as usize;
        world.timeline.note(None, format!("server {member} loses its data"));
        world.timeline.reach(RarePath::MemberLostData);
        servers.lose_data(member, world.now());
    }
}
