//! Waiting for a held lock.

use std::time::Duration;

use lock_core::{Attempt, BreakMode, ErrorKind, LockStore, ReleaseOutcome};

use crate::fixture::{TTL, TestDir, acquire, claim, expect_held};
use crate::steps::within;

#[tokio::test]
async fn a_request_for_a_held_lock_writes_nothing() {
    let dir = TestDir::new();
    let (a, b) = (dir.open().await, dir.open().await);
    acquire(&a, &claim("x")).await;
    let before = dir.data_version_probe();
    let waiter = claim("x");
    for _ in 0..5 {
        expect_held(&b, &waiter).await;
        expect_held(&b, &claim("x")).await;
    }
    assert_eq!(b.commits(), 0);
    assert!(!before.has_changed());
}

#[tokio::test]
async fn a_waiter_wakes_when_another_store_releases() {
    let dir = TestDir::new();
    let (a, b) = (dir.open().await, dir.open().await);
    let (mine, theirs) = (claim("x"), claim("x"));
    acquire(&a, &mine).await;
    let waiting = expect_held(&b, &theirs).await;
    // A change between the request and the wait is not missed.
    a.release(&mine, Duration::ZERO).await.unwrap();
    within(b.wait(&theirs, &waiting)).await.unwrap();
    acquire(&b, &theirs).await;
    // And a later change wakes a waiter.
    let waiting = expect_held(&a, &mine).await;
    let (waited, released) =
        within(async { tokio::join!(a.wait(&mine, &waiting), b.release(&theirs, Duration::ZERO)) }).await;
    waited.unwrap();
    assert_eq!(released.unwrap(), ReleaseOutcome::Held);
    acquire(&a, &mine).await;
}

#[tokio::test]
async fn a_waiter_wakes_when_its_own_store_releases_or_breaks() {
    let dir = TestDir::new();
    let store = dir.open().await;
    let (mine, waiter) = (claim("x"), claim("x"));
    acquire(&store, &mine).await;
    let waiting = expect_held(&store, &waiter).await;
    let (waited, _) =
        within(async { tokio::join!(store.wait(&waiter, &waiting), store.release(&mine, Duration::ZERO)) }).await;
    waited.unwrap();
    acquire(&store, &mine).await;
    let waiting = expect_held(&store, &waiter).await;
    let seen = waiting.by.clone();
    let broken = store.break_lock(mine.name(), &seen, BreakMode::Now);
    let (waited, broken) = within(async { tokio::join!(store.wait(&waiter, &waiting), broken) }).await;
    waited.unwrap();
    assert!(broken.unwrap().is_some());
}

#[tokio::test]
async fn a_wait_pends_while_nothing_changes() {
    let dir = TestDir::new();
    let store = dir.open().await;
    acquire(&store, &claim("x")).await;
    let waiter = claim("x");
    let waiting = expect_held(&store, &waiter).await;
    let waited = tokio::time::timeout(Duration::from_millis(100), store.wait(&waiter, &waiting)).await;
    assert!(waited.is_err(), "the wait ended without a change");
}

#[tokio::test]
async fn a_waiter_keeps_its_store_open() {
    let dir = TestDir::new();
    let (a, b) = (dir.open().await, dir.open().await);
    let (mine, theirs) = (claim("x"), claim("x"));
    acquire(&a, &mine).await;
    let waiting = expect_held(&b, &theirs).await;
    let (waited, ()) = within(async {
        tokio::join!(b.wait(&theirs, &waiting), async {
            b.close().await;
            a.release(&mine, Duration::ZERO).await.unwrap();
        })
    })
    .await;
    waited.unwrap();
}

#[tokio::test]
async fn a_waiter_notices_that_the_file_is_gone() {
    let dir = TestDir::new();
    let store = dir.open().await;
    acquire(&store, &claim("x")).await;
    let waiter = claim("x");
    let waiting = expect_held(&store, &waiter).await;
    std::fs::remove_file(dir.path()).unwrap();
    within(store.wait(&waiter, &waiting)).await.unwrap();
    assert_eq!(store.request(&waiter).await.unwrap_err().kind(), ErrorKind::InvalidConfig);
}

#[tokio::test]
async fn refusal_describes_the_holder() {
    let dir = TestDir::new();
    let store = dir.open().await;
    let mine = claim("x");
    let lease = acquire(&store, &mine).await;
    let Attempt::Held(waiting) = store.request(&claim("x")).await.unwrap() else { panic!("the lock should be held") };
    assert_eq!(waiting.by.token, lease.token);
    assert_eq!(waiting.by.info.as_ref(), Some(mine.info()));
    assert!(waiting.by.held_for.unwrap() < TTL);
}
