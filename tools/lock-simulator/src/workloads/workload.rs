//! [`Workload`], and the ways to run one on the hosts.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use lock_conformance::Random;
use tokio::task::JoinSet;

use crate::app::App;
use crate::deployment::{Deployment, Side};
use crate::hosts::Hosts;
use crate::scenario::{IncidentKind, Scenario};
use crate::timeline::RarePath;

type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

pub(crate) struct Workload {
    pub(crate) name: &'static str,
    /// How likely it is to be chosen for a scenario; zero if it cannot run there.
    pub(crate) weight: fn(&Scenario) -> usize,
    /// Adapts the scenario before the run begins.
    pub(crate) prepare: fn(&mut Scenario, &mut Random),
    /// Runs it to its end, which must come by itself.
    pub(crate) run: fn(Arc<Hosts>, Random) -> Task,
    /// The paths that it must reach in a large batch.
    pub(crate) rare_paths: &'static [RarePath],
    /// If true, no other workload runs beside it. That is necessary if it ends processes.
    pub(crate) runs_alone: bool,
}

impl Workload {
    /// The optional fields. A workload sets at least `name`, `weight` and `run`.
    pub(super) const DEFAULT: Workload = Workload {
        name: "",
        weight: |_| 0,
        prepare: |_, _| {},
        run: |_, _| panic!("a workload must set `run`"),
        rare_paths: &[],
        runs_alone: false,
    };
}

/// One task of a workload.
pub(super) struct Caller {
    pub(super) app: App,
    pub(super) random: Random,
    /// The rounds that are left for all callers together.
    rounds: Arc<AtomicU64>,
}

impl Caller {
    /// Returns true if the caller should make another round.
    pub(super) fn next_round(&self) -> bool {
        let take_one = |left: u64| left.checked_sub(1);
        self.app.is_running() && self.rounds.try_update(Ordering::Relaxed, Ordering::Relaxed, take_one).is_ok()
    }
}

/// Runs one or two callers on every host, until they have made `rounds` in all. A restarted process gets new callers.
///
/// If there are faults, it runs again after them with half as many rounds, for the rules of progress.
pub(super) async fn run_callers<C, F>(hosts: Arc<Hosts>, mut random: Random, rounds: u64, call: C)
where
    C: Fn(Caller) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = ()> + Send + 'static,
{
    let world = &hosts.world;
    run_once(&hosts, &mut random, rounds, call.clone()).await;
    if world.scenario.has_faults() {
        world.timeline.sleep_until(world.scenario.settled_at()).await;
        // The callers of an isolated process use up rounds too.
        let rounds = if world.scenario.has_incident(IncidentKind::Isolation) { rounds + 1 } else { rounds / 2 };
        run_once(&hosts, &mut random, rounds, call).await;
    }
}

pub(super) async fn run_once<C, F>(hosts: &Arc<Hosts>, random: &mut Random, rounds: u64, call: C)
where
    C: Fn(Caller) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = ()> + Send + 'static,
{
    let rounds = Arc::new(AtomicU64::new(rounds));
    let mut tasks = JoinSet::new();
    for host in 0..hosts.count() {
        for _ in 0..1 + random.below(2) {
            let hosts = hosts.clone();
            let rounds = rounds.clone();
            let call = call.clone();
            let mut random = Random::new(random.next_u64());
            tasks.spawn(async move {
                loop {
                    let app = hosts.app(host).await;
                    let caller =
                        Caller { app: app.clone(), random: Random::new(random.next_u64()), rounds: rounds.clone() };
                    // A crash cancels the task, and a panic has already been recorded.
                    let _ = app.process.spawn(call(caller)).await;
                    if app.is_running() {
                        return;
                    }
                }
            });
        }
    }
    tasks.join_all().await;
}

/// Puts some small scenarios in the middle of a move. The workload must run alone, and call [`begin_move`].
pub(super) fn maybe_add_second_store(scenario: &mut Scenario, random: &mut Random) {
    if !scenario.is_real() && random.one_in(3) {
        scenario.add_second_store(random);
        // One call may write a record in both stores, and then release both leases.
        scenario.settings.call_timeout =
            scenario.settings.call_timeout.map(|limit| limit.max(Duration::from_millis(500)));
    }
}

/// Lets most hosts use both stores, if there are two.
pub(super) async fn begin_move(hosts: &Hosts, random: &mut Random) {
    if hosts.world.scenario.second_store.is_some() {
        for host in random.below(2) as usize..hosts.count() {
            hosts.deploy(host, Deployment::Moving { to: Side::Second }, random).await;
        }
    }
}
