//! Every host leads and works, and shuts down at some time.
//!
//! A shutdown ends in bounded time, cancels nothing before its grace period is over, and starts no further term. On a
//! healthy process it also ends soon after the work, leaves nothing in the store, and frees no lock under running work.

use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use lock_conformance::Random;
use lock_core::kit::locked;
use lock_core::{ErrorKind, HeldBy, Leader, LockGuard, LossReason, Result, Share, Space};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::workload::Workload;
use crate::app::{App, Patience};
use crate::failure::{assert_progress, assert_safe};
use crate::hosts::Hosts;
use crate::scenario::IncidentKind;
use crate::timeline::RarePath;

pub(super) const WORKLOAD: Workload = Workload {
    name: "shutdown",
    // A quorum cannot publish a leader's value.
    weight: |scenario| usize::from(!scenario.is_large && !scenario.store.is_quorum()),
    run: |hosts, random| Box::pin(run(hosts, random)),
    rare_paths: &[CANCELLED_WORK, LOCKED_WHILE_DRAINING, OUTLASTED_GRACE],
    runs_alone: true,
    ..Workload::DEFAULT
};

const CANCELLED_WORK: RarePath = RarePath::Named("a shutdown cancelled work");
const LOCKED_WHILE_DRAINING: RarePath = RarePath::Named("work took a lock during a shutdown");
const OUTLASTED_GRACE: RarePath = RarePath::Named("work outlasted a shutdown's grace period");

const LEADER: &str = "leader";
const STEP: &str = "step";
const WORK: &str = "work";
/// Each of a shutdown's timers is rounded up to a millisecond.
const TIMER_SLACK: Duration = Duration::from_millis(5);

struct Replica {
    app: App,
    grace: Duration,
    /// When its shutdown began.
    stopped_at: OnceLock<Duration>,
    work: Mutex<WorkCount>,
}

#[derive(Clone, Copy, Default)]
struct WorkCount {
    running: usize,
    last_ended: Duration,
}

/// Counts as running work until it is dropped.
struct Running<'a>(&'a Replica);

async fn run(hosts: Arc<Hosts>, mut random: Random) {
    let mut replicas = JoinSet::new();
    for host in 0..hosts.count() {
        replicas.spawn(run_replica(hosts.clone(), host, Random::new(random.next_u64())));
    }
    replicas.join_all().await;
}

async fn run_replica(hosts: Arc<Hosts>, host: usize, mut random: Random) {
    let scenario = &hosts.world.scenario;
    let pace = scenario.pace;
    let app = hosts.app(host).await;
    let grace = random.one_of(&[Duration::ZERO, pace / 4, pace, 4 * scenario.ttl]);
    let replica = Arc::new(Replica { app: app.clone(), grace, stopped_at: OnceLock::new(), work: Mutex::default() });

    let mut tasks = vec![app.process.spawn(replica.clone().lead())];
    if random.one_in(2) {
        let time = random.duration_below(2 * scenario.ttl);
        tasks.push(app.process.spawn(replica.clone().work_to_completion(time)));
    }
    sleep(random.duration_below(3 * pace)).await;
    // An incident may have crashed or closed it.
    if app.is_running() {
        hosts.take(host);
        app.process.run(replica.shut_down()).await;
    }
    for task in tasks {
        // A crash cancels the task, and a panic has already been recorded.
        let _ = task.await;
    }
    // Work that runs to completion is no task of the process, so it survives a crash.
    while locked(&replica.work).running > 0 {
        sleep(scenario.ttl).await;
    }
}

impl Replica {
    async fn lead(self: Arc<Self>) {
        let invoked = self.app.world.now();
        let election = self.app.locks.election(LEADER);
        let term = |leader| self.clone().serve_term(leader, invoked);
        let ended = election.lead_owned(self.app.process.name(), term).await;
        self.check_result(ended);
    }

    /// Works in steps that each take a further lock, until it is told to stop.
    async fn serve_term(self: Arc<Self>, leader: Arc<Leader>, invoked: Duration) {
        assert_progress!(self.stopped_at.get().is_none(), "a term began during the shutdown");
        let app = &self.app;
        let step = app.world.scenario.pace / 2;
        let _running = self.begin_work();
        let mut term = app.tenure(&leader, invoked);
        while !app.locks.is_shutting_down() {
            term.work(step).await;
            let Some((held, mut tenure)) = app.acquire(STEP, Share::Lock, Patience::Unlimited).await else {
                assert_progress!(!self.is_draining() || !self.is_healthy(), "running work was refused a lock");
                continue;
            };
            if self.is_draining() {
                app.world.timeline.reach(LOCKED_WHILE_DRAINING);
            }
            tenure.work(step).await;
            tenure.release(held.release()).await;
        }
    }

