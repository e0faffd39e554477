//! A holder keeps its lease through short disruptions, and its release gets through as soon as the store is back.
//!
//! A call for several permits may lose one that it returned with under a fifth of its TTL.

use lock_core::Validity;
use tokio::time::sleep;

use super::call::Call;
use super::request::{Method, Primitive, Request};
use super::stage::{MAX_BACKOFF, STAGED, Stage, within};
use crate::failure::assert_progress;
use crate::faults::{Fate, Symptom};
use crate::terms::Terms;
use crate::timeline::RarePath;
use crate::workloads::workload::Workload;

pub(super) const OUTAGES: Workload = Workload {
    name: "holder_outages",
    weight: |scenario| 2 * usize::from(!scenario.is_large),
    run: |hosts, random| Box::pin(Stage::run(hosts, random, hold_and_release)),
    rare_paths: &[RELEASE_RETRIED, EXITED],
    ..STAGED
};

pub(super) const GLITCHES: Workload =
    Workload { name: "glitches", run: |hosts, random| Box::pin(Stage::run(hosts, random, glitches)), ..STAGED };

const RELEASE_RETRIED: RarePath = RarePath::Named("a release succeeded after refusals");
const EXITED: RarePath = RarePath::Named("a process shut down with a pending release");

async fn hold_and_release(mut stage: Stage) {
    for round in 0..2 {
        let request = stage.request();
        let call = Call::start(&stage.caller, request);
        let guards = call.granted().await;
        if round == 0 && stage.random.one_in(2) {
            interrupt_renewals(&mut stage, &guards).await;
            interrupt_renewals(&mut stage, &guards).await;
            stage.world.settle().await;
        }
        interrupt_release(&mut stage, call, request).await;
        for guard in &guards {
            stage.take_over(guard.name().as_str(), request.primitive).await;
        }
        stage.check_nothing_is_left(request.primitive).await;
    }
}

/// Fails the renewals for as long as a lease can be sure to survive.
async fn interrupt_renewals(stage: &mut Stage, guards: &[Validity]) {
    let scenario = stage.scenario.clone();
    let symptom = Symptom::choose(&mut stage.random);
    sleep(stage.random.duration_below(scenario.ttl / 3)).await;
    stage.disrupt_for(symptom, scenario.ttl * 2 / 5).await;

    let mut retry_time = scenario.ttl / if symptom.is_silent() { 6 } else { 20 };
    if scenario.store.is_cas() {
        retry_time += MAX_BACKOFF;
    }
    sleep(retry_time + scenario.step_time()).await;
    for guard in guards {
        let left = guard.remaining();
        assert_progress!(
            left > scenario.ttl * 3 / 5,
            "{retry_time:?} after {symptom:?}, a lease has only {left:?} left"
        );
    }
}

/// Ends the work in any way while the store fails.
async fn interrupt_release(stage: &mut Stage, call: Call, request: Request) {
    let app = stage.caller.clone();
    let symptom = Symptom::choose(&mut stage.random);
    let length = stage.random.duration_below(stage.scenario.ttl / 4);
    let is_dropped = stage.random.one_in(3);
    let exits = stage.random.one_in(3);
    // Otherwise an attempt may reach only some servers, and the next one cannot verify the lease.
    let has_one_server = stage.scenario.second_store.is_none() && !stage.scenario.store.is_quorum();
    let end_work = async {
        if is_dropped {
            call.cancel().await;
        } else if request.method != Method::Acquire {
            call.finish().await.expect("finished work was reported as failed");
        } else if matches!(symptom.fate(), Fate::Refused) && has_one_server {
            call.finish().await.expect("a refused release was not retried");
            app.world.timeline.reach(RELEASE_RETRIED);
        } else {
            // Its outcome is unknown, and the release continues in the background.
            let _ = call.finish().await;
        }
        if exits {
            app.process.note("shuts down");
            app.locks.shutdown(app.world.scenario.ttl).await;
            app.process.crash();
            app.world.timeline.reach(EXITED);
        }
    };
    let limit = length + 2 * stage.scenario.call_timeout() + MAX_BACKOFF + stage.call_time();
    tokio::join!(biased; stage.disrupt_for(symptom, length), within(limit, "a release", end_work));
    if exits {
        stage.restart_caller().await;
    }
}

/// Any two messages of an acquisition fail, and two of its release. A patient caller is served all the same.
async fn glitches(mut stage: Stage) {
    // `lock-cas` repeats each failed message itself, even for a try and after a refusal of access.
    let store_retries = stage.scenario.store.is_cas() && stage.scenario.second_store.is_none();
    let mut symptoms = Symptom::OUTAGES.to_vec();
    if store_retries {
        symptoms.extend([Symptom::Denied; 3]);
    }
    for _ in 0..3 {
        let detects_abandonment = stage.scenario.has_run_records() && stage.random.one_in(3);
        let mut request = stage.request().with_terms(Terms { detects_abandonment, ..Terms::default() });
        if stage.random.one_in(4) {
            request.method = stage.random.one_of(Method::TRIES);
        }
        let call = Call::start(&stage.caller, request);
        let is_granted = stage.with_glitches(&symptoms, call.is_granted()).await;
        let result = stage.with_glitches(&symptoms, call.finish()).await;
        let is_failed_try = request.method.is_try() && result.is_err() && !store_retries;
        assert_progress!(is_granted || is_failed_try, "{request:?} did not get a free name: {result:?}");
        stage.check_nothing_is_left(request.primitive).await;
        // `any_of` drops its other acquisitions, whose marks may then be written after the check that removes them.
        if request.terms.detects_abandonment && !matches!(request.primitive, Primitive::Any(_)) {
            for name in request.primitive.names() {
                let reported = stage.rival.locks.abandoned_by(name).await.unwrap();
                assert_progress!(reported.is_none(), "{name} was released, but is reported as abandoned");
            }
        }
    }
}
