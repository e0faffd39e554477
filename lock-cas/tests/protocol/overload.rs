//! A name keeps its rate when callers with time limits arrive faster than it can serve them. Time is simulated.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use lock_cas::{CasConfig, CasStore};
use lock_conformance::Random;
use lock_core::{Clock, Locks};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::memory::Memory;

const WORK: Duration = Duration::from_millis(270);
/// The time from one grant to the next with patient callers: the work, a poll and four round trips.
const SECTION: Duration = Duration::from_millis(1050);
const SECTIONS: u32 = 100;

async fn store(memory: &Memory, round_trip: Duration, is_notified: bool) -> CasStore<Memory> {
    let mut config = CasConfig::new("test");
    config.is_notified = is_notified;
    CasStore::open(memory.at_distance(round_trip), config, &Clock::system()).await.unwrap()
}

/// Returns the percentage of the name's rate that remains when callers with this time limit arrive at twice that rate.
async fn rate_kept(processes: u64, limit: Duration, is_notified: bool) -> u32 {
    let memory = Memory::new(true);
    let mut handles = Vec::new();
    for number in 0..processes {
        let round_trip = Duration::from_millis(170 + 6 * (number % 4));
        handles.push(Locks::new(store(&memory, round_trip, is_notified).await));
    }
    let mut random = Random::new(0);
    let mut callers = JoinSet::new();
    let served = Arc::new(AtomicU32::new(0));
    for _ in 0..2 * SECTIONS {
        let locks = handles[random.below(processes) as usize].clone();
        let served = served.clone();
        callers.spawn(async move {
            let Ok(acquired) = timeout(limit, locks.lock("job").acquire()).await else { return };
            served.fetch_add(1, Ordering::Relaxed);
            sleep(WORK).await;
            acquired.unwrap().release().await.unwrap();
        });
        sleep(SECTION / 4 + random.duration_below(SECTION / 2)).await;
    }
    // Those that are served after the last arrival do not count.
    let served = served.load(Ordering::Relaxed);
    callers.join_all().await;
    100 * served / SECTIONS
}

#[tokio::test(start_paused = true)]
async fn name_keeps_half_of_its_rate_if_the_limit_outlasts_the_queue() {
    for (processes, limit) in [(1, 3), (4, 10)] {
        for is_notified in [false, true] {
            let rate = rate_kept(processes, Duration::from_secs(limit), is_notified).await;
            assert!(rate >= 50, "{processes} processes keep {rate} % of the rate; notified: {is_notified}");
        }
    }
}
