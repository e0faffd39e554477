//! A waiter outlasts each disruption that the manual says it retries, and reports a longer one truthfully and on time.

use std::time::Duration;

use lock_core::ErrorKind;
use tokio::time::sleep;

use super::blockade::Blockade;
use super::call::Call;
use super::request::{Method, Primitive, Request};
use super::stage::{DENIAL_LIMIT, MAX_BACKOFF, STAGED, Stage, within};
use crate::app::Patience;
use crate::failure::{assert_progress, assert_progress_eq, assert_safe};
use crate::faults::Symptom;
use crate::scenario::StoreKind;
use crate::timeline::RarePath;
use crate::workloads::workload::Workload;

pub(super) const PASSING: Workload = Workload {
    name: "passing_outages",
    weight: |scenario| 2 * usize::from(!scenario.is_large),
    run: |hosts, random| Box::pin(Stage::run(hosts, random, outlast)),
    rare_paths: &[TWO_OUTAGES, TWO_DENIALS, FULL_SERVER],
    ..STAGED
};

pub(super) const LASTING: Workload = Workload {
    name: "lasting_outages",
    weight: |scenario| 2 * usize::from(!scenario.is_large),
    run: |hosts, random| Box::pin(Stage::run(hosts, random, give_up)),
    rare_paths: &[OUTAGE_LIMIT_REACHED, DENIAL_LIMIT_REACHED],
    ..STAGED
};

const TWO_OUTAGES: RarePath = RarePath::Named("a waiter outlasted two outages");
const TWO_DENIALS: RarePath = RarePath::Named("a waiter outlasted two refusals of access");
const FULL_SERVER: RarePath = RarePath::Named("a waiter outlasted a full server");
const OUTAGE_LIMIT_REACHED: RarePath = RarePath::Named("an outage ended a wait without a limit");
const DENIAL_LIMIT_REACHED: RarePath = RarePath::Named("a refusal of access ended a wait without a limit");

/// Each of two disruptions is short enough, but not both together. A brief third one must not inherit their backoff.
async fn outlast(mut stage: Stage) {
    let request = stage.request();
    let blockade = Blockade::of(&stage.rival, request.primitive).await;
    let call = Call::start(&stage.caller, request);
    stage.let_calls_settle().await;

    let first = choose_symptom(&mut stage, request);
    let second = if stage.random.one_in(3) { choose_symptom(&mut stage, request) } else { first };
    stage.disrupt_for(first, tolerated_time(&stage, request, first)).await;
    stage.world.settle().await;
    stage.let_calls_settle().await;
    stage.disrupt_for(second, tolerated_time(&stage, request, second)).await;
    let has_third = stage.random.one_in(2);
    if has_third {
        stage.world.settle().await;
        stage.let_calls_settle().await;
    }
    let unblock = async {
        if has_third {
            let disruption = stage.disrupt(Symptom::Refused);
            blockade.release().await;
            sleep(stage.scenario.slowest_round_trip()).await;
            disruption.end();
        } else {
            blockade.release().await;
        }
    };
    // The grant can come long before the last permit of the blockade is released.
    let check_grant = async {
        let guards = call.granted().await;
        assert_safe!(guards.iter().all(|guard| guard.is_valid()), "{request:?} was granted a lease that had ended");
        guards.iter().any(|guard| guard.remaining() < guard.ttl() / 5)
    };
    let ((), is_nearly_expired) = tokio::join!(unblock, check_grant);
    // A permit that was collected before the disruption may expire before its next renewal.
    let may_be_lost = is_nearly_expired && matches!(request.primitive, Primitive::Permits { .. });
    if let Err(error) = call.finish().await {
        assert_progress!(may_be_lost && error.kind() == ErrorKind::Lost, "{request:?} failed after its grant: {error}");
    }
    stage.check_nothing_is_left(request.primitive).await;
    if let StoreKind::Cas { .. } = stage.scenario.store {
        // A lease that expired during a disruption stays stored until the next write, and looks live to a new process.
        // Even with a server clock, that lasts for the clock's resolution and skew.
        stage.outwait_leftovers(request.primitive).await;
    }

    if first == second && !holds_while_waiting(request) {
        stage.world.timeline.reach(match first {
            Symptom::Full => FULL_SERVER,
            Symptom::Denied | Symptom::DeniedAsOutage => TWO_DENIALS,
            _ => TWO_OUTAGES,
        });
    }
}

