//! Callers start, finish, clear and miss runs of one job. Each confirmed change must be in every store that they use.
//!
//! Clearing takes no lock, so it races with the writes of the next holder.

use std::sync::Arc;
use std::time::Duration;

use lock_conformance::Random;
use lock_core::{ErrorKind, RunOutcome, Schedule, Share, Start};
use tokio::time::sleep;

use super::workload::{Caller, Workload, begin_move, run_once};
use crate::app::{App, Patience};
use crate::deployment::Deployment;
use crate::failure::{assert_progress, assert_safe};
use crate::hosts::Hosts;
use crate::scenario::HostPlan;
use crate::timeline::RarePath;

pub(super) const WORKLOAD: Workload = Workload {
    name: "records",
    weight: |scenario| usize::from(!scenario.is_large && scenario.has_run_records()),
    prepare: |scenario, random| {
        if !scenario.is_real() && !random.one_in(4) {
            scenario.add_second_store(random);
        }
    },
    run: |hosts, random| Box::pin(run(hosts, random)),
    rare_paths: &[MISSED],
    runs_alone: true,
};

const MISSED: RarePath = RarePath::Named("a start recorded its missed run");

const NAME: &str = "invoices";
const BLOCKED_NAME: &str = "backup";

async fn run(hosts: Arc<Hosts>, mut random: Random) {
    begin_move(&hosts, &mut random).await;
    // Each reads one store, because a read of both would hide or repair a difference.
    let mut readers = Vec::new();
    for &side in hosts.world.sides() {
        readers.push(hosts.connect(Deployment::Only(side), HostPlan::RELIABLE, &mut random).await);
    }
    let first = readers[0].clone();
    run_once(&hosts, &mut random, 4, move |caller| take_turns(caller, readers.clone())).await;
    if random.one_in(3) {
        hosts.world.settle().await;
        miss_run(&first).await;
    }
    first.close().await;
}

async fn take_turns(mut caller: Caller, readers: Vec<App>) {
    let app = caller.app.clone();
    let readers = &readers[..app.deployment.sides().len()];
    while caller.next_round() {
        let period = caller.random.next_u64().to_string();
        let invoked = app.world.now();
        let job = app.locks.lock(NAME).once_for(&period);
        // A fault or closing may fail any step. Only what is confirmed is checked.
        let Ok(start) = job.start().await else { continue };
        let Start::Started(run) = start else { panic!("p{} skipped the new period {period}", app.process.id) };
        app.process.note(format!("starts the run {period}"));
        app.audit(&run, Share::Lock);
        check(readers, &period, |outcome| outcome.is_some()).await;

        let expected = caller.random.one_of(&[RunOutcome::Succeeded, RunOutcome::Failed]);
        let ended = if expected == RunOutcome::Succeeded { run.succeed().await } else { run.fail("broken").await };
        app.process.note(format!("ends the run {period} as {expected}: {ended:?}"));
        // Even if the release fails, one fault must not cost the outcome.
        let scenario = &app.world.scenario;
        if ended.is_err() && (scenario.single_fault.is_none() || scenario.is_real()) {
            continue;
        }
        check(readers, &period, |outcome| outcome == Some(expected)).await;

        sleep(caller.random.duration_below(2 * scenario.slowest_round_trip())).await;
        let cleared = app.locks.clear_run(NAME, &period).await;
        app.process.note(format!("clears the run {period}: {cleared:?}"));
        // A late copy of an earlier write could bring the record back.
        if cleared.is_ok() && invoked >= app.world.settled_at() {
            check(readers, &period, |outcome| outcome.is_none()).await;
        }
    }
}

async fn check(readers: &[App], period: &str, is_expected: impl Fn(Option<RunOutcome>) -> bool) {
    for reader in readers {
        // In a separate task, so that a pause of the caller's process does not stop the reader's.
        let app = reader.clone();
        let read = tokio::spawn(async move { app.call(app.locks.runs(NAME)).await });
        let Some(runs) = read.await.unwrap() else { continue };
        let outcome = runs.iter().find(|run| run.period == period).map(|run| run.outcome);
        assert_safe!(is_expected(outcome), "{:?} shows the run {period} as {outcome:?}", reader.deployment);
    }
}

/// Starts a scheduled run while its lock is held.
async fn miss_run(app: &App) {
    let Some((held, tenure)) = app.acquire(BLOCKED_NAME, Share::Lock, Patience::Unlimited).await else { return };
    let schedule: Schedule = "2s".parse().unwrap();
    let job = app.locks.lock(BLOCKED_NAME).wait(Duration::ZERO).on_schedule(schedule.in_time_zone("UTC").unwrap());
    let is_missed = job.start().await.is_err_and(|error| error.kind() == ErrorKind::Contended);
    if is_missed && let Some(runs) = app.call(app.locks.runs(BLOCKED_NAME)).await {
        app.world.timeline.reach(MISSED);
        assert_progress!(
            runs.iter().any(|run| run.outcome == RunOutcome::Missed),
            "a missed run was not recorded: {runs:?}"
        );
    }
    tenure.release(held.release()).await;
}
