//! Without any fault, every call does exactly what it was asked to do: try, wait up to a limit, or hold for a time.

use std::time::Duration;

use lock_core::{ErrorKind, Offer};
use tokio::time::sleep;

use super::blockade::Blockade;
use super::call::Call;
use super::request::{Method, Primitive, Request};
use super::stage::{STAGED, Stage, within};
use crate::app::Patience;
use crate::failure::{assert_progress, assert_progress_eq, assert_safe};
use crate::terms::Terms;
use crate::timeline::RarePath;
use crate::workloads::workload::Workload;

pub(super) const TRIES: Workload = Workload {
    name: "tries",
    run: |hosts, random| Box::pin(Stage::run(hosts, random, tries)),
    rare_paths: &[TOO_FEW_PERMITS],
    ..STAGED
};

pub(super) const LIMITS: Workload = Workload {
    name: "limits",
    prepare: |scenario, random| {
        (STAGED.prepare)(scenario, random);
        if random.one_in(3) {
            scenario.settings.wait = Some(2 * scenario.pace);
        }
    },
    run: |hosts, random| Box::pin(Stage::run(hosts, random, limits)),
    rare_paths: &[WAITED_AT_GATE],
    ..STAGED
};

pub(super) const HOLD_TIMES: Workload =
    Workload { name: "hold_times", run: |hosts, random| Box::pin(Stage::run(hosts, random, hold_times)), ..STAGED };

const TOO_FEW_PERMITS: RarePath = RarePath::Named("a try found only some of its permits");
const WAITED_AT_GATE: RarePath = RarePath::Named("a call spent a part of its limit at a semaphore's gate");

async fn tries(mut stage: Stage) {
    for _ in 0..3 {
        let mut request = stage.request();
        if stage.random.one_in(4) {
            request.patience = Patience::Limit(Duration::ZERO);
        } else {
            request.method = stage.random.one_of(Method::TRIES);
        }
        try_at_capacity(&mut stage, request).await;
        // The votes of a quorum can split, so that neither caller wins.
        if request.method.is_try() && !stage.scenario.store.is_quorum() && stage.random.one_in(2) {
            try_together(&mut stage, request).await;
        }
        stage.check_nothing_is_left(request.primitive).await;
    }
}

/// A try fails if one lease too few is free, and succeeds with one more.
async fn try_at_capacity(stage: &mut Stage, request: Request) {
    let mut blockade = Blockade::of(&stage.either(), request.primitive).await;
    let call = Call::start(&stage.caller, request);
    assert_safe!(!within(stage.call_time(), "a try", call.is_granted()).await, "{request:?} was granted without room");
    let result = call.finish().await;
    assert_progress_eq!(result.is_ok(), request.method.is_try(), "{request:?} found no room, and returned {result:?}");
    if matches!(request.primitive, Primitive::Permits { .. }) && request.method.is_try() {
        stage.world.timeline.reach(TOO_FEW_PERMITS);
    }

    blockade.release_one().await;
    stage.let_calls_settle().await;
    let mut call = Call::start(&stage.caller, request);
    within(stage.call_time(), "a try", call.granted()).await;
    if request.method == Method::TryAcquire {
        // The release of a dropped guard goes before the next try.
        call.cancel().await;
        call = Call::start(&stage.caller, request);
        call.granted().await;
    }
    call.finish().await.unwrap();
    blockade.release().await;
}

/// Of two simultaneous tries, as many succeed as there is room for.
async fn try_together(stage: &mut Stage, request: Request) {
    let primitive = request.primitive;
    let calls = [Call::start(&stage.caller, request), Call::start(&stage.either(), request)];
    let mut granted = 0;
    for call in &calls {
        granted += usize::from(call.is_granted().await);
    }
    let both_fit = primitive == Primitive::Read || 2 * primitive.leases() <= primitive.capacity();
    let room = if both_fit { 2 } else { 1 };
    assert_safe!(granted <= room, "two of {request:?} were granted where only one fits");
    assert_progress_eq!(granted, room, "the number of grants for two of {request:?}");
    for call in calls {
        call.finish().await.unwrap();
    }
}

