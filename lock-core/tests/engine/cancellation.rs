//! P5 and P6: unknown outcomes are resolved, and a cancelled acquire leaves nothing behind.

use std::sync::atomic::Ordering;

use crate::engine::watched::{SECOND, Watched};
use lock_conformance::faults::{Call, Disturbance};
use lock_core::*;
use tokio::time::{Instant, sleep, timeout};

fn name(text: &str) -> LockName {
    LockName::new(text).unwrap()
}

#[tokio::test(start_paused = true)]
async fn retry_after_a_lost_reply_gets_the_same_token() {
    let store = Watched::new(MemoryStore::new());
    store.script(Call::Request, [Disturbance::FailApplied]);
    let guard = store.locks().lock("a").acquire().await.unwrap();
    assert_eq!((store.calls(Call::Request), guard.token_if_any().unwrap().number()), (2, 1));
}

#[tokio::test(start_paused = true)]
async fn hung_request_times_out_and_is_retried() {
    let store = Watched::new(MemoryStore::new());
    store.script(Call::Request, [Disturbance::LoseReply]);
    let start = Instant::now();
    let guard = store.locks().lock("a").acquire().await.unwrap();
    assert_eq!(guard.token_if_any().unwrap().number(), 1);
    assert!(start.elapsed() < Locks::DEFAULT_CALL_TIMEOUT + SECOND);
}

#[tokio::test(start_paused = true)]
async fn cancelled_acquire_withdraws_its_pending_request() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    store.script(Call::Request, [Disturbance::Delay(SECOND)]);
    assert!(timeout(SECOND / 2, locks.lock("a").acquire()).await.is_err());
    // The request is applied only now, after its acquire was dropped.
    sleep(SECOND).await;
    locks.close().await;
    assert_eq!(store.memory.inspect(&name("a"), Space::Locks).await.unwrap(), []);
    assert_eq!(store.calls(Call::Release), 1);
}

#[tokio::test(start_paused = true)]
async fn request_applied_after_withdrawal_is_withdrawn_again() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    // The connection breaks; the server applies the request ten seconds later.
    store.script(Call::Request, [Disturbance::ApplyLate(10 * SECOND)]);
    assert!(locks.lock("a").ttl(30 * SECOND).try_acquire().await.is_err());
    sleep(9 * SECOND).await;
    assert!(store.calls(Call::Release) > 0, "no withdrawal was sent before the late request");
    sleep(9 * SECOND).await;
    assert_eq!(store.memory.inspect(&name("a"), Space::Locks).await.unwrap(), []);
    locks.close().await;
    sleep(30 * SECOND).await;
    let withdrawals = store.calls(Call::Release);
    sleep(60 * SECOND).await;
    assert_eq!(store.calls(Call::Release), withdrawals, "withdrawing ends after one TTL");
}

#[tokio::test(start_paused = true)]
async fn dropped_waiter_leaves_the_queue() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    let guard = locks.lock("a").acquire().await.unwrap();
    assert!(timeout(SECOND, locks.lock("a").acquire()).await.is_err());
    locks.close().await;
    guard.release().await.unwrap();
    assert!(store.locks().lock("a").try_acquire().await.unwrap().is_some());
}

#[tokio::test(start_paused = true)]
async fn try_with_unknown_outcome_is_withdrawn() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    store.script(Call::Request, [Disturbance::FailApplied]);
    let error = locks.lock("a").ttl(SECOND).try_acquire().await.unwrap_err();
    assert!(error.may_have_taken_effect());
    locks.close().await;
    assert_eq!(store.memory.inspect(&name("a"), Space::Locks).await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn close_waits_for_the_release_of_a_dropped_guard() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    store.script(Call::Release, [Disturbance::Delay(SECOND)]);
    drop(locks.lock("a").acquire().await.unwrap());
    locks.close().await;
    assert_eq!(store.memory.inspect(&name("a"), Space::Locks).await.unwrap(), []);
    assert_eq!(locks.lock("a").acquire().await.unwrap_err().kind(), ErrorKind::Closed);
}

#[tokio::test(start_paused = true)]
async fn cancelled_release_continues_in_the_background() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    let guard = locks.lock("a").acquire().await.unwrap();
    store.script(Call::Release, [Disturbance::Delay(SECOND)]);
    assert!(timeout(SECOND / 2, guard.release()).await.is_err());
    locks.close().await;
    assert_eq!(store.memory.inspect(&name("a"), Space::Locks).await.unwrap(), []);
    assert_eq!(store.calls(Call::Release), 1, "the release in flight is not repeated");
}

