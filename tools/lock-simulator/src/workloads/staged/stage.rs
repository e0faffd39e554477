//! [`Stage`]: the processes of a staged workload, and the faults that it can cause.

use std::sync::Arc;
use std::time::Duration;

use lock_conformance::Random;
use lock_core::{BreakMode, HeldBy, LockName, Space, Validity};
use tokio::time::{sleep, timeout};

use super::request::{Method, NAME, Primitive, Request};
use crate::app::{App, Patience};
use crate::deployment::{Deployment, Side};
use crate::failure::{assert_progress, miss};
use crate::faults::Symptom;
use crate::hosts::Hosts;
use crate::incidents;
use crate::scenario::{DEFAULT_TTL, FIRST_SLOW_BACKOFF, Scenario};
use crate::workloads::workload::Workload;
use crate::world::World;

/// The optional fields of a staged workload.
pub(super) const STAGED: Workload = Workload {
    weight: |scenario| usize::from(!scenario.is_large),
    prepare: |scenario, random| {
        if random.one_in(6) {
            scenario.add_second_store(random);
        }
        prepare(scenario, random);
    },
    runs_alone: true,
    ..Workload::DEFAULT
};

/// How long the manual says that a refusal of access is retried.
pub(super) const DENIAL_LIMIT: Duration = Duration::from_secs(30);
/// The longest pause between two retries, with its jitter.
pub(super) const MAX_BACKOFF: Duration = Duration::from_millis(1500);
/// The longest pause at a full server, or after a failed watch.
const MAX_SLOW_BACKOFF: Duration = Duration::from_secs(6);

const CALLER_HOST: usize = 0;
const RIVAL_HOST: usize = 1;

/// Removes the random faults, and chooses a TTL beside which a recovery is short.
pub(super) fn prepare(scenario: &mut Scenario, _: &mut Random) {
    scenario.remove_faults();
    scenario.has_drift = false;
    scenario.hosts.truncate(2);
    for host in &mut scenario.hosts {
        host.latency = host.latency.min(Duration::from_millis(10));
    }
    // Waiters that poll ten times a second make a long TTL expensive.
    let polls_often = scenario.store.is_quorum() || (scenario.second_store.is_some() && !scenario.store.is_cas());
    scenario.ttl = if polls_often { Duration::from_secs(4) } else { DEFAULT_TTL };
    scenario.settings.call_timeout = polls_often.then_some(Duration::from_millis(600));
    scenario.settings.member_timeout = Some(Duration::from_millis(80));
    scenario.pace = scenario.ttl / 10;
}

pub(super) struct Stage {
    pub(super) hosts: Arc<Hosts>,
    pub(super) world: Arc<World>,
    pub(super) scenario: Arc<Scenario>,
    pub(super) random: Random,
    /// The process under test.
    pub(super) caller: App,
    /// A process without faults, which competes, inspects and acts as the operator.
    pub(super) rival: App,
}

impl Stage {
    /// Waits for the two processes, and runs `workload` on them.
    pub(super) async fn run<F: Future<Output = ()>>(hosts: Arc<Hosts>, mut random: Random, workload: fn(Stage) -> F) {
        let world = hosts.world.clone();
        let scenario = world.scenario.clone();
        if scenario.second_store.is_some() {
            for host in [CALLER_HOST, RIVAL_HOST] {
                hosts.deploy(host, Deployment::Moving { to: Side::Second }, &mut random).await;
            }
        }
        let caller = hosts.app(CALLER_HOST).await;
        let rival = hosts.app(RIVAL_HOST).await;
        workload(Stage { hosts, world, scenario, random, caller, rival }).await;
    }

    /// Chooses any patient call without options.
    pub(super) fn request(&mut self) -> Request {
        let offered = Primitive::offered(&self.scenario, &mut self.random);
        Request { method: self.random.one_of(Method::WAITING), ..Request::of(self.random.one_of(&offered)) }
    }

    /// Chooses either process, because a handle treats its own holders and waiters differently.
    pub(super) fn either(&mut self) -> App {
        if self.random.one_in(3) { self.caller.clone() } else { self.rival.clone() }
    }

    /// The time that any call needs to get its leases or its place in a queue, or to give them up.
    pub(super) fn call_time(&self) -> Duration {
        if self.scenario.store.is_quorum() { self.scenario.step_time() / 2 } else { 3 * self.scenario.step_time() }
    }

    pub(super) async fn let_calls_settle(&self) {
        sleep(self.call_time()).await;
    }

    /// Ends the caller's process without any cleanup, and starts another.
    pub(super) async fn restart_caller(&mut self) {
        self.hosts.crash(CALLER_HOST);
        self.hosts.start(CALLER_HOST, &mut self.random).await;
        self.caller = self.hosts.app(CALLER_HOST).await;
    }

    /// Suspends the rules of progress for this long from now.
    pub(super) fn allow(&self, time: Duration) {
        self.world.timeline.expect_repair_at(self.world.now() + time);
    }

    /// Makes all of the caller's calls fail.
    pub(super) fn disrupt(&self, symptom: Symptom) -> Disruption {
        self.caller.process.note(format!("is disrupted: {symptom:?}"));
        self.caller.process.set_symptom(Some(symptom));
        let earlier_repair = self.world.timeline.repaired_at();
        self.allow(self.scenario.time_limit());
        Disruption { app: self.caller.clone(), symptom, start: self.world.now(), earlier_repair }
    }

