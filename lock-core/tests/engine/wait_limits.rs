//! A wait limit covers the whole call, and ends it with a true error.

use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use futures_util::{FutureExt as _, TryFutureExt as _};
use lock_conformance::faults::{Call, Disturbance};
use lock_core::*;
use tokio::time::{Instant, sleep, timeout};

use crate::engine::watched::{ROUND_TRIP, SECOND, Watched};

const CALL_TIMEOUT: Duration = Locks::DEFAULT_CALL_TIMEOUT;

fn every_primitive(store: &Watched, limit: Duration) -> Vec<BoxFuture<'static, Result<()>>> {
    let locks = store.builder().wait(limit).build();
    vec![
        locks.lock("a").acquire().map_ok(drop).boxed(),
        locks.rw_lock("a").read().map_ok(drop).boxed(),
        locks.rw_lock("a").write().map_ok(drop).boxed(),
        locks.election("a").wait(limit).campaign("me").map_ok(drop).boxed(),
        locks.semaphore("a", 3).acquire().map_ok(drop).boxed(),
        locks.semaphore("a", 3).acquire_many(2).map_ok(drop).boxed(),
        locks.all(["a", "b", "c"]).acquire().map_ok(drop).boxed(),
        locks.any_of(["a", "b", "c"]).acquire().map_ok(drop).boxed(),
    ]
}

