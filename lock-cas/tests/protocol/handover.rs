//! The time and the calls that a handover takes in a busy queue. Time is simulated.

use std::sync::Arc;
use std::time::Duration;

use lock_cas::{CasConfig, CasStore};
use lock_conformance::faults::{Call, Disturbance, Faulty};
use lock_core::{Clock, Locks};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::memory::Memory;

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