    pub(super) async fn disrupt_for(&self, symptom: Symptom, length: Duration) {
        let disruption = self.disrupt(symptom);
        sleep(length).await;
        disruption.end();
    }

    /// Runs `call` while two of the caller's next round trips fail, each with one of these symptoms.
    pub(super) async fn with_glitches<T>(&mut self, symptoms: &[Symptom], call: impl Future<Output = T>) -> T {
        let glitches = async {
            let round_trip = self.caller.round_trip;
            for _ in 0..2 {
                let delay = round_trip * self.random.below(4) as u32;
                if !delay.is_zero() {
                    sleep(delay).await;
                }
                let symptom = self.random.one_of(symptoms);
                self.disrupt_for(symptom, round_trip).await;
            }
        };
        tokio::join!(biased; glitches, Box::pin(call)).1
    }

    /// Breaks a lease as an operator.
    pub(super) async fn break_lease(&self, guard: &Validity, space: Space, mode: BreakMode) {
        let holders = self.rival.locks.inspect_in(space, guard.name()).await.unwrap();
        let victim = holders.iter().find(|by| by.holder == Some(guard.holder())).expect("a holder is not listed");
        incidents::remove(&self.rival, guard.name(), victim, mode).await.unwrap();
    }

    /// Breaks a lease of the caller, or evicts one of its waiters.
    pub(super) async fn remove_entry(&self, name: &str, space: Space, is_waiter: bool) {
        let entries = self.entries_of_caller(name, space).await;
        let victim = entries.iter().find(|by| by.waiting == is_waiter).expect("an entry of the caller is not listed");
        incidents::remove(&self.rival, &LockName::new(name).unwrap(), victim, BreakMode::Now).await.unwrap();
    }

    /// Lets the rival wait until a name of the primitive has no holder or earlier waiter. Returns when it was served.
    pub(super) async fn take_over(&self, name: &str, primitive: Primitive) -> Duration {
        let acquired = self.rival.acquire(name, primitive.exclusive_share(), Patience::Unlimited).await;
        let (held, tenure) = acquired.expect("a process without faults was not served");
        let granted = self.world.now();
        tenure.release(held.release()).await;
        granted
    }

    /// Outwaits what a process has left because it could not reach the store any more.
    pub(super) async fn outwait_leftovers(&self, primitive: Primitive) {
        self.outwait_leftovers_and(Duration::ZERO, primitive).await;
    }

    /// The same, if each name may be blocked for `extra_time` longer.
    pub(super) async fn outwait_leftovers_and(&self, extra_time: Duration, primitive: Primitive) {
        for name in stored_names(primitive) {
            self.allow(2 * self.scenario.ttl + extra_time);
            self.take_over(&name, primitive).await;
        }
        self.world.settle().await;
    }

    /// Checks that the caller soon has no lease or queue entry of the primitive.
    pub(super) async fn check_nothing_is_left(&self, primitive: Primitive) {
        self.world.settle().await;
        self.let_calls_settle().await;
        let space = primitive.share().space();
        for name in stored_names(primitive) {
            let entries = self.entries_of_caller(&name, space).await;
            assert_progress!(entries.is_empty(), "{primitive:?} has left {entries:?} on {name}");
        }
    }

    async fn entries_of_caller(&self, name: &str, space: Space) -> Vec<HeldBy> {
        let mut entries = self.rival.locks.inspect_in(space, name).await.unwrap();
        entries.extend(self.rival.locks.waiters_in(space, name).await.unwrap());
        entries.retain(|by| by.info.as_ref().is_some_and(|info| info.text == self.caller.process.name()));
        entries
    }
}

/// The primitive's names, and the gate at which callers of several permits take turns.
fn stored_names(primitive: Primitive) -> Vec<String> {
    let mut names: Vec<_> = primitive.names().iter().map(ToString::to_string).collect();
    if let Primitive::Permits { .. } = primitive {
        names.push(format!("{NAME}.leasehold-gate"));
    }
    names
}

/// Awaits something that must happen within `limit`. If it never happens, the run's time limit ends the wait.
pub(super) async fn within<T>(limit: Duration, what: &str, future: impl Future<Output = T>) -> T {
    let mut future = Box::pin(future);
    if let Ok(output) = timeout(limit, &mut future).await {
        return output;
    }
    miss(format!("{what} took more than {limit:?}"));
    future.await
}

#[must_use]
pub(super) struct Disruption {
    app: App,
    symptom: Symptom,
    start: Duration,
    earlier_repair: Duration,
}

impl Disruption {
    /// Lets the calls through again. The rules of progress apply as soon as the process must have retried.
    pub(super) fn end(self) {
        let App { world, process, .. } = &self.app;
        // Pauses double, so the last one is about as long as this disruption, however long an earlier one was.
        let backoff = 2 * (world.now() - self.start) + FIRST_SLOW_BACKOFF;
        let mut repair_time = backoff.min(if self.symptom == Symptom::Full { MAX_SLOW_BACKOFF } else { MAX_BACKOFF });
        if self.symptom == Symptom::Throttled {
            repair_time = MAX_BACKOFF;
        }
        if self.symptom.is_silent() {
            // The timeout of a release is extended while earlier releases are being answered.
            repair_time += 2 * world.scenario.call_timeout();
        }
        let repaired_at = self.earlier_repair.max(world.now() + repair_time);
        process.set_symptom(None);
        process.note(format!("reaches the store again, and must notice by {repaired_at:.3?}"));
        world.timeline.expect_repair_at(repaired_at);
    }
}