    async fn work_to_completion(self: Arc<Self>, time: Duration) {
        let invoked = self.app.world.now();
        let replica = self.clone();
        let work = move |guard: Arc<LockGuard>| async move {
            let app = &replica.app;
            let _running = replica.begin_work();
            let _tenure = app.tenure(&guard, invoked);
            sleep(time).await;
            if guard.check() == Err(LossReason::ShutDown) && replica.is_healthy() {
                let holders = app.locks.inspect(WORK).await;
                let is_held = holders.is_ok_and(|holders| holders.iter().any(|by| by.holder == Some(guard.holder())));
                assert_safe!(is_held || !replica.is_healthy(), "a shutdown released a lock under running work");
                app.world.timeline.reach(OUTLASTED_GRACE);
            }
        };
        let ended = self.app.locks.lock(WORK).run_to_completion(work).await;
        self.check_result(ended);
    }

    fn check_result(&self, ended: Result<()>) {
        let Err(error) = ended else { return };
        self.app.process.note(format!("ends its work: {error}"));
        if error.kind() != ErrorKind::Closed && error.loss() != Some(LossReason::ShutDown) {
            assert_progress!(!self.is_healthy(), "neither the shutdown nor a fault explains {error:?}");
            return;
        }
        assert_progress!(!self.app.is_running(), "work was stopped without a shutdown: {error}");
        if self.stopped_at.get().is_some() && error.may_have_taken_effect() {
            assert_progress!(!self.is_draining(), "work was cancelled during the grace period");
            self.app.world.timeline.reach(CANCELLED_WORK);
        }
    }

    async fn shut_down(&self) {
        let app = &self.app;
        let world = &app.world;
        let started = *self.stopped_at.get_or_init(|| world.now());
        app.process.note(format!("shuts down, with a grace period of {:?}", self.grace));
        app.process.begin_closing();
        app.locks.shutdown(self.grace).await;
        app.process.note("has shut down");

        let took = world.now() - started;
        let cleanup = 2 * world.scenario.call_timeout() + TIMER_SLACK;
        assert_progress!(
            took <= self.grace + cleanup,
            "a shutdown took {took:?}, more than its grace period and {cleanup:?}"
        );
        let work = *locked(&self.work);
        if work.running > 0 {
            assert_progress!(took >= self.grace || !self.is_healthy(), "a shutdown did not wait for running work");
        } else if self.is_healthy() {
            let idle = world.now() - work.last_ended.max(started);
            assert_progress!(idle <= cleanup, "a shutdown went on for {idle:?} without any work");
            // Work that ends after the grace period releases its lock by itself, which may take longer.
            if work.last_ended <= started + self.grace {
                self.check_that_nothing_is_left().await;
            }
        }
    }

    async fn check_that_nothing_is_left(&self) {
        let app = &self.app;
        let is_own = |by: &HeldBy| by.info.as_ref().is_some_and(|info| info.text == app.process.name());
        for name in [LEADER, STEP, WORK] {
            let (holders, waiters) = tokio::join!(app.locks.inspect(name), app.locks.waiters_in(Space::Locks, name));
            if self.is_healthy() {
                assert_progress!(!holders.unwrap().iter().any(is_own), "a shutdown left {name} held");
                assert_progress!(!waiters.unwrap().iter().any(is_own), "a shutdown left a waiter for {name}");
            }
        }
    }

    /// True during the grace period.
    fn is_draining(&self) -> bool {
        self.stopped_at.get().is_some_and(|stopped_at| self.app.world.now() < *stopped_at + self.grace)
    }

    /// True if no fault or operator has affected this replica so far.
    fn is_healthy(&self) -> bool {
        let world = &self.app.world;
        let scenario = &world.scenario;
        let has_operator = scenario.has_incident(IncidentKind::Break) || scenario.has_incident(IncidentKind::Evict);
        !has_operator && world.is_healthy_since(&self.app.process, Duration::ZERO)
    }

    fn begin_work(&self) -> Running<'_> {
        locked(&self.work).running += 1;
        Running(self)
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        let mut work = locked(&self.0.work);
        work.running -= 1;
        work.last_ended = self.0.app.world.now();
    }
}
