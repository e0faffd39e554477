//! [`Plan`]: one run, from its seed to its [`Outcome`].

use std::collections::BTreeSet;
use std::sync::Arc;

use lock_conformance::Random;
use lock_core::Guarantees;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::failure::{self, Failure, miss_bound};
use crate::hosts::Hosts;
use crate::rules::FenceAnomalies;
use crate::scenario::Scenario;
use crate::stores::RealStore;
use crate::timeline::{Event, RarePath, Timeline};
use crate::workloads::{self, Workload};
use crate::world::World;
use crate::{ending, incidents, votes};

pub(crate) struct Outcome {
    pub(crate) seed: u64,
    pub(crate) scenario: Arc<Scenario>,
    pub(crate) workloads: Vec<&'static str>,
    pub(crate) failure: Option<Failure>,
    /// The events up to the failure, if there is one.
    pub(crate) events: Vec<Event>,
    pub(crate) paths: BTreeSet<RarePath>,
    pub(crate) fence_anomalies: FenceAnomalies,
}

impl Outcome {
    /// The scenario and all events, one per line.
    pub(crate) fn trace(&self) -> String {
        let events: Vec<_> = self.events.iter().map(Event::to_string).collect();
        format!("{}; workloads: {}\n{}\n", self.scenario, self.workloads.join(", "), events.join("\n"))
    }
}

/// What a seed has chosen before its run begins.
pub(crate) struct Plan {
    seed: u64,
    pub(crate) scenario: Scenario,
    workloads: Vec<&'static Workload>,
    random: Random,
}

impl Plan {
    /// `real` has the guarantees of a real store. Without one, the seed chooses a simulated store.
    pub(crate) fn choose(seed: u64, real: Option<Guarantees>) -> Plan {
        let mut random = Random::new(seed);
        let mut scenario = Scenario::choose(real, &mut random);
        let workloads = workloads::choose(&scenario, &mut random);
        if workloads.iter().all(|workload| workloads::is_portable(workload)) {
            scenario.vary(&mut random);
        }
        for workload in &workloads {
            (workload.prepare)(&mut scenario, &mut random);
        }
        Plan { seed, scenario, workloads, random }
    }

    /// Chooses a race, which has its own meaning for every seed.
    pub(crate) fn choose_race(seed: u64) -> Plan {
        let mut random = Random::new(seed);
        let mut scenario = Scenario::choose(None, &mut random);
        let workload = &workloads::races::WORKLOAD;
        (workload.prepare)(&mut scenario, &mut random);
        Plan { seed, scenario, workloads: vec![workload], random }
    }

    pub(crate) fn has(&self, wanted: &Workload) -> bool {
        self.workloads.iter().any(|workload| workload.name == wanted.name)
    }

    /// Runs and checks the scenario on a runtime that has one thread.
    pub(crate) fn run(self, runtime: &Runtime, real: Option<RealStore>, traces_calls: bool) -> Outcome {
        let Plan { seed, scenario, workloads, mut random } = self;
        let scenario = Arc::new(scenario);
        let timeline = runtime.block_on(async { Arc::new(Timeline::starting_now(traces_calls)) });
        let mut fence_anomalies = FenceAnomalies::default();
        let simulation = async {
            let world = Arc::new(World::new(scenario.clone(), timeline.clone(), real, &mut random));
            if scenario.is_race() {
                // Its faults never stop, so the rules for the end of a run do not apply.
                return (workloads[0].run)(Arc::new(Hosts::new(world)), random).await;
            }
            let limit = scenario.time_limit();
            tokio::select! {
                biased;
                () = run(&world, &workloads, &mut random) => {}
                () = sleep(limit) => {
                    let waits = world.progress().describe_waits();
                    miss_bound(format!("the run did not end within {limit:?}; open waits: {waits:?}"));
                }
                () = votes::audit(&world), if scenario.store.is_quorum() => {}
                () = world.clocks.drift(scenario.ttl), if scenario.has_drift => {}
            }
            fence_anomalies = world.safety().conclude(world.max_drift());
            if !scenario.is_real() {
                ending::check_that_no_task_is_left(&scenario).await;
            }
        };
        let failure = failure::capture(runtime, simulation);

        Outcome {
            seed,
            scenario,
            workloads: workloads.iter().map(|workload| workload.name).collect(),
            events: timeline.take_events(failure.as_ref().map(|failure| failure.at)),
            failure,
            paths: timeline.paths(),
            fence_anomalies,
        }
    }
}

async fn run(world: &Arc<World>, workloads: &[&'static Workload], random: &mut Random) {
    let hosts = Arc::new(Hosts::new(world.clone()));
    let mut tasks = JoinSet::new();
    for host in 0..hosts.count() {
        let hosts = hosts.clone();
        let mut random = Random::new(random.next_u64());
        tasks.spawn(async move { hosts.start(host, &mut random).await });
    }
    for incident in &world.scenario.incidents {
        tasks.spawn(incidents::strike(hosts.clone(), *incident, Random::new(random.next_u64())));
    }
    for workload in workloads {
        tasks.spawn((workload.run)(hosts.clone(), Random::new(random.next_u64())));
    }
    tasks.join_all().await;
    ending::close_and_inspect(&hosts, random).await;
}
