//! On a healthy store, a semaphore refuses a caller only if its permits are held or owed to an earlier waiter, and equal
//! workers get equal turns.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use lock_conformance::Random;
use lock_conformance::faults::{Call, Disturbance, Faulty};
use lock_core::*;
use tokio::time::{Instant, sleep};

use crate::fixture::{SECOND, seeded};

const MILLISECOND: Duration = Duration::from_millis(1);

/// A store whose round trips take 2 to 10 ms.
fn uneven(memory: MemoryStore, seed: u64) -> Arc<Faulty> {
    let store = Faulty::new(Arc::new(memory));
    let mut random = Random::new(seed);
    for call in [Call::Request, Call::Release, Call::Inspect] {
        store.script(call, (0..500).map(|_| Disturbance::DelayBoth(Duration::from_millis(1 + random.below(5)))));
        store.always(call, Disturbance::DelayBoth(3 * MILLISECOND));
    }
    store
}

/// A store whose replies to the first requests take this long. A withdrawn claim keeps its permit for a second.
fn with_replies_after(milliseconds: &[u32]) -> Arc<Faulty> {
    let store = Faulty::new(Arc::new(MemoryStore::new()));
    store.script(Call::Request, milliseconds.iter().map(|&time| Disturbance::DelayReply(time * MILLISECOND)));
    store.always(Call::Release, Disturbance::Delay(SECOND));
    store
}

fn connect(store: &Arc<Faulty>) -> Locks {
    Locks::builder_of(store.clone()).build()
}

