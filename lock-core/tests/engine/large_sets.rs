//! `any_of` and `all` with many names.

use std::future::{pending, poll_fn};
use std::task::Poll;
use std::time::Duration;

use lock_conformance::faults::{Call, Disturbance};
use lock_core::*;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::engine::watched::{ROUND_TRIP, SECOND, Watched};
use crate::fixture::{pairs, seeded};

const TTL: Duration = Locks::DEFAULT_TTL;

fn names(count: usize) -> Vec<String> {
    (0..count).map(|number| number.to_string()).collect()
}

fn with_reads_of(time: Duration) -> Watched {
    let store = Watched::remote();
    store.always(Call::Inspect, Disturbance::Delay(time));
    store
}

#[tokio::test(start_paused = true)]
async fn search_finds_one_free_name_in_few_round_trips() {
    // The reads of a group can be answered just before or just after the try that they accompany.
    for read_time in [ROUND_TRIP * 9 / 10, ROUND_TRIP * 11 / 10] {
        for (count, round_trips) in [(16, 6), (1_000, 18)] {
            let store = with_reads_of(read_time);
            let names = names(count);
            let _held = store.locks().all(&names[1..]).acquire().await.unwrap();
            let any = store.locks().any_of(&names);
            for way in 0..12 {
                let began = Instant::now();
                let guard = match way % 3 {
                    0 => any.acquire().await.unwrap(),
                    1 => any.clone().wait(Duration::ZERO).acquire().await.unwrap(),
                    _ => any.try_acquire().await.unwrap().unwrap(),
                };
                assert!(began.elapsed() <= round_trips * ROUND_TRIP, "{:?} for {count} names", began.elapsed());
                guard.release().await.unwrap();
            }
        }
    }
}

#[test]
fn search_reads_little_if_many_names_are_free() {
    seeded(async {
        let store = with_reads_of(ROUND_TRIP);
        let names = names(1_000);
        let any = store.locks().any_of(&names);
        any.acquire().await.unwrap().release().await.unwrap();
        assert_eq!(store.calls(Call::Inspect), 0);

        let _held = store.locks().all(names.iter().step_by(2)).acquire().await.unwrap();
        for _ in 0..20 {
            any.acquire().await.unwrap().release().await.unwrap();
        }
        assert!((1..=2 * 20).contains(&store.calls(Call::Inspect)), "{}", store.calls(Call::Inspect));
    });
}

#[tokio::test(start_paused = true)]
async fn only_one_search_of_a_handle_reads_ahead() {
    let store = with_reads_of(ROUND_TRIP);
    let names = names(1_000);
    let _held = store.locks().all(&names).acquire().await.unwrap();
    let any = store.locks().any_of(&names);
    let searches: Vec<_> = (0..64).map(|_| any.clone()).collect();
    let _running: JoinSet<_> = searches.into_iter().map(|any| async move { any.try_acquire().await }).collect();
    sleep(10 * ROUND_TRIP).await;
    let reads = store.calls(Call::Inspect);
    assert!((1..=names.len()).contains(&reads), "{reads} reads");
}

#[test]
fn pool_with_more_workers_than_names_stays_busy() {
    seeded(async {
        let store = with_reads_of(ROUND_TRIP);
        let end = Instant::now() + 500 * ROUND_TRIP;
        let mut workers = JoinSet::new();
        for worker in 0..10 {
            let any = store.locks().any_of(names(8));
            workers.spawn(async move {
                sleep(worker * ROUND_TRIP / 2).await;
                let mut jobs = 0;
                while Instant::now() < end {
                    any.run(async |_| sleep((3 + (worker + jobs) % 5) * ROUND_TRIP).await).await.unwrap();
                    jobs += 1;
                }
                jobs as usize
            });
        }
        let jobs: usize = workers.join_all().await.into_iter().sum();
        let requests = store.calls(Call::Request);
        assert!(requests <= 8 * jobs, "{requests} requests for {jobs} jobs");
    });
}

#[tokio::test(start_paused = true)]
async fn try_does_not_depend_on_reads() {
    for disturbance in [Disturbance::Deny, Disturbance::Fail, Disturbance::Hang] {
        let store = Watched::remote();
        let names = names(60);
        let _held = store.locks().all(&names[1..]).acquire().await.unwrap();
        store.always(Call::Inspect, disturbance);
        let began = Instant::now();
        assert_eq!(store.locks().any_of(&names).try_acquire().await.unwrap().unwrap().name().as_str(), "0");
        assert!(began.elapsed() <= 60 * ROUND_TRIP, "{:?} with {disturbance:?}", began.elapsed());
    }
}

/// Work whose steps follow each other at once. Its third step calls `event`, after which it must not be polled.
async fn work_until(event: impl Fn()) {
    let mut steps = 0;
    poll_fn(|context| {
        steps += 1;
        assert!(steps <= 3, "the work continued after the loss");
        if steps == 3 {
            event();
        }
        context.waker().wake_by_ref();
        Poll::<()>::Pending
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn set_makes_no_step_after_a_pause() {
    let (clock, suspender) = Clock::for_tests();
    let locks = Locks::builder(MemoryStore::new()).clock(clock).build();
    let ttl_of = |lock: &Lock| if lock.name().unwrap().as_str() == "77" { TTL } else { 10 * TTL };
    let all = locks.all(names(100)).each(|lock| lock.clone().ttl(ttl_of(&lock)));
    let work = all.run(async |_| {
        // By then, the first deadlines have been extended.
        sleep(2 * TTL).await;
        work_until(|| suspender.suspend(TTL)).await;
    });
    assert_eq!(work.await.unwrap_err().kind(), ErrorKind::Lost);
}

#[tokio::test(start_paused = true)]
async fn joined_guards_each_follow_their_clock() {
    let (clock, suspender) = Clock::for_tests();
    let awake = Locks::builder(MemoryStore::new()).clock(Clock::for_tests().0).build();
    let paused = Locks::builder(MemoryStore::new()).clock(clock).build();
    let both = MultiGuard::join([awake.lock("a").acquire().await.unwrap(), paused.lock("a").acquire().await.unwrap()]);
    assert_eq!(both.while_held(work_until(|| suspender.suspend(TTL))).await, Err(LossReason::Expired));
}

#[tokio::test(start_paused = true)]
async fn set_makes_no_step_after_one_lease_was_ended() {
    let store = testing::TestStore::new();
    let all = store.locks().all(names(1_000));
    let work = all.run(async |_| work_until(|| assert!(store.lose("777", LossReason::NotHeld))).await);
    assert_eq!(work.await.unwrap_err().kind(), ErrorKind::Lost);
}

#[tokio::test(start_paused = true)]
async fn idle_work_stops_at_the_earliest_deadline_of_its_set() {
    for (locks, _) in pairs() {
        let limit = 2 * TTL + SECOND / 2;
        let limited = |lock: Lock| if lock.name().unwrap().as_str() == "7" { lock.at_most(limit) } else { lock };
        let all = locks.all(names(10)).each(limited).acquire().await.unwrap();
        let began = Instant::now();
        assert_eq!(all.while_held(pending::<()>()).await, Err(LossReason::Expired));
        assert!((limit - SECOND..=limit).contains(&began.elapsed()), "{:?}", began.elapsed());
    }
}
