//! Runs a scenario: first its load, then a few later calls that show whether the primitive still works.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use leasehold::testing::Random;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::caller::{Plan, World};
use super::measure;
use super::scenario::{Caller, Load, Scenario};
use super::store::{LONG_OUTAGE, Store};
use crate::report::Report;

/// The handle of a process that takes no part in the load. The load's handles follow it.
const OUTSIDER: usize = 0;

/// The callers that arrive at once before a steady load.
const BURST_CALLERS: usize = 40;

const FITTING_ROUNDS: u32 = 8;
/// Long enough for every caller of the previous round to have left.
const FITTING_INTERVAL: Duration = Duration::from_secs(8);

struct Run {
    scenario: Scenario,
    seed: u64,
    world: World,
    report: RefCell<Report>,
}

/// How many callers arrive, and the mean time between them.
fn arrivals(scenario: Scenario) -> (usize, Duration) {
    let pace = scenario.pace();
    let fitting = (scenario.primitive.capacity() / scenario.primitive.units(true)) as usize;
    match scenario.load {
        Load::Alone => (3, Duration::from_secs(15)),
        Load::Contended => (16, pace.turn),
        Load::Burst => (10, Duration::ZERO),
        Load::Blocked => (12, pace.turn / 3),
        Load::Overloaded => (120, pace.overload_gap),
        Load::Workers => (14, pace.turn / 3),
        Load::LongWorkers => (8, pace.turn / 8),
        Load::EqualWorkers => (2 * fitting, pace.round_trip / 10),
        Load::Fitting => (fitting, pace.round_trip),
        Load::BurstThenSteady => (BURST_CALLERS + 400, pace.round_trip),
    }
}

fn process_name(handle: usize) -> String {
    format!("<process {handle}>")
}

pub(crate) async fn run(scenario: Scenario, seed: u64) -> Report {
    let mut random = Random::new(seed);
    let store = Store::new(scenario, random.next_u64()).await;
    let processes = match scenario.caller {
        Caller::Exiting => arrivals(scenario).0,
        _ => scenario.handles,
    };
    let mut handles = Vec::new();
    for handle in OUTSIDER..=processes {
        handles.push(store.connect(&process_name(handle)).await);
    }
    store.start(Random::new(random.next_u64()));
    let run = Rc::new(Run { scenario, seed, world: World::new(store.clone(), handles), report: RefCell::default() });
    let began = Instant::now();

    let unpolled = run.apply_load(random).await;
    run.probe("Next", Caller::Patient, OUTSIDER).await;

    // By now any outage is over, and whatever the load has left in the store should have expired.
    sleep_until(began + LONG_OUTAGE + Duration::from_secs(15)).await;
    for handle in [OUTSIDER + 1, OUTSIDER, OUTSIDER + 1, OUTSIDER] {
        run.probe("Later", Caller::Wait, handle).await;
        sleep(Duration::from_secs(1)).await;
    }
    unpolled.join_all().await;
    sleep(Duration::from_secs(1)).await;

    let mut report = run.report.take();
    report.count("All", "held_at_end", store.leases().await.len() as u64);
    report.count("All", "store_calls", store.calls());
    measure::calls(scenario, &run.world.records.borrow(), store.outage(), &mut report);
    report
}

impl Run {
    /// Starts the callers and waits for them, except for the unpolled ones, which it returns.
    async fn apply_load(self: &Rc<Self>, mut random: Random) -> JoinSet<()> {
        let scenario = self.scenario;
        let pace = scenario.pace();
        let mut callers = JoinSet::new();
        let mut unpolled = JoinSet::new();
        if scenario.load == Load::Blocked {
            self.start_holders(&mut callers);
            sleep(pace.limit * 2).await;
        }

        let (count, gap) = arrivals(scenario);
        let processes = self.world.handles.len() - 1;
        for number in 0..count {
            let plan =
                Plan::new(scenario, number, OUTSIDER + 1 + number % processes, random.duration_below(pace.limit));
            let tasks = if plan.caller == Caller::Unpolled { &mut unpolled } else { &mut callers };
            tasks.spawn_local(self.clone().act(plan));
            let is_in_burst = scenario.load == Load::BurstThenSteady && number < BURST_CALLERS;
            if !gap.is_zero() && !is_in_burst {
                sleep(gap / 2 + random.duration_below(gap)).await;
            }
        }

        if scenario.caller == Caller::Draining {
            sleep(pace.turn * 2).await;
            for handle in OUTSIDER + 1..=processes {
                callers.spawn_local(self.clone().exit(handle, pace.limit * 2));
            }
        }
        callers.join_all().await;
        unpolled
    }

