//! Fill a cache once.

#[path = "../../examples/cache/recipe.rs"]
mod recipe;

use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use leasehold::Locks;
use leasehold::testing::{Call, Disturbance, TestStore};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use self::recipe::get_or_fill;

const ROUND_TRIP: Duration = Duration::from_millis(2);
const FILL_TIME: Duration = Duration::from_millis(300);
const PROCESSES: u32 = 10;
const CALLERS_PER_PROCESS: u32 = 100;

#[derive(Default)]
struct Cache {
    value: OnceLock<u32>,
    fills: AtomicU32,
    /// How many of the first fills fail.
    failures: u32,
}

impl Cache {
    async fn read(&self) -> Option<u32> {
        let value = self.value.get().copied();
        sleep(ROUND_TRIP).await;
        value
    }

    async fn fill(&self) -> Result<u32, &'static str> {
        let earlier_fills = self.fills.fetch_add(1, SeqCst);
        sleep(FILL_TIME).await;
        if earlier_fills < self.failures {
            return Err("the database is down");
        }
        Ok(*self.value.get_or_init(|| 42))
    }

    async fn get(self: Arc<Cache>, locks: Locks) -> Result<u32, &'static str> {
        get_or_fill(&locks, "prices", || self.read(), self.fill()).await
    }
}

/// Lets all callers ask at once. Returns how many of them failed, and how long the slowest took.
async fn stampede(store: &TestStore, cache: &Arc<Cache>) -> (usize, Duration) {
    let began = Instant::now();
    let mut callers = JoinSet::new();
    for _ in 0..PROCESSES {
        let locks = store.locks().unfenced();
        for _ in 0..CALLERS_PER_PROCESS {
            callers.spawn(cache.clone().get(locks.clone()));
        }
    }
    let results = callers.join_all().await;
    (results.iter().filter(|result| **result != Ok(42)).count(), began.elapsed())
}

#[tokio::test(start_paused = true)]
async fn one_caller_fills_and_the_others_return_together() {
    let store = TestStore::new();
    store.always(Call::Request, Disturbance::Delay(ROUND_TRIP));
    let cache = Arc::new(Cache::default());
    let (failed, slowest) = stampede(&store, &cache).await;
    assert_eq!((failed, cache.fills.load(SeqCst)), (0, 1));
    // Passing through the lock one by one would take a round trip for each caller.
    assert!(slowest < FILL_TIME + Duration::from_millis(100), "{slowest:?}");

    let requests = store.calls(Call::Request);
    assert_eq!(stampede(&store, &cache).await, (0, ROUND_TRIP));
    assert_eq!(store.calls(Call::Request), requests, "a hit took the lock");
}

#[tokio::test(start_paused = true)]
async fn caller_that_gets_the_lock_after_the_fill_does_not_repeat_it() {
    let store = TestStore::new();
    store.script(Call::Request, [Disturbance::Pass, Disturbance::Delay(2 * FILL_TIME)]);
    let cache = Arc::new(Cache::default());
    let get = || cache.clone().get(store.locks().unfenced());
    assert_eq!(tokio::join!(get(), get()), (Ok(42), Ok(42)));
    assert_eq!(cache.fills.load(SeqCst), 1);
}

#[tokio::test(start_paused = true)]
async fn one_other_caller_takes_over_after_a_failed_fill() {
    let cache = Arc::new(Cache { failures: 1, ..Cache::default() });
    let (failed, _) = stampede(&TestStore::new(), &cache).await;
    assert_eq!((failed, cache.fills.load(SeqCst)), (1, 2));
}

#[tokio::test(start_paused = true)]
async fn callers_go_on_at_once_if_the_store_refuses_connections() {
    let store = TestStore::new();
    store.always(Call::Request, Disturbance::Fail);
    let cache = Arc::new(Cache::default());
    assert_eq!(stampede(&store, &cache).await, (0, ROUND_TRIP + FILL_TIME));
    assert_eq!(cache.fills.load(SeqCst), PROCESSES * CALLERS_PER_PROCESS);
}

#[tokio::test(start_paused = true)]
async fn callers_go_on_after_one_call_timeout_if_the_store_is_silent() {
    let store = TestStore::new();
    store.always(Call::Request, Disturbance::Hang);
    store.always(Call::Release, Disturbance::Hang);
    // The second crowd meets the unanswered releases of the first.
    let locks = store.locks().unfenced();
    for _ in 0..2 {
        let cache = Arc::new(Cache::default());
        let began = Instant::now();
        let callers: JoinSet<_> = (0..CALLERS_PER_PROCESS).map(|_| cache.clone().get(locks.clone())).collect();
        assert!(callers.join_all().await.iter().all(|result| *result == Ok(42)));
        assert_eq!(began.elapsed().as_secs(), 5);
    }
}

#[tokio::test(start_paused = true)]
async fn hung_holder_delays_callers_only_until_their_limit() {
    let store = TestStore::new();
    let _hung = store.locks().lock("cache/prices").acquire().await.unwrap();
    let began = Instant::now();
    assert_eq!(Arc::new(Cache::default()).get(store.locks().unfenced()).await, Ok(42));
    assert_eq!(began.elapsed().as_secs(), 3);
}
