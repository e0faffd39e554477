//! A wait is ended from outside. It returns at once with the reason, and does not delay the waiter behind it.

use std::time::Duration;

use lock_core::{ErrorKind, Offer, Result, Share};
use tokio::time::{sleep, timeout};

use super::blockade::Blockade;
use super::call::Call;
use super::request::{NAME, Primitive, Request};
use super::stage::{MAX_BACKOFF, STAGED, Stage, within};
use crate::app::Patience;
use crate::failure::{assert_progress, assert_safe, miss, violate};
use crate::faults::Symptom;
use crate::scenario::StoreKind;
use crate::timeline::RarePath;
use crate::workloads::workload::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    name: "interruptions",
    run: |hosts, random| Box::pin(Stage::run(hosts, random, run)),
    rare_paths: &[SHUT_DOWN, WITHDREW_IN_OUTAGE, NOT_POLLED],
    ..STAGED
};

const SHUT_DOWN: RarePath = RarePath::Named("a shutdown ended a wait beside running work");
const WITHDREW_IN_OUTAGE: RarePath = RarePath::Named("a waiter left during an outage");
const NOT_POLLED: RarePath = RarePath::Named("a caller was served behind futures that are not polled");

/// How long `close` lets a leader resign by itself.
const LEADER_REACTION_TIME: Duration = Duration::from_millis(500);

async fn run(mut stage: Stage) {
    for _ in 0..2 {
        let request = stage.request();
        let blockade = Blockade::of(&stage.rival, request.primitive).await;
        let call = Call::start(&stage.caller, request);
        stage.let_calls_settle().await;
        let next = Call::start(&stage.rival, Request::of(request.primitive));
        stage.let_calls_settle().await;
        match stage.random.below(8) {
            0..3 => shut_down(&mut stage, call, request).await,
            3 => close(&mut stage, call).await,
            4 | 5 if stage.scenario.is_ordered() => evict(&stage, call, request.primitive).await,
            _ => cancel_during_outage(&mut stage, call).await,
        }
        blockade.release().await;
        next.granted().await;
        next.finish().await.unwrap();
        stage.check_nothing_is_left(request.primitive).await;
    }
    // On a session, the entry of a future that is not polled lasts as long as its process.
    if stage.scenario.is_ordered() && stage.scenario.store != StoreKind::Sessions && stage.random.one_in(2) {
        stop_polling(&stage).await;
    } else if stage.scenario.offers(Offer::Publish) {
        close_beside_paused_candidates(&mut stage).await;
    }
}

/// Shuts down while other work is running, which keeps the handle open. The process exits right afterwards.
async fn shut_down(stage: &mut Stage, call: Call, request: Request) {
    let app = stage.caller.clone();
    let (held, tenure) = app.acquire("work", Share::Lock, Patience::Unlimited).await.unwrap();
    app.process.note("shuts down");
    app.process.begin_closing();
    let work = async {
        let queued = within(stage.call_time(), "ending a queued call at a shutdown", call.error()).await;
        let new = within(stage.call_time(), "refusing a call at a shutdown", Call::start(&app, request).error()).await;
        assert_progress!(queued.is_shutdown() && new.is_shutdown(), "a shutdown caused {queued:?} and {new:?}");
        // This task has a guard, which makes it running work for every name but that of the guard.
        let again = app.locks.lock("work").try_acquire().await;
        assert_safe!(!matches!(again, Ok(Some(_))), "a held lock was granted again at a shutdown");
        assert_progress!(again.is_err(), "a guard admitted its own name at a shutdown");
        drop(app.locks.lock("step").acquire().await.expect("running work was refused a lock"));
        assert_progress!(held.is_valid(), "a shutdown ended a lease during its grace period");
        drop((tenure, held));
    };
    let shutdown = within(3 * stage.call_time(), "a shutdown", app.locks.shutdown(stage.scenario.ttl));
    tokio::join!(biased; shutdown, work);
    stage.world.timeline.reach(SHUT_DOWN);
    stage.restart_caller().await;
}

async fn close(stage: &mut Stage, call: Call) {
    within(stage.call_time(), "closing", stage.caller.close()).await;
    let error = within(stage.call_time(), "ending a call of a closed handle", call.error()).await;
    assert_progress!(error.is_shutdown(), "closing caused {error:?}");
    stage.restart_caller().await;
}

async fn evict(stage: &Stage, call: Call, primitive: Primitive) {
    let is_waiter = true;
    stage.remove_entry(primitive.names().last().unwrap(), primitive.share().space(), is_waiter).await;
    let error = within(stage.call_time(), "ending an evicted wait", call.error()).await;
    assert_progress!(error.kind() == ErrorKind::Contended && !error.is_retryable(), "an eviction caused {error:?}");
}

async fn cancel_during_outage(stage: &mut Stage, call: Call) {
    let symptom = stage.random.one_of(Symptom::OUTAGES);
    let disruption = stage.disrupt(symptom);
    call.cancel().await;
    // The pauses of a withdrawal keep growing, so a longer outage would need its own bound.
    sleep(stage.random.duration_below(stage.scenario.pace.min(MAX_BACKOFF))).await;
    disruption.end();
    stage.world.timeline.reach(WITHDREW_IN_OUTAGE);
}

/// Closing resigns a leader and withdraws its waiters, even if nobody polls their futures.
async fn close_beside_paused_candidates(stage: &mut Stage) {
    let mut paused = Vec::new();
    for _ in 0..2 {
        let mut lead = Box::pin(stage.caller.locks.election(NAME).lead_owned([0], |_| std::future::pending::<()>()));
        assert_progress!(timeout(stage.call_time(), &mut lead).await.is_err(), "a candidate has ended by itself");
        paused.push(lead);
    }
    let mut limit = LEADER_REACTION_TIME + stage.call_time();
    let mut acquire = Box::pin(stage.caller.locks.lock(NAME).acquire());
    if stage.random.one_in(2) {
        check_keeps_waiting(stage, &mut acquire).await;
        // Closing first waits for it to end by itself.
        limit += stage.scenario.call_timeout();
    }
    within(limit, "closing", stage.caller.close()).await;
    stage.restart_caller().await;
    stage.take_over(NAME, Primitive::Lock).await;
}

/// Polls a wait for a held lock until it has joined the queue.
async fn check_keeps_waiting<G>(stage: &Stage, acquire: impl Future<Output = Result<G>>) {
    let Ok(result) = timeout(stage.call_time(), acquire).await else { return };
    match result {
        Ok(_) => violate("a held lock was granted to a waiter".to_owned()),
        Err(error) => miss(format!("a wait for a held lock has failed: {error}")),
    }
}

/// Several futures join the queue and are then no longer polled. Together they may cost one TTL.
async fn stop_polling(stage: &Stage) {
    let blockade = Blockade::of(&stage.rival, Primitive::Lock).await;
    let mut paused = Vec::new();
    for _ in 0..3 {
        let mut acquire = Box::pin(stage.caller.locks.lock(NAME).acquire());
        check_keeps_waiting(stage, &mut acquire).await;
        paused.push(acquire);
    }
    stage.allow(stage.scenario.ttl + stage.call_time());
    blockade.release().await;
    let call = Call::start(&stage.caller, Request::of(Primitive::Lock));
    call.granted().await;
    call.finish().await.unwrap();
    stage.world.timeline.reach(NOT_POLLED);
}
