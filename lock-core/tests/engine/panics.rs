//! A panic in the store fails only that call. No held lock is lost or leaked.

use lock_core::*;
use tokio::time::{Instant, sleep};

use crate::engine::watched::{SECOND, Watched};

/// Closes, and expects that "a" has neither a holder nor a waiter, long before a TTL has passed.
async fn expect_released(store: &Watched, locks: &Locks) {
    let (name, start) = (LockName::new("a").unwrap(), Instant::now());
    locks.close().await;
    assert!(store.has_panicked());
    assert_eq!(store.memory.inspect(&name, Space::Locks).await.unwrap(), []);
    assert_eq!(store.memory.waiters(&name, Space::Locks).await.unwrap(), []);
    assert!(start.elapsed() < 2 * SECOND, "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn grant_is_released_after_a_store_panic() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    store.panic_once("request");
    let error = locks.lock("a").acquire().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Protocol);
    expect_released(&store, &locks).await;
}

#[tokio::test(start_paused = true)]
async fn waiter_is_served_after_a_store_panic() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    let holder = store.locks().lock("a").acquire().await.unwrap();
    store.panic_once("wait");
    let waiter = tokio::spawn(locks.lock("a").wait(2 * SECOND).acquire());
    sleep(SECOND).await;
    holder.release().await.unwrap();
    drop(waiter.await.unwrap().unwrap());
    expect_released(&store, &locks).await;
}

#[tokio::test(start_paused = true)]
async fn renewal_is_retried_after_a_store_panic() {
    let store = Watched::new(MemoryStore::new());
    let guard = store.locks().lock("a").ttl(10 * SECOND).acquire().await.unwrap();
    store.panic_once("renew");
    sleep(60 * SECOND).await;
    assert!(store.has_panicked());
    guard.release().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn release_is_retried_after_a_store_panic() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    let guard = locks.lock("a").acquire().await.unwrap();
    store.panic_once("release");
    assert!(guard.release().await.unwrap_err().may_have_taken_effect());
    expect_released(&store, &locks).await;
}

#[tokio::test(start_paused = true)]
async fn dropped_guard_is_released_after_a_store_panic() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    store.panic_once("release");
    drop(locks.lock("a").acquire().await.unwrap());
    expect_released(&store, &locks).await;
}
