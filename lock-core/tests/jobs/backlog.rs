//! Many jobs at once, on a distant store that serves one call at a time.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use lock_core::internal::moving_locks;
use lock_core::testing::{Call, Disturbance, Faulty};
use lock_core::{CarryOver, ErrorKind, LockStore, Locks, MemoryStore, RunOutcome, Start};
use tokio::time::{Instant, sleep, timeout};

use crate::fixture::SECOND;
use crate::jobs::serial_store::{PLACES, SerialStore};

const ROUND_TRIP: Duration = Duration::from_millis(200);
const CALL_TIMEOUT: Duration = Locks::DEFAULT_CALL_TIMEOUT;

fn distant(memory: &MemoryStore) -> (Arc<Faulty>, Locks) {
    let store = SerialStore::open(memory, ROUND_TRIP);
    (store.clone(), Locks::builder_of(store).build())
}

fn names(count: usize) -> impl Iterator<Item = String> {
    (0..count).map(|number| format!("job-{number}"))
}

/// Starts the jobs together, and returns how many of them this host has run.
async fn run_jobs(locks: &Locks, count: usize) -> usize {
    let runs = names(count).map(|name| async move {
        let job = locks.lock(name).on_schedule("100y".parse().unwrap());
        job.run_once(async |_| Ok::<_, ()>(())).await.unwrap().into_option()
    });
    let results = timeout(3600 * SECOND, join_all(runs)).await.expect("the jobs did not end");
    results.into_iter().flatten().count()
}

async fn assert_succeeded(locks: &Locks, count: usize) {
    for runs in join_all(names(count).map(|name| locks.runs(name))).await {
        let outcomes: Vec<_> = runs.unwrap().iter().map(|run| run.outcome).collect();
        assert_eq!(outcomes, [RunOutcome::Succeeded]);
    }
}

#[tokio::test(start_paused = true)]
async fn jobs_that_start_together_each_run_once() {
    for (host_count, count) in [(1, 20), (1, 200), (3, 60)] {
        let memory = MemoryStore::new();
        let hosts: Vec<_> = (0..host_count).map(|_| distant(&memory).1).collect();
        let started = Instant::now();
        let ran = join_all(hosts.iter().map(|locks| run_jobs(locks, count))).await;
        assert_eq!(ran.iter().sum::<usize>(), count);
        let per_job = started.elapsed() / u32::try_from(count).unwrap();
        assert!(per_job <= 12 * ROUND_TRIP, "{per_job:?} for each of {count} jobs");
        assert_succeeded(&hosts[0], count).await;
    }
}

#[tokio::test(start_paused = true)]
async fn outcome_is_recorded_ahead_of_a_backlog() {
    let (_, locks) = distant(&MemoryStore::new());
    let start = locks.lock("running").once_for("monday").start().await.unwrap();
    let Start::Started(run) = start else { panic!("{start:?}") };
    let finish = async {
        sleep(SECOND).await;
        timeout(2 * CALL_TIMEOUT, run.succeed()).await.expect("it waited for the backlog").unwrap();
    };
    let (reads, ()) = tokio::join!(join_all(names(200).map(|name| locks.runs(name))), finish);
    assert!(reads.iter().all(Result::is_ok));
}

#[tokio::test(start_paused = true)]
async fn locks_with_abandonment_marks_are_released_together() {
    let (_, locks) = distant(&MemoryStore::new());
    let mut guards = Vec::new();
    for name in names(20) {
        guards.push(locks.lock(name).detect_abandonment().acquire().await.unwrap());
    }
    for released in join_all(guards.into_iter().map(|guard| guard.release())).await {
        released.unwrap();
    }
    for name in names(20) {
        assert_eq!(locks.abandoned_by(name).await.unwrap(), None);
    }
}

#[tokio::test(start_paused = true)]
async fn queued_calls_fail_unsent_on_a_silent_store() {
    let (store, locks) = distant(&MemoryStore::new());
    store.always(Call::ReadRuns, Disturbance::Hang);
    let started = Instant::now();
    let errors = join_all(names(100).map(|name| locks.runs(name).map(Result::unwrap_err))).await;
    assert_eq!(started.elapsed(), CALL_TIMEOUT);
    assert!(errors.iter().all(|error| error.kind() == ErrorKind::TimedOut), "{errors:?}");
    assert_eq!(store.calls(Call::ReadRuns), PLACES);
    assert_eq!(errors.iter().filter(|error| error.may_have_taken_effect()).count(), PLACES);
    store.heal();
    assert_eq!(run_jobs(&locks, 10).await, 10);
}

#[tokio::test(start_paused = true)]
async fn outage_is_reported_within_one_timeout_of_each_arrival() {
    let (store, locks) = distant(&MemoryStore::new());
    // The errors stand for the store's own timeouts.
    store.script(Call::ReadRuns, [Disturbance::Hang, Disturbance::FailApplied].repeat(40));
    let locks = &locks;
    let reads = (0..40).map(|number: u32| async move {
        sleep(number * SECOND / 4).await;
        let arrived = Instant::now();
        locks.runs("job").await.unwrap_err();
        arrived.elapsed()
    });
    assert_eq!(join_all(reads).await.into_iter().max(), Some(CALL_TIMEOUT));
}

#[tokio::test(start_paused = true)]
async fn lost_call_times_out_while_others_are_answered() {
    let (store, locks) = distant(&MemoryStore::new());
    store.script(Call::ReadRuns, [Disturbance::Hang]);
    let started = Instant::now();
    let failures = names(100).map(|name| locks.runs(name).map(|read| read.err().map(|_| started.elapsed())));
    let failed_after: Vec<_> = join_all(failures).await.into_iter().flatten().collect();
    assert_eq!(failed_after, [CALL_TIMEOUT]);
}

#[tokio::test(start_paused = true)]
async fn callers_that_are_not_polled_keep_no_place() {
    let (_, locks) = distant(&MemoryStore::new());
    let mut idle: Vec<_> = names(3 * PLACES).map(|name| Box::pin(locks.runs(name))).collect();
    for read in &mut idle {
        assert!(read.now_or_never().is_none());
    }
    locks.runs("other").await.unwrap();
    sleep(10 * CALL_TIMEOUT).await;
    assert!(join_all(idle).await.iter().all(Result::is_ok));
}

#[tokio::test(start_paused = true)]
async fn dropped_calls_are_never_sent() {
    let (store, locks) = distant(&MemoryStore::new());
    timeout(ROUND_TRIP, join_all(names(100).map(|name| locks.runs(name)))).await.unwrap_err();
    locks.runs("other").await.unwrap();
    assert_eq!(store.calls(Call::ReadRuns), PLACES + 1);
}

#[tokio::test(start_paused = true)]
async fn move_copies_and_reads_many_jobs_if_either_store_is_distant() {
    for distant_side in 0..2 {
        let memories = [MemoryStore::new(), MemoryStore::new()];
        run_jobs(&Locks::new(memories[0].clone()), 40).await;
        let mut stores = memories.clone().map(|memory| Arc::new(memory) as Arc<dyn LockStore>);
        stores[distant_side] = SerialStore::open(&memories[distant_side], SECOND / 2);
        let [old, new] = stores;
        let both = moving_locks(old, new).build();
        assert_eq!(both.carry_over(CarryOver::new()).await.unwrap().copied, 40);
        assert_succeeded(&both, 40).await;
        assert_succeeded(&Locks::new(memories[1].clone()), 40).await;
    }
}
