//! A panic of the store fails one call. It costs no held lock, and leaves none behind.

use lock_core::*;
use tokio::time::{Instant, sleep};

use crate::watched::{SECOND, Watched};

/// Closes, and expects that "a" has neither a holder nor a waiter, long before a TTL has passed.
async fn expect_given_back(store: &Watched, locks: &Locks) {
    let (name, start) = (LockName::new("a").unwrap(), Instant::now());
    locks.close().await;
    assert!(store.has_panicked());
    assert_eq!(store.memory.inspect(&name, Space::Locks).await.unwrap(), []);
    assert_eq!(store.memory.waiters(&name, Space::Locks).await.unwrap(), []);
    assert!(start.elapsed() < 2 * SECOND, "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_grant_after_which_the_store_panics_is_given_back() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    store.panic_once("request");
    let error = locks.lock("a").acquire().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Protocol);
    expect_given_back(&store, &locks).await;
}

#[tokio::test(start_paused = true)]
async fn a_waiter_whose_store_panics_is_served_all_the_same() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    let holder = store.locks().lock("a").acquire().await.unwrap();
    store.panic_once("wait");
    let waiter = tokio::spawn(locks.lock("a").wait(2 * SECOND).acquire());
    sleep(SECOND).await;
    holder.release().await.unwrap();
    drop(waiter.await.unwrap().unwrap());
    expect_given_back(&store, &locks).await;
}

#[tokio::test(start_paused = true)]
async fn a_renewal_at_which_the_store_panics_is_retried() {
    let store = Watched::new(MemoryStore::new());
    let guard = store.locks().lock("a").ttl(10 * SECOND).acquire().await.unwrap();
    store.panic_once("renew");
    sleep(60 * SECOND).await;
    assert!(store.has_panicked());
    guard.release().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_release_at_which_the_store_panics_is_retried() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    let guard = locks.lock("a").acquire().await.unwrap();
    store.panic_once("release");
    assert!(guard.release().await.unwrap_err().may_have_taken_effect());
    expect_given_back(&store, &locks).await;
}

#[tokio::test(start_paused = true)]
async fn a_dropped_guard_is_given_back_although_the_store_panics() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    store.panic_once("release");
    drop(locks.lock("a").acquire().await.unwrap());
    expect_given_back(&store, &locks).await;
}
