//! The time and the calls that a handover takes in a busy queue. Time is simulated.

use std::sync::Arc;
use std::time::Duration;

use lock_cas::{CasConfig, CasStore};
use lock_conformance::Random;
use lock_conformance::faults::{Call, Disturbance, Faulty};
use lock_core::{Clock, Locks};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::memory::{Cpu, Memory};
use crate::protocol::{open_at, seeded};

#[tokio::test(start_paused = true)]
async fn busy_queue_moves_at_the_pace_of_a_nearby_server() {
    const PROCESSES: usize = 16;
    const TURNS: usize = 10;
    const GRANTS: usize = PROCESSES * TURNS;
    let round_trip = Duration::from_millis(4);
    let hold = Duration::from_millis(5);
    for is_notified in [false, true] {
        let memory = Memory::new(true);
        let mut handles = Vec::new();
        for _ in 0..PROCESSES {
            let mut config = CasConfig::new("test");
            config.is_notified = is_notified;
            let store = CasStore::open(memory.at_distance(round_trip), config, &Clock::system()).await.unwrap();
            handles.push(Locks::new(store));
        }
        let started = Instant::now();
        let mut processes = JoinSet::new();
        for locks in handles {
            processes.spawn(async move {
                for _ in 0..TURNS {
                    let guard = locks.lock("job").acquire().await.unwrap();
                    sleep(hold).await;
                    guard.release().await.unwrap();
                }
            });
        }
        processes.join_all().await;

        let turn = started.elapsed() / GRANTS as u32;
        let state = memory.state();
        let [reads, writes, watches] = [state.reads, state.writes, state.watches].map(|calls| calls / GRANTS);
        let cost = format!("a turn takes {turn:?}, {reads} reads, {writes} writes and {watches} watches");
        // The release, the read and the grant take three round trips.
        assert!(turn <= hold + 6 * round_trip && reads <= 30 && writes <= 5 && watches <= 1, "{cost}");
    }
}

/// The mean cost of one grant.
#[derive(Debug)]
struct Cost {
    time: Duration,
    calls: usize,
    bytes: usize,
}

/// Each process takes the lock in a loop. Counting starts when all have had time to queue.
async fn cost_of_a_grant(processes: usize) -> Cost {
    const GRANTS: usize = 128;
    let memory = Memory::new(true);
    let (counter, mut grants) = watch::channel(0);
    let mut workers = JoinSet::new();
    for _ in 0..processes {
        let locks = Locks::new(open_at(&memory, Duration::from_millis(2), true).await);
        let counter = counter.clone();
        workers.spawn(async move {
            loop {
                let guard = locks.lock("job").acquire().await.unwrap();
                counter.send_modify(|count| *count += 1);
                sleep(Duration::from_millis(5)).await;
                guard.release().await.unwrap();
            }
        });
    }
    drop(counter);
    let calls = || {
        let state = memory.state();
        state.reads + state.writes + state.watches
    };
    let first = *grants.borrow() + processes;
    grants.wait_for(|count| *count >= first).await.unwrap();
    let started = Instant::now();
    let calls_before = calls();
    memory.state().bytes = 0;
    grants.wait_for(|count| *count >= first + GRANTS).await.unwrap();
    assert!(workers.try_join_next().is_none(), "a process has failed");
    let bytes = memory.state().bytes / GRANTS;
    Cost { time: started.elapsed() / GRANTS as u32, calls: (calls() - calls_before) / GRANTS, bytes }
}

#[test]
fn grant_transfers_the_queue_only_a_few_times() {
    for (processes, max_calls, max_bytes) in [(2, 11, 13_000), (16, 18, 35_000), (64, 22, 80_000)] {
        let cost = seeded(cost_of_a_grant(processes));
        println!("{processes} processes: {cost:?}");
        let is_cheap = cost.calls <= max_calls && cost.bytes <= max_bytes;
        assert!(is_cheap && cost.time <= Duration::from_millis(16), "{processes} processes: {cost:?}");
    }
}

/// Returns the grants per second when 64 processes start together, on a server that handles one call at a time.
async fn rate_after_a_burst() -> f64 {
    const PROCESSES: u32 = 64;
    const TURNS: u32 = 2;
    let memory = Memory::new(true);
    let mut handles = Vec::new();
    for _ in 0..PROCESSES {
        handles.push(Locks::new(open_at(&memory, Duration::from_millis(2), true).await));
    }
    memory.state().cpu = Some(Cpu::new(Duration::from_millis(1), Random::new(0)));
    let mut random = Random::new(0);
    let started = Instant::now();
    let mut workers = JoinSet::new();
    for locks in handles {
        let delay = random.duration_below(Duration::from_millis(20));
        workers.spawn(async move {
            sleep(delay).await;
            for _ in 0..TURNS {
                let guard = locks.lock("job").acquire().await.unwrap();
                sleep(Duration::from_millis(5)).await;
                guard.release().await.unwrap();
            }
        });
    }
    workers.join_all().await;
    f64::from(PROCESSES * TURNS) / started.elapsed().as_secs_f64()
}

#[test]
fn queue_keeps_moving_after_a_burst_of_arrivals() {
    // Single bursts differ by a fifth, which would hide a smaller loss.
    let mut rates = [0.0; 8];
    seeded(async {
        for rate in &mut rates {
            *rate = rate_after_a_burst().await;
        }
    });
    let mean = rates.iter().sum::<f64>() / rates.len() as f64;
    println!("{mean:.1} grants a second");
    assert!(mean >= 14.5, "only {mean:.1} grants a second, the mean of {rates:.1?}");
}

#[tokio::test(start_paused = true)]
async fn waiter_does_not_continue_a_claim_that_is_behind_its_own() {
    let step = Duration::from_millis(200);
    let memory = Memory::new(false);
    let guard = Locks::new(memory.open().await.unwrap()).lock("job").acquire().await.unwrap();
    let store = Faulty::new(Arc::new(memory.open().await.unwrap()));
    let lock = Locks::builder_of(store.clone()).build().lock("job");
    // The second caller's request overtakes the first one's.
    store.script(Call::Request, [Disturbance::Delay(step)]);
    let first = tokio::spawn(lock.acquire());
    let second = tokio::spawn(lock.acquire());
    sleep(3 * step).await;

    guard.release().await.unwrap();
    first.abort();
    let released = Instant::now();
    let _guard = second.await.unwrap().unwrap();
    assert!(released.elapsed() < step, "the lock was idle for {:?}", released.elapsed());
}
