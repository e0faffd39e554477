//! Callers contend for a quorum's lock during the faults, and some keep it until long afterwards. Each such lease must
//! then be on every member. Otherwise one more failure would end it, although a majority is up.

use std::sync::Arc;
use std::time::Duration;

use lock_conformance::Random;
use lock_core::{Space, Validity};
use tokio::time::sleep;

use super::workload::{Caller, Workload, run_once};
use crate::app::{App, Patience};
use crate::deployment::Side;
use crate::failure::assert_progress;
use crate::hosts::Hosts;
use crate::scenario::{REJOIN_DELAY, Scenario};
use crate::timeline::RarePath;
use crate::world::World;

pub(super) const WORKLOAD: Workload = Workload {
    name: "long_holds",
    weight: |scenario| 6 * usize::from(!scenario.is_large && scenario.store.is_quorum()),
    prepare: |scenario, _| scenario.faults_end = scenario.faults_end.max(2 * scenario.ttl),
    run: |hosts, random| Box::pin(run(hosts, random)),
    rare_paths: &[OUTLASTED_FAULTS],
    runs_alone: true,
};

const OUTLASTED_FAULTS: RarePath = RarePath::Named("a lease that had waited outlasted the faults of its quorum");

const NAME: &str = "archive";

async fn run(hosts: Arc<Hosts>, mut random: Random) {
    let outage = silence_member(&hosts.world, Random::new(random.next_u64()));
    tokio::join!(biased; outage, run_once(&hosts, &mut random, 8, take_turns));
}

/// The random outages refuse calls, but only a silent member leaves them in doubt.
async fn silence_member(world: &World, mut random: Random) {
    let scenario = &world.scenario;
    let members = &world.servers(Side::First).availability;
    let member = random.below(members.len() as u64) as usize;
    sleep(random.duration_below(scenario.ttl / 2)).await;
    world.timeline.note(None, format!("server {member} is silent until {:.3?}", scenario.faults_end));
    world.trouble_until(scenario.settled_at());
    members[member].fail(true);
    world.timeline.sleep_until(scenario.faults_end).await;
    members[member].restore();
}

async fn take_turns(mut caller: Caller) {
    let app = caller.app.clone();
    let world = &app.world;
    let scenario = &world.scenario;
    sleep(caller.random.duration_below(scenario.ttl)).await;
    // Nobody waits beyond the faults. A waiter takes a member that lacks the lease again and again, so it could keep
    // the holder out by chance.
    while world.now() < scenario.faults_end && caller.next_round() {
        let invoked = world.now();
        let patience = Patience::Timeout(scenario.faults_end - invoked);
        let share = caller.random.one_of(scenario.shares);
        let Some((held, mut tenure)) = app.acquire(NAME, share, patience).await else { continue };
        let has_waited = world.now() - invoked > 2 * app.round_trip + scenario.timer_slack();
        if has_waited && caller.random.one_in(2) {
            tenure.work(rejoined_at(scenario).saturating_sub(world.now())).await;
            check_all_members(&app, &held).await;
        } else {
            tenure.work(caller.random.duration_below(scenario.ttl / 2)).await;
        }
        tenure.release(held.release()).await;
    }
}

/// One renewal finds the lease missing, and the first one after the delay requests it.
fn rejoined_at(scenario: &Scenario) -> Duration {
    scenario.settled_at() + REJOIN_DELAY + scenario.ttl * 2 / 3 + scenario.step_time()
}

async fn check_all_members(app: &App, guard: &Validity) {
    let world = &app.world;
    let holder = guard.holder();
    if !guard.is_valid() {
        return;
    }
    world.timeline.reach(OUTLASTED_FAULTS);
    let leases = world.servers(Side::First).leases(guard.name(), Space::Locks, holder).await.unwrap();
    for (member, lease) in leases.iter().enumerate() {
        assert_progress!(
            lease.is_some() || world.quorum_limits.may_stay_out(holder, member),
            "the lease of p{} (holder {holder}) has not returned to server {member}",
            app.process.id
        );
    }
}
