//! Reports make as many calls at a time as their store serves promptly.

use std::time::Duration;

use lock_conformance::faults::{Call, Disturbance};
use lock_core::internal::Rounds;
use lock_core::{Clock, MemoryStore};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

use crate::engine::watched::{ROUND_TRIP, SECOND, Watched};

const FAR: Duration = Duration::from_millis(200);

/// Makes a call for each of 1,000 names, and returns the size and the duration of each round.
async fn rounds_of<F: Future<Output = ()> + Send>(call: impl Fn(usize) -> F) -> Vec<(usize, Duration)> {
    let names: Vec<usize> = (0..1_000).collect();
    let mut rounds = Rounds::of(&names);
    let mut called = Vec::new();
    let mut measured = Vec::new();
    let mut began = Instant::now();
    while let Some(round) = rounds.call_next(|name| call(*name)).await {
        measured.push((round.len(), began.elapsed()));
        called.extend(round.iter().map(|(name, ())| **name));
        began = Instant::now();
    }
    assert_eq!(called, names);
    measured
}

#[tokio::test(start_paused = true)]
async fn rounds_grow_at_any_distance() {
    for round_trip in [ROUND_TRIP, 3 * SECOND] {
        let rounds = rounds_of(|_| sleep(round_trip)).await;
        assert_eq!((rounds.len(), rounds.iter().max().unwrap().0), (11, 128), "{rounds:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn store_with_few_connections_gets_no_backlog() {
    for (count, round_trip, longest) in
        [(1, ROUND_TRIP, FAR), (16, ROUND_TRIP, FAR), (16, FAR, FAR * 2), (1, FAR, FAR * 8)]
    {
        let connections = &Semaphore::new(count);
        let call = |_| async move {
            let _connection = connections.acquire().await;
            sleep(round_trip).await;
        };
        let rounds = rounds_of(call).await;
        assert!(rounds.iter().all(|(_, time)| *time <= longest), "{count} connections: {rounds:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn rate_limit_is_hit_only_once() {
    let burst = &Semaphore::new(50);
    let call = |_| async move {
        let admitted = burst.try_acquire();
        sleep(if admitted.is_ok() { ROUND_TRIP } else { SECOND }).await;
    };
    let rounds = rounds_of(call).await;
    assert_eq!(rounds.iter().filter(|(_, time)| *time == SECOND).count(), 1, "{rounds:?}");
}

#[tokio::test(start_paused = true)]
async fn names_that_need_more_calls_keep_sixteen_in_a_round() {
    let rounds = rounds_of(|name| sleep(if name % 2 == 0 { FAR } else { 5 * FAR })).await;
    assert_eq!(rounds[rounds.len() / 2].0, 16, "{rounds:?}");
}

#[tokio::test(start_paused = true)]
async fn thousand_jobs_are_listed_and_pruned_in_few_round_trips() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.builder().clock(Clock::for_tests().0).build();
    for number in 0..1_000 {
        let job = locks.lock(format!("job-{number}")).once_for("today");
        job.run_once(async |_| Ok::<_, ()>(())).await.unwrap().into_option().unwrap().unwrap();
    }
    sleep(SECOND).await;
    for call in [Call::ReadRuns, Call::ReplaceRuns] {
        store.always(call, Disturbance::DelayBoth(ROUND_TRIP / 2));
    }
    let began = Instant::now();
    assert_eq!(locks.jobs().await.unwrap().len(), 1_000);
    assert!(began.elapsed() <= 12 * ROUND_TRIP, "{:?}", began.elapsed());
    let began = Instant::now();
    assert_eq!(locks.prune_runs(Duration::ZERO).await.unwrap(), 1_000);
    assert!(began.elapsed() <= 50 * ROUND_TRIP, "{:?}", began.elapsed());
}
