//! Holders fail, one after another. Each time, a waiter takes over as soon as the lease has ended in the store.

use std::time::Duration;

use lock_core::{BreakMode, Space, Validity};
use tokio::time::sleep;

use super::blockade::Blockade;
use super::call::Call;
use super::request::{NAME, Primitive, Request};
use super::stage::{STAGED, Stage, within};
use crate::failure::{assert_progress, assert_progress_eq, assert_safe};
use crate::faults::Symptom;
use crate::scenario::StoreKind;
use crate::terms::Terms;
use crate::timeline::RarePath;
use crate::workloads::workload::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    name: "takeovers",
    run: |hosts, random| Box::pin(Stage::run(hosts, random, run)),
    rare_paths: &[DEAD_WAITERS, PART_REGAINED, MARK_CLEARED],
    ..STAGED
};

const DEAD_WAITERS: RarePath = RarePath::Named("a waiter was served behind dead ones");
const PART_REGAINED: RarePath = RarePath::Named("a waiting call replaced a broken lease");
const MARK_CLEARED: RarePath = RarePath::Named("an operator cleared an abandonment mark");

/// How long `lock-cas` may need to call the first dead ticket, and then all others together.
const ROLL_CALL_TIME: Duration = Duration::from_secs(6);

async fn run(mut stage: Stage) {
    for _ in 0..2 {
        let primitive = stage.request().primitive;
        if primitive.leases() > 1 && stage.random.one_in(2) {
            break_collected_lease(&stage, primitive).await;
        } else if stage.random.one_in(if stage.scenario.store.is_cas() { 2 } else { 6 }) {
            crash_waiters(&mut stage).await;
        } else {
            fail_holder(&mut stage, primitive).await;
        }
    }
    if matches!(stage.scenario.store, StoreKind::Polled | StoreKind::PolledSessions) {
        shrink_semaphore(&stage).await;
    }
}

/// Without a queue, a waiter that states a smaller size keeps a collector from its last permit. The collector must
/// release the others, or the two would deadlock.
async fn shrink_semaphore(stage: &Stage) {
    let primitive = Primitive::permits(3);
    let blockade = Blockade::of(&stage.rival, primitive).await;
    let call = Call::start(&stage.caller, Request::of(primitive));
    stage.let_calls_settle().await;
    let collect = async {
        stage.let_calls_settle().await;
        blockade.release().await;
        call.finish().await.unwrap();
    };
    let both = async { tokio::join!(stage.take_over(NAME, primitive), collect) };
    within(4 * stage.scenario.handover_time(), "serving callers with different sizes", both).await;
}

async fn fail_holder(stage: &mut Stage, primitive: Primitive) {
    let scenario = stage.scenario.clone();
    let lock_delay = stage.random.one_of(&[Duration::ZERO, scenario.ttl / 4]);
    let terms = Terms { lock_delay, detects_abandonment: scenario.has_run_records(), ..Terms::default() };
    let request = Request::of(primitive).with_terms(terms);
    let space = primitive.share().space();
    let call = Call::start(&stage.caller, request);
    let guards = call.granted().await;
    sleep(stage.random.duration_below(scenario.ttl / 2)).await;

    let sequencer = call.sequencer();
    assert_progress!(stage.rival.locks.check(&sequencer).await.unwrap(), "a held lease failed its check");

    let mut disruption = None;
    let mut limit = scenario.handover_time() + stage.call_time();
    match stage.random.below(4) {
        0 => stage.restart_caller().await,
        1 => disruption = Some(stage.disrupt(Symptom::LostRequests)),
        kind => {
            let mode = if kind == 2 { BreakMode::Now } else { BreakMode::Revoke };
            if mode == BreakMode::Revoke {
                limit += scenario.ttl + lock_delay;
            }
            for guard in &guards {
                stage.break_lease(guard, space, mode).await;
            }
        }
    }
    limit += time_to_expiry(stage, &guards, space).await;
    let name = guards[0].name().as_str();
    stage.allow(limit);
    within(limit, "a takeover", stage.take_over(name, primitive)).await;
    assert_safe!(!stage.rival.locks.check(&sequencer).await.unwrap(), "a lost lease passed its check");
    within(scenario.ttl, "noticing a loss", guards[0].lost()).await;
    if let Some(disruption) = disruption {
        disruption.end();
    }
    call.cancel().await;
    stage.outwait_leftovers(primitive).await;

    if request.terms.detects_abandonment {
        let locks = &stage.rival.locks;
        let reported = locks.abandoned_by(name).await.unwrap().and_then(|by| by.holder);
        assert_progress_eq!(reported, Some(guards[0].holder()), "the holder that abandoned {name}");
        assert_progress!(locks.clear_abandoned(name).await.unwrap(), "the mark of {name} was not found");
        assert_progress!(!locks.clear_abandoned(name).await.unwrap(), "the mark of {name} was cleared twice");
        stage.world.timeline.reach(MARK_CLEARED);
    }
}

/// The time until a new waiter can know that no server has these leases.
async fn time_to_expiry(stage: &Stage, guards: &[Validity], space: Space) -> Duration {
    // A renewal may be in flight.
    sleep(stage.scenario.slowest_round_trip()).await;
    let mut longest = Duration::ZERO;
    for &side in stage.world.sides() {
        let servers = stage.world.servers(side);
        let observed = longest;
        for guard in guards {
            for lease in servers.leases(guard.name(), space, guard.holder()).await.unwrap().into_iter().flatten() {
                longest = longest.max(match servers.kind {
                    // Without a clock, the waiter must see the lease unrenewed for its whole TTL and lock delay.
                    StoreKind::Cas { has_clock: false, .. } => observed + guard.ttl() * 5 / 4,
                    _ => lease.remaining.unwrap_or(guard.ttl()),
                });
            }
        }
    }
    longest
}

/// The entries of several dead waiters end together.
async fn crash_waiters(stage: &mut Stage) {
    let blockade = Blockade::of(&stage.rival, Primitive::Lock).await;
    let request = Request::of(Primitive::Lock);
    let calls = [request; 5].map(|request| Call::start(&stage.caller, request));
    stage.let_calls_settle().await;
    stage.restart_caller().await;
    for call in calls {
        call.cancel().await;
    }
    stage.allow(if stage.scenario.store.is_cas() { ROLL_CALL_TIME } else { stage.scenario.ttl + stage.call_time() });
    let next = Call::start(&stage.caller, request);
    blockade.release().await;
    next.granted().await;
    next.finish().await.unwrap();
    stage.world.settle().await;
    stage.world.timeline.reach(DEAD_WAITERS);
}

/// A call loses one of its leases while it waits for the last. It must return only valid ones.
async fn break_collected_lease(stage: &Stage, primitive: Primitive) {
    let blockade = Blockade::of(&stage.rival, primitive).await;
    let call = Call::start(&stage.caller, Request::of(primitive));
    stage.let_calls_settle().await;
    let is_waiter = false;
    stage.remove_entry(primitive.names()[0], primitive.share().space(), is_waiter).await;
    // The freed permit completes the call, which cannot know of the break yet.
    if !primitive.is_semaphore() {
        sleep(stage.scenario.ttl / 3 + stage.call_time()).await;
    }
    blockade.release().await;
    call.granted().await;
    let result = call.finish().await;
    assert_safe!(result.is_ok() || primitive.is_semaphore(), "a set was returned with a broken lease: {result:?}");
    stage.world.timeline.reach(PART_REGAINED);
}
