//! A part of a composite store fails and returns, and then another.

use std::time::Duration;

use lock_core::{CarryOver, Share, Space, Validity};
use tokio::time::sleep;

use super::call::Call;
use super::request::{NAME, Primitive, Request};
use super::stage::{MAX_BACKOFF, STAGED, Stage, prepare, within};
use crate::app::{App, Patience};
use crate::deployment::{Deployment, Side};
use crate::failure::{assert_progress, assert_safe};
use crate::scenario::{HostPlan, REJOIN_DELAY};
use crate::timeline::RarePath;
use crate::workloads::workload::Workload;

pub(super) const MEMBERS: Workload = Workload {
    name: "member_outages",
    weight: |scenario| 3 * usize::from(!scenario.is_large && scenario.store.is_quorum()),
    prepare,
    run: |hosts, mut random| {
        Box::pin(async move {
            if random.one_in(3) {
                // This member misses the first use, and must take its seat later.
                let world = &hosts.world;
                world.servers(Side::First).availability[0].fail_until(world.scenario.pace);
            }
            Stage::run(hosts, random, restart_members).await;
        })
    },
    rare_paths: &[REJOINED, NEW_REALM],
    ..STAGED
};

pub(super) const NEW_STORE: Workload = Workload {
    name: "new_store_outages",
    weight: |scenario| usize::from(!scenario.is_large && scenario.is_ordered() && !scenario.store.is_cas()),
    prepare: |scenario, random| {
        scenario.add_second_store(random);
        prepare(scenario, random);
    },
    run: |hosts, random| Box::pin(Stage::run(hosts, random, fail_new_store)),
    ..STAGED
};

const REJOINED: RarePath = RarePath::Named("a lease returned to a member of its quorum");
const NEW_REALM: RarePath = RarePath::Named("a new realm gave an emptied member its vote back");

/// A rolling restart: one minority misses the grant, and another is then down for more than a TTL.
async fn restart_members(mut stage: Stage) {
    let world = stage.world.clone();
    let ttl = stage.scenario.ttl;
    let servers = world.servers(Side::First);
    let mut members: Vec<_> = servers.availability.iter().collect();
    let offset = stage.random.below(members.len() as u64) as usize;
    members.rotate_left(offset);
    sleep(ttl).await;
    if stage.random.one_in(2) {
        servers.lose_data(offset, world.now());
        stage.rival.locks.new_realm().await.unwrap();
        // A member votes only once the leases that it has forgotten must have ended.
        sleep(2 * ttl).await;
        world.timeline.reach(NEW_REALM);
    }

    // A handle learns of new seats when it is used.
    take_turn(&stage.caller).await;
    stage.let_calls_settle().await;

    let primitive = stage.random.one_of(&[Primitive::Lock, Primitive::Read, Primitive::All(2)]);
    let call = Call::start(&stage.caller, Request::of(primitive));
    for minority in members.chunks(members.len() / 2).take(2) {
        world.timeline.note(None, "a minority of the servers fails");
        stage.allow(Duration::ZERO);
        for member in minority {
            member.fail(stage.random.one_in(2));
        }
        let guards = call.granted().await;
        sleep(ttl * 9 / 8).await;
        for member in minority {
            member.restore();
        }
        // One renewal finds the lease missing, and the first one after the delay requests it.
        sleep(REJOIN_DELAY + ttl * 2 / 3 + stage.call_time()).await;
        for guard in &guards {
            check_all_members(&stage, guard).await;
        }
        world.timeline.reach(REJOINED);
    }
    call.finish().await.unwrap();
}

async fn take_turn(app: &App) {
    app.locks.lock(NAME).acquire().await.unwrap().release().await.unwrap();
}

async fn check_all_members(stage: &Stage, guard: &Validity) {
    assert_progress!(guard.is_valid(), "a lease was lost although a majority was always up");
    let leases = stage.world.servers(Side::First).leases(guard.name(), Space::Locks, guard.holder()).await.unwrap();
    assert_progress!(leases.iter().all(Option::is_some), "a lease has not returned to all members: {leases:?}");
}

/// An outage of the new store does not block a process that still uses only the old one.
async fn fail_new_store(mut stage: Stage) {
    let world = stage.world.clone();
    let bystander = stage.hosts.connect(Deployment::Only(Side::First), HostPlan::RELIABLE, &mut stage.random).await;
    let server = &world.servers(Side::Second).availability[0];
    for is_holding in [false, true] {
        let call = Call::start(&stage.caller, Request::of(Primitive::Lock));
        if is_holding {
            call.granted().await;
        }
        world.timeline.note(None, "the new store fails");
        stage.caller.process.trouble_until(Duration::MAX);
        stage.allow(stage.scenario.ttl);
        server.fail(is_holding && stage.random.one_in(2));
        let outage = async {
            sleep(stage.scenario.pace).await;
            let acquire = bystander.acquire(NAME, Share::Lock, Patience::Unlimited);
            let (held, tenure) = within(stage.call_time(), "a grant in the old store", acquire).await.unwrap();
            tenure.release(held.release()).await;
            server.restore();
            stage.allow(MAX_BACKOFF);
        };
        let (result, ()) = tokio::join!(call.finish(), outage);
        assert_progress!(
            is_holding || result.is_ok(),
            "a waiter did not outlast an outage of the new store: {result:?}"
        );
        stage.check_nothing_is_left(Primitive::Lock).await;
    }
    carry_over_beside(&stage, &bystander).await;
    bystander.close().await;
    move_in_both_directions(&mut stage).await;
}

/// The carry-over is incomplete for as long as a lease is only in the old store.
async fn carry_over_beside(stage: &Stage, bystander: &App) {
    let holder = bystander.locks.lock(NAME).fixed().acquire().await.unwrap().detach().unwrap();
    let locks = &stage.rival.locks;
    let report = locks.carry_over(CarryOver::new()).await.unwrap();
    assert_safe!(!report.is_complete(), "the carry-over overlooked a lease: {report:?}");
    locks.release_holder(NAME, holder).await.unwrap();
    let report = locks.carry_over(CarryOver::new()).await.unwrap();
    assert_progress!(report.is_complete(), "the carry-over does not complete: {report:?}");
}

/// Two processes that take the stores in opposite orders do not deadlock.
async fn move_in_both_directions(stage: &mut Stage) {
    let plan = stage.scenario.hosts[0];
    let opposite = stage.hosts.connect(Deployment::Moving { to: Side::First }, plan, &mut stage.random).await;
    let both = async { tokio::join!(take_turn(&stage.caller), take_turn(&opposite)) };
    within(10 * stage.scenario.ttl, "serving opposite moves", both).await;
    opposite.close().await;
}
