//! A semaphore serves callers that fit, and gives equal workers equal turns. Time is simulated.

use std::time::Duration;

use lock_conformance::Random;
use lock_core::Locks;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::memory::{Cpu, Memory};
use crate::protocol::{open_at, seeded};

const ROUND_TRIP: Duration = Duration::from_millis(10);
const WORK: Duration = Duration::from_secs(2);

/// Connects to a server whose response times vary.
async fn connect(processes: usize, seed: u64) -> Vec<Locks> {
    let memory = Memory::new(true);
    let mut handles = Vec::new();
    for _ in 0..processes {
        handles.push(Locks::new(open_at(&memory, ROUND_TRIP, true).await));
    }
    memory.state().cpu = Some(Cpu::new(ROUND_TRIP / 5, Random::new(seed)));
    handles
}

async fn assert_all_are_served(counts: &[u32], processes: usize, seed: u64) {
    let handles = connect(processes, seed).await;
    let mut callers = JoinSet::new();
    for (&count, locks) in counts.iter().zip(handles.iter().cycle()) {
        callers.spawn(locks.semaphore("cpus", 8).wait(Duration::ZERO).acquire_many(count));
        sleep(seed as u32 * ROUND_TRIP / 2).await;
    }
    for result in callers.join_all().await {
        assert!(result.is_ok(), "callers of {counts:?} in {processes} processes, seed {seed}: {result:?}");
    }
}

#[test]
fn callers_that_fit_need_no_wait() {
    for counts in [&[1; 8][..], &[2; 4], &[8], &[5, 2, 1]] {
        for processes in [1, 3] {
            for seed in 0..6 {
                seeded(assert_all_are_served(counts, processes, seed));
            }
        }
    }
}

async fn turns_of_workers(count: u32, processes: usize, seed: u64) -> Vec<u32> {
    let handles = connect(processes, seed).await;
    let end = Instant::now() + 20 * WORK;
    let mut workers = JoinSet::new();
    for locks in handles.iter().cycle().take(6) {
        let semaphore = locks.semaphore("cpus", 3 * count);
        workers.spawn(async move {
            let mut turns = 0;
            while Instant::now() < end {
                let permits = semaphore.acquire_many(count).await.unwrap();
                sleep(WORK).await;
                permits.release().await.unwrap();
                turns += 1;
            }
            turns
        });
    }
    workers.join_all().await
}

#[test]
fn equal_workers_get_equal_turns() {
    for (count, processes) in [(1, 1), (1, 6), (2, 1)] {
        let turns = seeded(turns_of_workers(count, processes, 0));
        let spread = turns.iter().max().unwrap() - turns.iter().min().unwrap();
        assert!(spread <= 1, "{turns:?} with {count} permits each in {processes} processes");
    }
}

/// A new call can pass one that has just got the gate and has not yet asked for its permits.
#[test]
fn each_process_that_takes_several_permits_gets_most_of_its_share() {
    for seed in 0..8 {
        let turns = seeded(turns_of_workers(2, 6, seed));
        // An equal share is ten turns.
        assert!(turns.iter().all(|&turns| turns >= 8), "{turns:?} with seed {seed}");
    }
}

#[test]
fn several_permits_need_no_access_to_queue_records() {
    seeded(async {
        let locks = Locks::new(open_at(&Memory::new(true).restricted(), ROUND_TRIP, true).await);
        let permits = locks.semaphore("cpus", 8).wait(Duration::ZERO).acquire_many(2).await.unwrap();
        assert_eq!(permits.guards().len(), 2);
    });
}