/// A call gets past some obstacles late in its wait, but not past the last. One limit must cover all its steps.
async fn limits(mut stage: Stage) {
    let limit = 2 * stage.scenario.pace;
    for _ in 0..2 {
        let request = Request { patience: Patience::Limit(limit), ..stage.request() };
        let primitive = request.primitive;
        let holder = stage.either();
        let mut blockade = Blockade::leaving(0, &holder, primitive).await;
        let mut calls = Vec::new();
        if !stage.random.one_in(4) {
            calls.push(Call::start(&stage.either(), request));
            sleep(limit / 4).await;
            if let Primitive::Permits { .. } = primitive {
                stage.world.timeline.reach(WAITED_AT_GATE);
            }
        }
        calls.push(Call::start(&stage.caller, request));
        for _ in 1..primitive.leases() {
            sleep(limit / 3).await;
            blockade.release_one().await;
        }
        for call in calls {
            let error = within(2 * limit, "a wait with a limit", call.error()).await;
            assert_progress!(
                error.kind() == ErrorKind::Contended && error.is_retryable(),
                "{request:?} failed with {error:?}"
            );
        }
        if holder.process.id == stage.caller.process.id {
            hand_over_locally(&stage, request, blockade).await;
        } else {
            blockade.release().await;
        }
        stage.check_nothing_is_left(primitive).await;
    }
}

/// A release wakes the waiters of its own process, even on a store that others must poll.
async fn hand_over_locally(stage: &Stage, request: Request, blockade: Blockade) {
    stage.let_calls_settle().await;
    let call = Call::start(&stage.caller, request);
    sleep(stage.scenario.pace).await;
    blockade.release().await;
    within(stage.call_time(), "a handover within a process", call.granted()).await;
    call.finish().await.unwrap();
}

/// Every lease of a call keeps its minimum and maximum hold time, which count from the end of the wait.
async fn hold_times(mut stage: Stage) {
    // Calls for several leases apply the options themselves, so every run has them.
    let mut primitives = vec![stage.request().primitive, Primitive::All(2)];
    if stage.scenario.offers(Offer::Permits) {
        primitives.push(Primitive::permits(2));
    }
    for primitive in primitives {
        let terms = Terms::choose(&stage.scenario, &mut stage.random);
        let mut request = Request::of(primitive).with_terms(terms);
        if stage.random.one_in(3) {
            request.method = Method::TryAcquire;
            check_hold_times(&mut stage, request, None).await;
        } else {
            let blockade = Blockade::of(&stage.rival, request.primitive).await;
            check_hold_times(&mut stage, request, Some(blockade)).await;
        }
    }
}

async fn check_hold_times(stage: &mut Stage, request: Request, blockade: Option<Blockade>) {
    let Request { primitive, terms, .. } = request;
    let call = Call::start(&stage.caller, request);
    let unblock = async {
        if let Some(blockade) = blockade {
            sleep(stage.scenario.ttl * 2 / 5).await;
            stage.allow(stage.call_time());
            blockade.release().await;
        }
    };
    let ((), guards) = tokio::join!(unblock, call.granted());
    let granted = stage.world.now();
    let guard = &guards[stage.random.below(guards.len() as u64) as usize];

    let mut free_at = granted + terms.hold_at_least.unwrap_or_default();
    let mut kept_call = None;
    let length = if terms.is_fixed { Some(guard.remaining()) } else { terms.at_most };
    if let Some(limit) = length {
        // The guard is kept, so only the background task can release the lease.
        free_at = free_at.max(granted + limit + terms.lock_delay);
        kept_call = Some(call);
    } else {
        call.finish().await.unwrap();
    }
    let mut latest = free_at + stage.call_time() + stage.scenario.handover_time();
    if kept_call.is_some() && terms.hold_at_least.is_some() {
        // A release that leaves a minimum hold wakes nobody, so an earlier waiter learns of it at its next poll.
        latest += stage.scenario.ttl / 3;
    }
    let mut second_observation = Duration::ZERO;
    if stage.scenario.observes_holds_twice() {
        second_observation = terms.hold_at_least.unwrap_or_default();
    }
    latest += second_observation;
    stage.world.timeline.expect_repair_at(latest);
    // On `lock-cas`, a waiter may have to observe the whole hold. Elsewhere, a late start saves its polls.
    if !stage.scenario.store.is_cas() {
        stage.world.timeline.sleep_until(free_at.saturating_sub(2 * stage.call_time())).await;
    }
    let takeover = stage.take_over(guard.name().as_str(), primitive);
    let taken = within(latest - stage.world.now(), "the end of a hold", takeover).await;
    assert_safe!(taken + stage.call_time() >= free_at, "{request:?} was free at {taken:?} instead of {free_at:?}");
    if let Some(call) = kept_call {
        // A job's limit counts from before its record was written, which its `Tenure` does not know.
        stage.let_calls_settle().await;
        assert_progress!(call.finish().await.is_err(), "{request:?} did not report the end of its maximum hold time");
    }
    stage.outwait_leftovers_and(second_observation, primitive).await;
}
