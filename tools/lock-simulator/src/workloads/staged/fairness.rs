//! Two kinds of caller in each of two processes keep one name busy. Each kind in each process must get its turns.
//!
//! Under overload, this is only a starvation check: it ends once each worker has had two turns, however uneven they are.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_conformance::Random;
use lock_core::kit::locked;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::call::Call;
use super::request::{NAME, Primitive, Request};
use super::stage::{STAGED, Stage, prepare};
use crate::app::{App, Patience};
use crate::failure::assert_progress;
use crate::workloads::workload::Workload;

pub(super) const WORKLOAD: Workload = Workload {
    name: "fairness",
    weight: |scenario| usize::from(!scenario.is_large && scenario.is_ordered()),
    prepare,
    run: |hosts, random| Box::pin(Stage::run(hosts, random, run)),
    ..STAGED
};

const WORKERS: usize = 4;
const MIN_TURNS: usize = 2;
/// Under overload, chance decides who is served, so only a long run shows that a worker starves.
const OVERLOADED_MEAN_TURNS: usize = 32;

/// Callers that compete for the same name.
const PAIRS: &[[Primitive; 2]] = &[
    [Primitive::Lock, Primitive::Lock],
    [Primitive::Read, Primitive::Write],
    [Primitive::Leader, Primitive::Lock],
    [Primitive::All(2), Primitive::Lock],
    [Primitive::Job(1), Primitive::Read],
    [Primitive::permits(3), Primitive::Permit],
    [Primitive::permits(3), Primitive::permits(2)],
];

struct Workers {
    work_time: Duration,
    /// True if their wait limit is too short for a turn of every other worker.
    are_overloaded: bool,
    turns: Mutex<[usize; WORKERS]>,
}

async fn run(mut stage: Stage) {
    let work_time = stage.scenario.uncontended_step_time() * 2;
    let are_overloaded = stage.random.one_in(2);
    let mut kinds = stage.random.one_of(PAIRS).map(Request::of);
    kinds[0].terms.extra_ttl = stage.random.one_of(&[Duration::ZERO, stage.scenario.ttl / 4]);
    let whole_round = WORKERS as u32 * (2 * work_time + 2 * stage.scenario.handover_time());
    for kind in &mut kinds {
        kind.patience = if are_overloaded {
            Patience::Limit(work_time * 5 / 2)
        } else {
            stage.random.one_of(&[Patience::Unlimited, Patience::Limit(whole_round)])
        };
    }
    stage.world.progress().note_mixed_options(NAME, kinds[0].primitive.share());

    let workers = Arc::new(Workers { work_time, are_overloaded, turns: Mutex::default() });
    let mut tasks = JoinSet::new();
    for app in [&stage.caller, &stage.rival] {
        for request in kinds {
            let random = Random::new(stage.random.next_u64());
            tasks.spawn(workers.clone().take_turns(tasks.len(), app.clone(), request, random));
        }
    }
    tasks.join_all().await;
    let turns = *locked(&workers.turns);
    for (count, request) in turns.iter().zip(kinds.iter().cycle()) {
        // Callers of several permits get fewer turns, as `Semaphore::acquire_many` documents.
        let gets_fewer = matches!(request.primitive, Primitive::Permits { .. }) && !are_overloaded;
        let least = if gets_fewer { 1 } else { MIN_TURNS };
        let problem = if are_overloaded { "a worker starved" } else { "turns were unfair" };
        assert_progress!(*count >= least, "{problem}: two processes got {turns:?} turns with {kinds:?}");
    }
}

impl Workers {
    fn are_done(&self) -> bool {
        let turns = locked(&self.turns);
        let mean = turns.iter().sum::<usize>() / WORKERS;
        if self.are_overloaded {
            // Counts only rise, so the run need not continue once nobody can have starved.
            mean >= OVERLOADED_MEAN_TURNS || turns.iter().all(|count| *count >= MIN_TURNS)
        } else {
            mean >= 2 * MIN_TURNS
        }
    }

    async fn take_turns(self: Arc<Self>, worker: usize, app: App, request: Request, mut random: Random) {
        while !self.are_done() {
            let call = Call::start(&app, request);
            if call.is_granted().await && !self.are_done() {
                locked(&self.turns)[worker] += 1;
                sleep(self.work_time / 2 + random.duration_below(self.work_time)).await;
            }
            let result = call.finish().await;
            assert_progress!(result.is_ok() || self.are_overloaded, "{request:?} did not get its turn: {result:?}");
        }
    }
}
