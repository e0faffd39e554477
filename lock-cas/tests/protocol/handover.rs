//! The time and the calls that a handover takes in a busy queue. Time is simulated.

use std::time::Duration;

use lock_cas::{CasConfig, CasStore};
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