fn choose_symptom(stage: &mut Stage, request: Request) -> Symptom {
    match Symptom::choose(&mut stage.random) {
        // A call that loses the gate starts again, and a first request is retried only in this form of a refusal.
        Symptom::Denied if matches!(request.primitive, Primitive::Permits { .. }) => Symptom::DeniedAsOutage,
        symptom => symptom,
    }
}

fn holds_while_waiting(request: Request) -> bool {
    matches!(request.primitive, Primitive::All(2..) | Primitive::Job(2..))
}

/// Most of the time for which the call retries, or more than a TTL if it retries without end.
fn tolerated_time(stage: &Stage, request: Request, symptom: Symptom) -> Duration {
    if holds_while_waiting(request) {
        // Its earlier leases must survive too.
        (stage.scenario.ttl / 4).min(DENIAL_LIMIT * 4 / 5)
    } else if symptom.is_denial() {
        DENIAL_LIMIT * 4 / 5
    } else if symptom == Symptom::Full || request.is_standby() {
        stage.scenario.ttl * 7 / 4
    } else {
        stage.scenario.ttl * 4 / 5
    }
}

async fn give_up(mut stage: Stage) {
    let request = stage.request();
    let symptom = choose_symptom(&mut stage, request);
    let never_gives_up = symptom == Symptom::Full || (request.is_standby() && !symptom.is_denial());
    if never_gives_up || stage.random.one_in(2) {
        fail_on_free_name(&mut stage, request, symptom).await;
    } else {
        fail_while_queued(&stage, request, symptom).await;
    }
    stage.outwait_leftovers(request.primitive).await;
}

/// Nobody has the name, so no caller may be told that it is busy, whatever other callers its process has.
async fn fail_on_free_name(stage: &mut Stage, request: Request, symptom: Symptom) {
    let disruption = stage.disrupt(symptom);
    let limited = Request { patience: Patience::Limit(stage.scenario.pace), ..request };
    let mut other_ttl = limited;
    other_ttl.terms.extra_ttl = stage.scenario.ttl / 4;
    let tried = Request { method: stage.random.one_of(Method::TRIES), ..request };
    for call in [tried, limited, other_ttl].map(|request| Call::start(&stage.caller, request)) {
        let limit = stage.scenario.pace + 2 * stage.scenario.call_timeout();
        let error = within(limit, "reporting an outage", call.error()).await;
        let is_truthful = match error.kind() {
            ErrorKind::Denied => symptom.is_denial(),
            ErrorKind::Unavailable | ErrorKind::TimedOut => symptom != Symptom::Denied,
            _ => false,
        };
        assert_progress!(is_truthful, "{request:?} reported {symptom:?} as {error:?}");
    }
    disruption.end();
}

/// Callers without a limit give up together, and not one after another.
async fn fail_while_queued(stage: &Stage, request: Request, symptom: Symptom) {
    let scenario = &stage.scenario;
    let blockade = Blockade::leaving(0, &stage.rival, request.primitive).await;
    let mut calls = Vec::new();
    for _ in 0..2 {
        calls.push(Call::start(&stage.caller, request));
        stage.let_calls_settle().await;
    }
    let disruption = stage.disrupt(symptom);
    let earliest = stage.world.now() + if symptom.is_denial() { DENIAL_LIMIT } else { scenario.ttl };
    // It notices at its next poll. The first failure takes time, and so does each caller's last attempt.
    let mut latest = earliest + scenario.ttl / 3 + 3 * scenario.call_timeout() + MAX_BACKOFF;
    if let Primitive::Permits { .. } = request.primitive {
        // It starts again when it has lost the gate.
        latest += scenario.ttl;
    }
    for call in calls {
        let error = within(latest - stage.world.now(), "giving up", call.error()).await;
        assert_progress!(stage.world.now() >= earliest, "{request:?} gave up before {earliest:?}: {error}");
        assert_progress_eq!(
            error.kind() == ErrorKind::Denied,
            symptom.is_denial(),
            "{symptom:?} was reported as {error:?}"
        );
    }
    disruption.end();
    blockade.release().await;
    stage.world.timeline.reach(if symptom.is_denial() { DENIAL_LIMIT_REACHED } else { OUTAGE_LIMIT_REACHED });
}