#[tokio::test(start_paused = true)]
async fn silent_store_is_reported_within_one_call_timeout_of_the_limit() {
    for limit in [Duration::ZERO, SECOND / 4, 7 * SECOND] {
        let store = Watched::remote();
        store.always(Call::Request, Disturbance::Hang);
        store.always(Call::Release, Disturbance::Hang);
        let began = Instant::now();
        for result in join_all(every_primitive(&store, limit)).await {
            assert_eq!(result.unwrap_err().kind(), ErrorKind::TimedOut);
        }
        assert!(began.elapsed() <= limit + CALL_TIMEOUT, "{:?} with a limit of {limit:?}", began.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn slow_store_grants_free_locks_after_the_limit() {
    let store = Watched::remote();
    store.always(Call::Request, Disturbance::DelayBoth(2 * SECOND));
    for call in every_primitive(&store, SECOND) {
        call.await.unwrap();
        sleep(CALL_TIMEOUT).await;
    }
}

#[tokio::test(start_paused = true)]
async fn caller_leaves_at_its_limit_if_the_queue_does_not_advance() {
    for goes_silent in [false, true] {
        let store = Watched::remote();
        let holder = store.locks().lock("a").acquire().await.unwrap();
        let mut dead = Box::pin(store.locks().lock("a").acquire());
        timeout(SECOND, &mut dead).await.unwrap_err();
        holder.release().await.unwrap();

        let rw_lock = store.locks().rw_lock("a");
        let began = Instant::now();
        let writer = tokio::spawn(rw_lock.clone().wait(SECOND).write());
        tokio::spawn(rw_lock.read());
        sleep(SECOND / 2).await;
        if goes_silent {
            store.always(Call::Request, Disturbance::Hang);
        }
        assert_eq!(writer.await.unwrap().unwrap_err().kind(), ErrorKind::Contended);
        let excess = if goes_silent { SECOND } else { ROUND_TRIP };
        assert!(began.elapsed() <= SECOND + excess, "{:?}", began.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn search_for_a_free_name_counts_towards_the_limit() {
    let store = Watched::remote();
    let names: Vec<_> = (0..60).map(|number| number.to_string()).collect();
    let mut guards = store.locks().all(&names).acquire().await.unwrap().into_guards();
    for limit in [SECOND / 10, SECOND] {
        let began = Instant::now();
        let error = store.locks().any_of(&names).wait(limit).acquire().await.unwrap_err();
        assert!(error.to_string().ends_with(&format!("was not free within {limit:?}")), "{error}");
        assert!((limit..=limit + 2 * ROUND_TRIP).contains(&began.elapsed()), "{:?}", began.elapsed());
    }
    guards.pop().unwrap().release().await.unwrap();
    assert!(store.locks().any_of(&names).wait(ROUND_TRIP).acquire().await.unwrap().is_valid());
}

#[tokio::test(start_paused = true)]
async fn simultaneous_callers_each_find_a_free_name_with_any_limit() {
    for limit in [Duration::ZERO, ROUND_TRIP / 2, 2 * ROUND_TRIP, 6 * ROUND_TRIP] {
        let store = Watched::remote();
        store.always(Call::Inspect, Disturbance::DelayBoth(ROUND_TRIP / 2));
        let acquire = |_| store.locks().any_of((0..32).map(|number| number.to_string())).wait(limit).acquire();
        let results = join_all((0..32).map(acquire)).await;
        assert_eq!(results.iter().flatten().count(), 32, "with a limit of {limit:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn search_finds_a_free_name_after_a_lost_request() {
    let store = Watched::remote();
    store.script(Call::Request, [Disturbance::Hang]);
    assert!(store.locks().any_of(["a", "b"]).wait(SECOND).acquire().await.unwrap().is_valid());
}

#[tokio::test(start_paused = true)]
async fn search_past_its_limit_does_not_depend_on_reads() {
    for disturbance in [Disturbance::Deny, Disturbance::Fail, Disturbance::Hang] {
        let store = Watched::remote();
        let names: Vec<_> = (0..60).map(|number| number.to_string()).collect();
        let _guards = store.locks().all(&names[1..]).acquire().await.unwrap();
        store.always(Call::Inspect, disturbance);
        let began = Instant::now();
        assert_eq!(store.locks().any_of(&names).wait(ROUND_TRIP).acquire().await.unwrap().name().as_str(), "0");
        assert!(began.elapsed() <= 60 * ROUND_TRIP, "{:?} with {disturbance:?}", began.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn search_past_its_limit_outlasts_a_failed_request() {
    let store = Watched::remote();
    let names: Vec<_> = (0..60).map(|number| number.to_string()).collect();
    let _guards = store.locks().all(&names[1..]).acquire().await.unwrap();
    store.script(Call::Request, [Disturbance::DelayBoth(ROUND_TRIP), Disturbance::Fail]);
    assert_eq!(store.locks().any_of(&names).wait(ROUND_TRIP).acquire().await.unwrap().name().as_str(), "0");
}

#[tokio::test(start_paused = true)]
async fn limit_covers_the_abandonment_mark() {
    let store = Watched::remote();
    store.always(Call::ReplaceRuns, Disturbance::Hang);
    let began = Instant::now();
    let error = store.locks().lock("a").detect_abandonment().wait(SECOND).acquire().await.unwrap_err();
    assert_eq!((error.kind(), began.elapsed()), (ErrorKind::TimedOut, SECOND + CALL_TIMEOUT));
    sleep(SECOND).await;
    assert_eq!(store.locks().inspect("a").await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn limit_for_several_permits_includes_the_turn_at_the_gate() {
    let store = Watched::remote();
    let semaphore = store.locks().semaphore("a", 2);
    let _permit = semaphore.acquire().await.unwrap();
    tokio::spawn(semaphore.clone().wait(3 * SECOND).acquire_many(2));
    sleep(SECOND).await;
    let began = Instant::now();
    assert_eq!(semaphore.wait(4 * SECOND).acquire_many(2).await.unwrap_err().kind(), ErrorKind::Contended);
    assert_eq!(began.elapsed(), 4 * SECOND);
}

#[tokio::test(start_paused = true)]
async fn caller_that_waits_in_the_process_tells_a_silent_store_from_a_slow_one() {
    for (disturbance, kind) in
        [(Disturbance::Hang, ErrorKind::TimedOut), (Disturbance::Delay(3 * SECOND), ErrorKind::Contended)]
    {
        let store = Watched::new(MemoryStore::new());
        *store.seen.leased_entries.lock().unwrap() = Some(SECOND);
        let _holder = store.locks().lock("a").acquire().await.unwrap();
        let lock = store.locks().lock("a");
        let _heads: tokio::task::JoinSet<_> = (0..64).map(|_| lock.acquire()).collect();
        sleep(SECOND / 2).await;
        store.always(Call::Request, disturbance);
        let ended = timeout(SECOND + CALL_TIMEOUT, lock.wait(SECOND).acquire()).await;
        assert_eq!(ended.unwrap().unwrap_err().kind(), kind);
    }
}

#[tokio::test(start_paused = true)]
async fn search_is_not_refused_by_a_dropped_guard() {
    for limit in [Duration::ZERO, SECOND / 2] {
        let store = testing::TestStore::new();
        store.always(Call::Release, Disturbance::Delay(SECOND));
        let any = store.locks().any_of(["a"]).wait(limit);
        drop(any.acquire().await.unwrap());
        let _guard = any.acquire().await.unwrap();
        assert_eq!(store.calls(Call::Request), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn slow_store_has_time_to_read_and_write_the_abandonment_mark() {
    let store = Watched::remote();
    for call in [Call::ReadRuns, Call::ReplaceRuns] {
        store.always(call, Disturbance::Delay(CALL_TIMEOUT - SECOND));
    }
    let lock = store.locks().lock("a").detect_abandonment().wait(SECOND);
    assert!(lock.acquire().await.unwrap().is_valid());
}

#[tokio::test(start_paused = true)]
async fn search_lasts_until_the_longest_limit_of_its_locks() {
    let store = Watched::remote();
    let _guards = store.locks().all(["a", "b"]).acquire().await.unwrap();
    let mut limits = [ROUND_TRIP / 2, SECOND].into_iter();
    let any = store.locks().any_of(["a", "b"]).each(|lock| lock.wait(limits.next().unwrap()));
    let began = Instant::now();
    assert_eq!(any.acquire().await.unwrap_err().kind(), ErrorKind::Contended);
    assert_eq!(began.elapsed(), SECOND);
}

#[tokio::test(start_paused = true)]
async fn search_leaves_most_of_the_limit_for_the_queues() {
    let store = Watched::remote();
    let names: Vec<_> = (0..60).map(|number| number.to_string()).collect();
    let mut guards = store.locks().all(&names).acquire().await.unwrap().into_guards();
    let limit = 40 * ROUND_TRIP;
    let caller = tokio::spawn(store.locks().any_of(&names).wait(limit).acquire());
    sleep(limit / 2).await;
    // The name is never free, so only a caller that has joined its queue gets it.
    let guard = guards.pop().unwrap();
    let _later = tokio::spawn(store.locks().lock(guard.name().as_str()).acquire());
    sleep(ROUND_TRIP).await;
    guard.release().await.unwrap();
    assert!(caller.await.unwrap().unwrap().is_valid());
}

#[tokio::test(start_paused = true)]
async fn parked_waiter_past_its_limit_does_not_repeat_a_failed_request() {
    let store = Watched::polled(MemoryStore::new());
    let _holder = store.locks().lock("a").acquire().await.unwrap();
    let lock = store.locks().lock("a").wait(SECOND);
    let first = tokio::spawn(lock.acquire());
    sleep(SECOND / 2).await;
    let second = tokio::spawn(lock.acquire());
    store.always(Call::Request, Disturbance::Hang);
    first.await.unwrap().unwrap_err();

    // The second caller's request hangs, and its claim then passes to this one.
    let began = Instant::now();
    assert_eq!(lock.acquire().await.unwrap_err().kind(), ErrorKind::TimedOut);
    assert!(began.elapsed() <= SECOND + CALL_TIMEOUT, "{:?}", began.elapsed());
    assert_eq!(second.await.unwrap().unwrap_err().kind(), ErrorKind::TimedOut);
}

#[tokio::test(start_paused = true)]
async fn lost_release_of_the_gate_delays_callers_only_until_its_timeout() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    let other = locks.lock("other").acquire().await.unwrap();
    store.script(Call::Release, [Disturbance::Hang]);
    let began = Instant::now();
    let permits = tokio::spawn(locks.semaphore("a", 3).wait(ROUND_TRIP).acquire_many(2));
    sleep(ROUND_TRIP).await;
    // An answer to another release extends the timeout of the one that hangs.
    other.release().await.unwrap();
    permits.await.unwrap().unwrap().release().await.unwrap();

    let _next = store.locks().semaphore("a", 3).acquire_many(2).await.unwrap();
    assert!(began.elapsed() <= CALL_TIMEOUT * 5 / 4 + ROUND_TRIP, "{:?}", began.elapsed());
}
