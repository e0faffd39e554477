//! Callers with different habits take turns on one name, as a lock, a read-write lock or a semaphore.

use std::time::Duration;

use tokio::time::sleep;

use super::workload::{Caller, Workload, run_callers};
use crate::app::Patience;

pub(super) const WORKLOAD: Workload = Workload {
    name: "callers",
    weight: |scenario| if scenario.is_large { 5 } else { 4 },
    run: |hosts, random| {
        let rounds = if hosts.world.scenario.is_large { 80 } else { 4 };
        Box::pin(run_callers(hosts, random, rounds, take_turns))
    },
    ..Workload::DEFAULT
};

pub(super) async fn take_turns(mut caller: Caller) {
    let scenario = caller.app.world.scenario.clone();
    let pace = scenario.pace;
    let patience = Patience::choose(&scenario, &mut caller.random);
    let longest_pause = caller.random.one_of(&[Duration::ZERO, pace / 4, pace]);
    let longest_hold = caller.random.one_of(&[pace / 10, pace / 10, pace]);

    sleep(caller.random.duration_below(pace)).await;
    // Some callers begin with a job that takes about a TTL.
    if caller.random.one_in(if scenario.is_large { 3 } else { 6 }) && caller.next_round() {
        let hold = scenario.ttl * 3 / 4 + caller.random.duration_below(scenario.ttl);
        take_turn(&mut caller, Patience::Unlimited, hold).await;
    }
    while caller.next_round() {
        let hold = caller.random.duration_below(longest_hold);
        take_turn(&mut caller, patience, hold).await;
        sleep(caller.random.duration_below(longest_pause)).await;
    }
}

async fn take_turn(caller: &mut Caller, patience: Patience, hold: Duration) {
    let share = caller.random.one_of(caller.app.world.scenario.shares);
    let Some((held, mut tenure)) = caller.app.acquire("stock", share, patience).await else { return };
    tenure.work(hold).await;
    if caller.random.one_in(4) {
        drop((tenure, held));
    } else {
        tenure.release(held.release()).await;
    }
}