/// Starts callers of these numbers of permits, on a semaphore that has exactly enough for all.
async fn assert_all_are_served(memory: fn() -> MemoryStore, counts: &[u32], limit: Duration) {
    for seed in 0..20 {
        for gap in [0, 2, 7] {
            let semaphore = connect(&uneven(memory(), seed)).semaphore("a", counts.iter().sum()).wait(limit);
            let mut callers = Vec::new();
            for &count in counts {
                callers.push(tokio::spawn(semaphore.acquire_many(count)));
                if gap > 0 {
                    sleep(gap * MILLISECOND).await;
                }
            }
            for result in join_all(callers).await {
                if let Err(error) = result.unwrap() {
                    panic!("callers of {counts:?}, {gap} ms apart, seed {seed}: {error}");
                }
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn equal_callers_that_fit_need_no_wait() {
    let stores: [fn() -> MemoryStore; 3] =
        [MemoryStore::new, || MemoryStore::new().without_queue(), || MemoryStore::with_sessions(Clock::system())];
    for memory in stores {
        assert_all_are_served(memory, &[1; 8], Duration::ZERO).await;
        assert_all_are_served(memory, &[2; 4], Duration::ZERO).await;
        assert_all_are_served(memory, &[8], Duration::ZERO).await;
    }
}

#[tokio::test(start_paused = true)]
async fn unequal_callers_that_fit_need_no_wait() {
    assert_all_are_served(MemoryStore::new, &[1, 2, 1, 3, 1], Duration::ZERO).await;
    // The first of these holds the gate while the others arrive.
    assert_all_are_served(MemoryStore::new, &[9, 2, 1, 2, 2], Duration::ZERO).await;
    assert_all_are_served(MemoryStore::new, &[5, 3], 8 * MILLISECOND).await;
}

#[tokio::test(start_paused = true)]
async fn slow_request_is_not_replaced() {
    let store = with_replies_after(&[300, 1]);
    let semaphore = connect(&store).semaphore("a", 2).wait(SECOND / 10);
    let later = sleep(20 * MILLISECOND).then(|()| semaphore.acquire());
    let _permits = tokio::try_join!(semaphore.acquire(), later).unwrap();
    assert_eq!(store.calls(Call::Request), 2);
}

#[tokio::test(start_paused = true)]
async fn untaken_offer_of_a_served_caller_goes_to_the_next() {
    let store = with_replies_after(&[10, 10, 10]);
    let semaphore = connect(&store).semaphore("a", 3).wait(Duration::ZERO);
    let mut slow_to_react = semaphore.acquire().boxed();
    assert!((&mut slow_to_react).now_or_never().is_none());
    // The second caller offers its grant to the first, and is served with that of the third.
    let _permits = tokio::try_join!(biased; semaphore.acquire(), semaphore.acquire()).unwrap();
    assert!(slow_to_react.await.unwrap().is_valid());
}

/// Polls and drops callers in any order, as the threads of a busy runtime do.
#[tokio::test(start_paused = true)]
async fn order_of_polling_costs_no_permit() {
    for seed in 0..1000 {
        let mut random = Random::new(seed);
        let store = with_replies_after(&[(); 6].map(|()| 1 + random.below(6) as u32));
        let limit = random.one_of(&[Duration::ZERO, 5 * MILLISECOND]);
        let semaphore = connect(&store).semaphore("a", 6).wait(limit);
        let mut callers = Vec::from_iter((0..6).map(|_| semaphore.acquire().boxed()));
        let mut permits = Vec::new();
        while !callers.is_empty() {
            let index = random.below(callers.len() as u64) as usize;
            if let Some(result) = (&mut callers[index]).now_or_never() {
                permits.push(result.unwrap_or_else(|error| panic!("seed {seed}: {error}")));
                drop(callers.remove(index));
            } else if random.one_in(50) {
                drop(callers.remove(index));
            }
            if random.one_in(8) {
                sleep(MILLISECOND).await;
            }
        }
    }
}

#[test]
fn equal_workers_get_equal_turns() {
    seeded(async {
        // Without a queue, there is order only within a process.
        for (has_queue, processes) in [(true, 1), (true, 3), (true, 6), (false, 1)] {
            for count in [1, 2, 3] {
                let memory = if has_queue { MemoryStore::new() } else { MemoryStore::new().without_queue() };
                let store = uneven(memory, count.into());
                let handles = Vec::from_iter((0..processes).map(|_| connect(&store)));
                let end = Instant::now() + 20 * SECOND;
                let work = async |worker: usize| {
                    let semaphore = handles[worker % processes].semaphore("a", 3 * count);
                    sleep(worker as u32 * MILLISECOND).await;
                    let mut turns = 0;
                    while Instant::now() < end {
                        semaphore.run_many(count, async |_| sleep(SECOND).await).await.unwrap();
                        turns += 1;
                    }
                    turns
                };
                let turns: Vec<u32> = join_all((0..6).map(work)).await;
                let spread = turns.iter().max().unwrap() - turns.iter().min().unwrap();
                assert!(spread <= 1, "{turns:?} with {count} permits each, {processes} processes, queue: {has_queue}");
            }
        }
    });
}

#[test]
fn overdue_waiters_get_the_permits_within_their_head_start() {
    seeded(async {
        for limit in [Duration::ZERO, 200 * MILLISECOND, SECOND] {
            for arrival in 0..60 {
                let store = Faulty::new(Arc::new(MemoryStore::new()));
                for call in [Call::Request, Call::Release, Call::Inspect] {
                    store.always(call, Disturbance::DelayBoth(3 * MILLISECOND));
                }
                let semaphore = || connect(&store).semaphore("a", 8);
                let all = semaphore().acquire_many(8).await.unwrap();
                let waiters = [2, 4, 2].map(|count| tokio::spawn(semaphore().acquire_many(count)));
                sleep(SECOND).await;
                drop(all);
                sleep(arrival * MILLISECOND).await;
                let result = semaphore().wait(limit).acquire_many(2).await;
                assert!(result.is_err(), "a call with a limit of {limit:?} was served {arrival} ms after the release");
                for waiter in join_all(waiters).await {
                    assert!(waiter.unwrap().unwrap().is_valid());
                }
            }
        }
    });
}

#[test]
fn callers_that_arrive_faster_than_the_gate_serves_are_not_refused() {
    seeded(async {
        let store = Faulty::new(Arc::new(MemoryStore::new()));
        for call in [Call::Request, Call::Release, Call::Inspect] {
            store.always(call, Disturbance::DelayBoth(5 * MILLISECOND));
        }
        let semaphore = connect(&store).semaphore("a", 64).wait(SECOND);
        let mut calls = Vec::new();
        for number in 0..300 {
            // The first call fills the semaphore, which starts a queue at the gate.
            let count = if number == 0 { 64 } else { 2 };
            let semaphore = semaphore.clone();
            calls
                .push(tokio::spawn(async move { semaphore.run_many(count, async |_| sleep(SECOND / 10).await).await }));
            sleep(20 * MILLISECOND).await;
        }
        let results = join_all(calls).await;
        assert_eq!(results.iter().filter(|result| !matches!(result, Ok(Ok(())))).count(), 0);
    });
}

#[tokio::test(start_paused = true)]
async fn read_of_the_gate_neither_fails_a_call_nor_delays_closing() {
    let store = Faulty::new(Arc::new(MemoryStore::new()));
    store.script(Call::Inspect, [Disturbance::Fail, Disturbance::Hang]);
    let locks = connect(&store);
    locks.semaphore("a", 4).acquire_many(2).await.unwrap().release().await.unwrap();

    let began = Instant::now();
    let close = sleep(SECOND).then(|()| locks.close());
    let (result, ()) = tokio::join!(locks.semaphore("a", 4).acquire_many(2), close);
    assert_eq!((result.unwrap_err().kind(), began.elapsed()), (ErrorKind::Closed, SECOND));
}

#[tokio::test(start_paused = true)]
async fn running_work_takes_free_permits_during_a_shutdown() {
    let locks = connect(&uneven(MemoryStore::new(), 0));
    let semaphore = locks.semaphore("a", 8).wait(Duration::ZERO);
    let work = locks.lock("job").run_owned(async |_| {
        sleep(2 * SECOND).await;
        for permits in join_all((0..4).map(|_| semaphore.acquire_many(2))).await {
            assert!(permits.unwrap().is_valid());
        }
    });
    let (result, ()) = tokio::join!(work, sleep(SECOND).then(|()| locks.shutdown(10 * SECOND)));
    result.unwrap();
}
