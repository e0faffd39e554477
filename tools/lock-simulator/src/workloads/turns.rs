//! Equal workers compete for a name that cannot serve them within their limit, and call again at once when they fail.
//! None may get under half of the mean number of turns. Some holders are cancelled, and one more caller is patient.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_conformance::Random;
use lock_core::Share;
use lock_core::kit::locked;
use tokio::time::{sleep, timeout};

use super::workload::Workload;
use crate::app::{App, Patience};
use crate::failure::assert_progress;
use crate::hosts::Hosts;
use crate::scenario::StoreKind;

pub(super) const WORKLOAD: Workload = Workload {
    name: "turns",
    weight: |scenario| match scenario.store {
        _ if !scenario.is_large => 0,
        // A run on `lock-cas` costs ten others, and more if its waiters poll.
        StoreKind::Cas { is_notified, .. } => usize::from(is_notified),
        _ => 4,
    },
    run: |hosts, random| Box::pin(run(hosts, random)),
    runs_alone: true,
    ..Workload::DEFAULT
};

const NAME: &str = "export";
const WORKERS: u32 = 6;
/// In a much shorter run, chance could halve a worker's turns.
const MEAN_TURNS: u32 = 48;

type Turns = Arc<Mutex<[u32; WORKERS as usize + 1]>>;

async fn run(hosts: Arc<Hosts>, mut random: Random) {
    let world = &hosts.world;
    world.timeline.sleep_until(world.scenario.settled_at()).await;
    let app = hosts.app(0).await;
    let work = 2 * app.round_trip + Duration::from_millis(20);
    let cycle = work + 2 * app.round_trip;
    let patience = Patience::finite(cycle * (WORKERS - 2), &mut random);

    // The last count is the patient caller's.
    let turns = Arc::new(Mutex::new([0; WORKERS as usize + 1]));
    let mut callers = Vec::new();
    for number in 0..=WORKERS {
        let patience = if number < WORKERS { patience } else { Patience::Unlimited };
        let caller = take_turns(app.clone(), patience, work, turns.clone(), number, Random::new(random.next_u64()));
        callers.push(app.process.spawn(caller));
    }
    for caller in callers {
        caller.await.unwrap();
    }
    let turns = *locked(&turns);
    assert_progress!(is_even(&turns), "the workers and the patient caller got {turns:?} turns");
}

fn is_even(turns: &[u32]) -> bool {
    let mean = turns[..WORKERS as usize].iter().sum::<u32>() / WORKERS;
    turns.iter().all(|count| 2 * count >= mean)
}

fn is_over(turns: &[u32]) -> bool {
    let mean = turns.iter().sum::<u32>() / (WORKERS + 1);
    mean >= MEAN_TURNS
}

async fn take_turns(app: App, patience: Patience, work: Duration, turns: Turns, number: u32, mut random: Random) {
    sleep(random.duration_below(work * WORKERS)).await;
    while !is_over(&*locked(&turns)) {
        let Some((held, mut tenure)) = app.acquire(NAME, Share::Lock, patience).await else { continue };
        if !is_over(&*locked(&turns)) {
            locked(&turns)[number as usize] += 1;
        }
        let time = random.duration_below(2 * work);
        if random.one_in(5) {
            // The holder is cancelled, and drops its guard.
            let _ = timeout(time / 2, tenure.work(time)).await;
        } else {
            tenure.work(time).await;
            tenure.release(held.release()).await;
        }
    }
}
