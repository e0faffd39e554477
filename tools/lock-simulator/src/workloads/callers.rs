//! Callers with different habits take turns on one name, as a lock, a read-write lock or a semaphore.

use std::sync::Arc;
use std::time::Duration;

use lock_conformance::Random;
use lock_conformance::contention::Held;
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::workload::{Caller, Workload, run_callers, run_once};
use crate::app::{App, Patience};
use crate::hosts::Hosts;
use crate::tenure::Tenure;

pub(super) const WORKLOAD: Workload = Workload {
    name: "callers",
    weight: |scenario| if scenario.is_large { 5 } else { 6 },
    run: |hosts, random| Box::pin(run(hosts, random)),
    ..Workload::DEFAULT
};

const NAME: &str = "stock";

async fn run(hosts: Arc<Hosts>, mut random: Random) {
    let world = hosts.world.clone();
    if !world.scenario.is_large {
        return run_callers(hosts, random, 4, take_turns).await;
    }
    run_crowd(&hosts, &mut random, 60).await;
    if world.scenario.has_faults() {
        world.timeline.sleep_until(world.scenario.settled_at()).await;
        run_crowd(&hosts, &mut random, 30).await;
    }
}

/// Runs many callers. They usually arrive during a long job, and then begin to count their rounds when it ends.
///
/// A steady load would test few renewals: a slow host gets the name only after the others have used up the rounds.
async fn run_crowd(hosts: &Arc<Hosts>, random: &mut Random, rounds: u64) {
    if random.one_in(3) {
        return run_once(hosts, random, rounds, take_turns).await;
    }
    let app = hosts.app(random.below(hosts.count() as u64) as usize).await;
    let ttl = app.world.scenario.ttl;
    let hold = ttl + random.duration_below(ttl / 4);
    let mut job_random = Random::new(random.next_u64());
    let (report_end, end) = oneshot::channel();
    let job = app.process.clone().spawn(async move {
        let Some((held, tenure)) = acquire(&app, Patience::Unlimited, &mut job_random).await else { return };
        let _ = report_end.send(app.world.now() + hold);
        work(held, tenure, hold, &mut job_random).await;
    });
    // A fault may keep the job from starting.
    let busy_until = end.await.unwrap_or_default();
    run_once(hosts, random, rounds, move |caller| take_turns_from(caller, busy_until)).await;
    // A crash cancels the task, and a panic has already been recorded.
    let _ = job.await;
}

pub(super) async fn take_turns(caller: Caller) {
    take_turns_from(caller, Duration::ZERO).await;
}

/// Takes turns until the rounds are used up. Turns before `counted_from` use none.
async fn take_turns_from(mut caller: Caller, counted_from: Duration) {
    let world = caller.app.world.clone();
    let scenario = &world.scenario;
    let pace = scenario.pace;
    let patience = Patience::choose(scenario, &mut caller.random);
    let longest_pause = caller.random.one_of(&[Duration::ZERO, pace / 4, pace]);
    let longest_hold = caller.random.one_of(&[pace / 10, pace / 10, pace]);

    sleep(caller.random.duration_below(pace)).await;
    // Some callers begin with a job that takes about a TTL.
    let needs_long_hold = scenario.single_fault.is_some_and(|fault| fault.needs_long_hold());
    if caller.random.one_in(if needs_long_hold && !scenario.is_real() { 2 } else { 6 }) && caller.next_round() {
        let hold = scenario.ttl * 3 / 4 + caller.random.duration_below(scenario.ttl);
        take_turn(&mut caller, Patience::Unlimited, hold).await;
    }
    while caller.app.is_running() && world.now() < counted_from {
        // A turn can take no time at all, so their rate needs a limit.
        let next_turn = world.now() + pace;
        let hold = caller.random.duration_below(longest_hold);
        take_turn(&mut caller, patience, hold).await;
        world.timeline.sleep_until(next_turn).await;
    }
    while caller.next_round() {
        let hold = caller.random.duration_below(longest_hold);
        take_turn(&mut caller, patience, hold).await;
        sleep(caller.random.duration_below(longest_pause)).await;
    }
}

async fn take_turn(caller: &mut Caller, patience: Patience, hold: Duration) {
    let Some((held, tenure)) = acquire(&caller.app, patience, &mut caller.random).await else { return };
    work(held, tenure, hold, &mut caller.random).await;
}

async fn acquire(app: &App, patience: Patience, random: &mut Random) -> Option<(Held, Tenure)> {
    let share = random.one_of(app.world.scenario.shares);
    app.acquire(NAME, share, patience).await
}

/// Works for `hold`, and then releases or drops the guard.
async fn work(held: Held, mut tenure: Tenure, hold: Duration, random: &mut Random) {
    tenure.work(hold).await;
    if random.one_in(4) {
        drop((tenure, held));
    } else {
        tenure.release(held.release()).await;
    }
}
