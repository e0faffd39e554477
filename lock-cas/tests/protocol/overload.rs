//! A name keeps its rate when callers with time limits arrive faster than it can serve them. Time is simulated.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use lock_conformance::Random;
use lock_core::{ErrorKind, Locks, Space};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::memory::{Memory, WriteFault};
use crate::protocol::{open_at, seeded};

const WORK: Duration = Duration::from_millis(270);
/// The time from one grant to the next with patient callers: the work, a poll and four round trips.
const SECTION: Duration = Duration::from_millis(1050);
const SECTIONS: u32 = 100;
const LIMIT: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug)]
enum Departure {
    WaitLimit,
    Dropped,
}

/// Returns the percentage of the name's rate that remains when callers with a time limit arrive at twice that rate.
async fn rate_kept(processes: u64, departure: Departure, is_notified: bool) -> u32 {
    let memory = Memory::new(true);
    let mut handles = Vec::new();
    for number in 0..processes {
        let round_trip = Duration::from_millis(170 + 6 * (number % 4));
        handles.push(Locks::new(open_at(&memory, round_trip, is_notified).await));
    }
    let mut random = Random::new(0);
    let mut callers = JoinSet::new();
    let served = Arc::new(AtomicU32::new(0));
    for _ in 0..2 * SECTIONS {
        let locks = handles[random.below(processes) as usize].clone();
        let served = served.clone();
        callers.spawn(async move {
            let lock = locks.lock("job");
            let guard = match departure {
                Departure::WaitLimit => match lock.wait(LIMIT).acquire().await {
                    Err(error) if error.kind() == ErrorKind::Contended => return,
                    acquired => acquired.unwrap(),
                },
                Departure::Dropped => match timeout(LIMIT, lock.acquire()).await {
                    Err(_) => return,
                    Ok(acquired) => acquired.unwrap(),
                },
            };
            served.fetch_add(1, Ordering::Relaxed);
            sleep(WORK).await;
            guard.release().await.unwrap();
        });
        sleep(SECTION / 4 + random.duration_below(SECTION / 2)).await;
    }
    // Those that are served after the last arrival do not count.
    let served = served.load(Ordering::Relaxed);
    callers.join_all().await;
    100 * served / SECTIONS
}

#[test]
fn name_keeps_half_of_its_rate() {
    for processes in [1, 4] {
        for departure in [Departure::WaitLimit, Departure::Dropped] {
            for is_notified in [false, true] {
                let rate = seeded(rate_kept(processes, departure, is_notified));
                let result = format!("{processes} processes keep {rate} %; {departure:?}, notified: {is_notified}");
                println!("{result}");
                assert!(rate >= 50, "{result}");
            }
        }
    }
}

/// Most callers are then alone in their process, so no other one continues their claim.
#[test]
fn many_processes_keep_half_of_the_rate() {
    for departure in [Departure::WaitLimit, Departure::Dropped] {
        let rate = seeded(rate_kept(16, departure, true));
        let result = format!("16 processes keep {rate} %; {departure:?}");
        println!("{result}");
        assert!(rate >= 50, "{result}");
    }
}

#[tokio::test(start_paused = true)]
async fn withdrawal_backs_off_while_its_write_gets_no_reply() {
    let memory = Memory::new(true);
    let lock = async || Locks::new(open_at(&memory, Duration::from_millis(4), true).await).lock("job");
    let first = lock().await.acquire().await.unwrap();
    let second = tokio::spawn(lock().await.acquire());
    sleep(WORK).await;
    let leaving = tokio::spawn(lock().await.acquire());
    sleep(WORK).await;
    first.release().await.unwrap();
    let _second = second.await.unwrap().unwrap();

    memory.state().planned_faults.extend([WriteFault::Silent; 16]);
    leaving.abort();
    let before = memory.state().reads;
    sleep(LIMIT).await;
    let reads = memory.state().reads - before;
    assert!(reads <= 30, "{reads} reads in {LIMIT:?}");
}

/// Withdrawals do not wait for a writer with priority, so the newcomer's ticket loses for longer than the call timeout.
#[test]
fn newcomer_among_withdrawals_gets_contended() {
    seeded(async {
        let memory = Memory::new(true);
        let lock = async |round_trip| Locks::new(open_at(&memory, round_trip, true).await).lock("job");
        let nearby = Duration::from_millis(4);
        let newcomer = lock(Duration::from_millis(200)).await;
        let _holder = lock(nearby).await.acquire().await.unwrap();
        let mut waiters = Vec::new();
        for _ in 0..64 {
            waiters.push(tokio::spawn(lock(nearby).await.acquire()));
            sleep(nearby * 10).await;
        }
        tokio::spawn(async move {
            for waiter in waiters {
                waiter.abort();
                sleep(Duration::from_millis(150)).await;
            }
        });

        let started = Instant::now();
        let error = newcomer.wait(Duration::from_secs(1)).acquire().await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Contended, "{error}");
        assert!(started.elapsed() < LIMIT, "the wait took {:?}", started.elapsed());
    });
}

#[tokio::test(start_paused = true)]
async fn only_its_own_process_passes_a_ticket_that_is_being_withdrawn() {
    let memory = Memory::new(true);
    let round_trip = Duration::from_millis(4);
    let own = Locks::new(open_at(&memory, round_trip, false).await);
    let other = Locks::new(open_at(&memory, round_trip, false).await);
    let holder = other.lock("job").acquire().await.unwrap();
    let leaving = tokio::spawn(own.lock("job").acquire());
    sleep(WORK).await;
    memory.state().planned_faults.push_back(WriteFault::Silent);
    leaving.abort();
    sleep(WORK).await;
    holder.release().await.unwrap();

    assert_eq!(own.waiters_in(Space::Locks, "job").await.unwrap().len(), 1, "the ticket is still stored");
    assert!(other.lock("job").try_acquire().await.unwrap().is_none());
    let started = Instant::now();
    let _guard = own.lock("job").acquire().await.unwrap();
    assert!(started.elapsed() <= 3 * round_trip, "the grant took {:?}", started.elapsed());
}