#[tokio::test(start_paused = true)]
async fn failed_release_is_reported_and_retried() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    let guard = locks.lock("a").acquire().await.unwrap();
    store.always(Call::Release, Disturbance::Fail);
    assert_eq!(guard.release().await.unwrap_err().kind(), ErrorKind::Unavailable);
    store.heal();
    locks.close().await;
    assert_eq!(store.memory.inspect(&name("a"), Space::Locks).await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn outage_fails_acquire_after_one_ttl_or_the_wait_limit() {
    let store = Watched::new(MemoryStore::new());
    store.always(Call::Request, Disturbance::Fail);
    for (lock, least) in [
        (store.locks().lock("a").ttl(20 * SECOND), 20 * SECOND),
        (store.locks().lock("a").ttl(20 * SECOND).wait(3 * SECOND), 3 * SECOND),
    ] {
        let start = Instant::now();
        assert_eq!(lock.acquire().await.unwrap_err().kind(), ErrorKind::Unavailable);
        assert!((least..least + 2 * SECOND).contains(&start.elapsed()), "{:?}", start.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn wait_limit_error_names_the_holder() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.builder().holder_info("nightly").build();
    let guard = locks.lock("a").acquire().await.unwrap();
    let error = store.locks().lock("a").wait(SECOND).acquire().await.unwrap_err();
    assert_eq!((error.kind(), error.held_by().unwrap().holder), (ErrorKind::Contended, Some(guard.holder())));
    assert!(error.to_string().contains("nightly"), "{error}");
}

#[test]
fn guard_is_renewed_after_its_runtime_is_dropped() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
    let guard = runtime().block_on(locks.lock("a").ttl(30 * SECOND).acquire()).unwrap();
    runtime().block_on(async {
        let _other = locks.lock("b").acquire().await.unwrap();
        sleep(60 * SECOND).await;
        assert!(guard.is_valid());
    });
}

#[tokio::test(start_paused = true)]
async fn close_does_not_wait_for_precautionary_releases() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    store.script(Call::Request, [Disturbance::FailApplied]);
    let guard = locks.lock("a").ttl(600 * SECOND).acquire().await.unwrap();
    let start = Instant::now();
    guard.release().await.unwrap();
    locks.close().await;
    assert!(start.elapsed() < SECOND, "{:?}", start.elapsed());
    sleep(300 * SECOND).await;
    assert!(store.calls(Call::Release) > 1, "releases continue in the background");
    sleep(400 * SECOND).await;
    let releases = store.calls(Call::Release);
    sleep(600 * SECOND).await;
    assert_eq!(store.calls(Call::Release), releases);
}

#[tokio::test(start_paused = true)]
async fn precautionary_releases_stop_after_one_ttl() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    store.script(Call::Request, [Disturbance::FailApplied]);
    let guard = locks.lock("a").ttl(10 * SECOND).acquire().await.unwrap();
    sleep(60 * SECOND).await;
    drop(guard);
    locks.close().await;
    sleep(60 * SECOND).await;
    assert_eq!(store.calls(Call::Release), 1);
}

#[tokio::test(start_paused = true)]
async fn close_fails_waiters_and_dequeues_them() {
    for store in [Watched::new(MemoryStore::new()), Watched::polled(MemoryStore::new())] {
        let (holds, waits) = (store.locks(), store.locks());
        let guard = holds.lock("a").acquire().await.unwrap();
        let waiters: Vec<_> = (0..3).map(|_| tokio::spawn(waits.lock("a").acquire())).collect();
        sleep(SECOND).await;
        waits.close().await;
        guard.release().await.unwrap();
        assert!(holds.lock("a").try_acquire().await.unwrap().is_some(), "the queue is empty");
        for waiter in waiters {
            assert_eq!(waiter.await.unwrap().unwrap_err().kind(), ErrorKind::Closed);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn grant_during_close_is_released() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    store.script(Call::Request, [Disturbance::DelayBoth(SECOND)]);
    let acquires = tokio::spawn(locks.lock("a").acquire());
    sleep(SECOND / 2).await;
    locks.close().await;
    assert_eq!(store.memory.inspect(&name("a"), Space::Locks).await.unwrap(), []);
    assert_eq!(acquires.await.unwrap().unwrap_err().kind(), ErrorKind::Closed);
}

#[tokio::test(start_paused = true)]
async fn close_withdraws_unpolled_waiters() {
    let store = Watched::new(MemoryStore::new());
    let (holds, waits) = (store.locks(), store.locks());
    let guard = holds.lock("a").acquire().await.unwrap();
    let mut waiter = Box::pin(waits.lock("a").acquire());
    assert!(timeout(SECOND, &mut waiter).await.is_err());
    waits.close().await;
    guard.release().await.unwrap();
    assert!(holds.lock("a").try_acquire().await.unwrap().is_some(), "the queue is empty");
    assert_eq!(waiter.await.unwrap_err().kind(), ErrorKind::Closed);
}

#[tokio::test(start_paused = true)]
async fn release_interrupted_by_a_panic_continues() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    let guard = locks.lock("a").acquire().await.unwrap();
    store.script(Call::Release, [Disturbance::Delay(SECOND)]);
    let panics = tokio::spawn(async move {
        let mut release = Box::pin(guard.release());
        assert!(timeout(SECOND / 2, &mut release).await.is_err());
        let _release = release;
        panic!("panic during a release");
    });
    assert!(panics.await.unwrap_err().is_panic());
    locks.close().await;
    assert_eq!(store.memory.inspect(&name("a"), Space::Locks).await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn cancellation_does_not_restart_the_timeout_of_a_request() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    store.script(Call::Request, [Disturbance::LoseReply]);
    assert!(timeout(Locks::DEFAULT_CALL_TIMEOUT - SECOND, locks.lock("a").acquire()).await.is_err());
    sleep(2 * SECOND).await;
    assert_eq!(store.memory.inspect(&name("a"), Space::Locks).await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn claim_that_is_retired_during_its_grant_keeps_the_lease() {
    let store = Watched::new(MemoryStore::new());
    store.seen.retires_claims.store(true, Ordering::SeqCst);
    let guard = store.locks().lock("a").as_holder(Holder::fresh()).acquire().await.unwrap();
    sleep(SECOND).await;
    assert!(store.locks().lock("a").try_acquire().await.unwrap().is_none(), "the lock has two holders");
    guard.release().await.unwrap();
}