    /// Fills the primitive with holders that must renew their leases while others wait.
    fn start_holders(self: &Rc<Self>, tasks: &mut JoinSet<()>) {
        let primitive = self.scenario.primitive;
        for _ in 0..primitive.capacity() / primitive.units(true) {
            let mut plan = self.bystander("Holder", Caller::Patient, OUTSIDER);
            plan.request.ttl = Some(Duration::from_secs(9));
            plan.work = Duration::from_secs(10);
            let run = self.clone();
            tasks.spawn_local(async move { run.world.call(&plan).await });
        }
    }

    /// The life of one caller.
    async fn act(self: Rc<Self>, mut plan: Plan) {
        let pace = self.scenario.pace();
        if self.scenario.load == Load::Fitting {
            for _ in 0..FITTING_ROUNDS {
                tokio::join!(biased; self.world.call(&plan), sleep(FITTING_INTERVAL));
            }
            return;
        }
        let is_long = self.scenario.load == Load::LongWorkers;
        let end = Instant::now() + pace.turn * if is_long { 150 } else { 50 };
        // A worker that is refused at once must not spin.
        let least_interval = if is_long { pace.work / 2 } else { pace.turn * 3 };
        let mut random = Random::new(self.seed ^ plan.number as u64);
        loop {
            if is_long {
                plan.work = pace.work * 3 / 4 + random.duration_below(pace.work / 2);
            }
            let next_call = Instant::now() + least_interval;
            self.world.call(&plan).await;
            if !self.scenario.load.has_workers() || Instant::now() >= end || self.has_exited(plan.handle) {
                break;
            }
            sleep_until(next_call).await;
        }
        if plan.caller == Caller::Exiting {
            self.exit(plan.handle, Duration::from_secs(30)).await;
        }
    }

    /// Shuts a handle down, and counts the leases that its process would leave behind by exiting now.
    async fn exit(self: Rc<Self>, handle: usize, grace: Duration) {
        let began = Instant::now();
        let shutdown = tokio::time::timeout(super::caller::HANG_TIME, self.world.handles[handle].shutdown(grace)).await;
        let overrun = began.elapsed().saturating_sub(grace);
        let mut leases = self.world.store.leases().await;
        leases.retain(|lease| lease.info.as_ref().is_some_and(|info| info.to_string().contains(&process_name(handle))));

        let mut report = self.report.borrow_mut();
        report.count("Shutdown", "hung", u64::from(shutdown.is_err()));
        report.count("Shutdown", "held_at_exit", leases.len() as u64);
        report.time("Shutdown", "overrun", overrun);
        report.time("Shutdown", "duration", began.elapsed());
    }

    fn has_exited(&self, handle: usize) -> bool {
        self.world.handles[handle].is_shutting_down()
    }

    async fn probe(&self, group: &str, caller: Caller, handle: usize) {
        if !self.has_exited(handle) {
            self.world.call(&self.bystander(group, caller, handle)).await;
        }
    }

    /// Plans a call that is not part of the load. It takes the larger share.
    fn bystander(&self, group: &str, caller: Caller, handle: usize) -> Plan {
        let mut plan = Plan::new(Scenario { caller, ..self.scenario }, 0, handle, Duration::ZERO);
        plan.group = group.to_owned();
        plan
    }
}
