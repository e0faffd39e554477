//! The mark of a waiting writer, which keeps overlapping readers from starving it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use lock_core::{Claim, LockStore, Locks, ReleaseOutcome};
use lock_testkit::{equal, eventually};

use crate::fixture::{TTL, TestDir, acquire, claim, expect_held, is_renewed, permit, reader, token};
use crate::steps::within;

/// A writer with a mark and no queue entry, like that of a quorum.
fn waiting_writer(name: &str, ttl: Duration) -> Claim {
    crate::fixture::waiting_writer(name, ttl).for_member(false)
}

#[tokio::test]
async fn waiting_writer_blocks_only_new_readers() {
    let dir = TestDir::new();
    let (a, b) = (dir.open().await, dir.open().await);
    let (mine, writer) = (reader("x"), waiting_writer("x", TTL));
    let first = token(&a, &mine).await;
    let waiting = expect_held(&b, &writer).await;
    assert!(waiting.retry_after <= TTL / 3, "the writer should retry before its mark expires");
    expect_held(&a, &reader("x")).await;
    assert_eq!(token(&a, &mine).await, first, "a repeated request should return the existing share");
    assert!(is_renewed(&a, &mine).await);
    acquire(&a, &permit("x", 2)).await;
    a.release(&mine, Duration::ZERO).await.unwrap();
    // The name is free now, but still reserved for the writer.
    let by = expect_held(&a, &reader("x")).await.by;
    assert!(by.holder == Some(writer.holder()) && by.remaining.unwrap() <= TTL);
    acquire(&b, &writer).await;
    b.release(&writer, Duration::ZERO).await.unwrap();
    acquire(&a, &reader("x")).await;
}

#[tokio::test]
async fn other_writer_passes_a_mark_and_keeps_it() {
    let dir = TestDir::new();
    let store = dir.open().await;
    let (mine, writer, other) = (reader("x"), waiting_writer("x", TTL), claim("x"));
    acquire(&store, &mine).await;
    expect_held(&store, &writer).await;
    store.release(&mine, Duration::ZERO).await.unwrap();
    acquire(&store, &other).await;
    expect_held(&store, &writer).await;
    store.release(&other, Duration::ZERO).await.unwrap();
    expect_held(&store, &mine).await;
    acquire(&store, &writer).await;
}

#[tokio::test]
async fn withdrawn_writer_wakes_and_admits_readers() {
    let dir = TestDir::new();
    let (a, b) = (dir.open().await, dir.open().await);
    let (writer, late) = (waiting_writer("x", TTL), reader("x"));
    acquire(&a, &reader("x")).await;
    expect_held(&a, &writer).await;
    let waiting = expect_held(&b, &late).await;
    let given_up = a.release(&writer, Duration::ZERO);
    let (waited, released) = within(async { tokio::join!(b.wait(&late, &waiting), given_up) }).await;
    waited.unwrap();
    assert_eq!(released.unwrap(), ReleaseOutcome::NotHeld);
    acquire(&b, &late).await;
}

#[tokio::test]
async fn dead_writers_mark_expires_and_is_replaced() {
    let dir = TestDir::new();
    let store = dir.open().await;
    let (dead, next) = (waiting_writer("x", Duration::from_secs(3)), waiting_writer("x", TTL));
    acquire(&store, &reader("x")).await;
    expect_held(&store, &dead).await;
    expect_held(&store, &next).await;
    let own = format!("select count(*) from mark where holder = x'{:032x}'", next.holder().as_u128());
    assert_eq!(dir.number(&own), 0, "a second writer should not replace a live mark");
    eventually("the waiter's own mark", async || {
        expect_held(&store, &next).await;
        equal(dir.number(&own), 1)
    })
    .await;
    expect_held(&store, &reader("x")).await;
    store.release(&next, Duration::ZERO).await.unwrap();
    acquire(&store, &reader("x")).await;
}

#[tokio::test]
async fn marks_are_written_only_when_needed() {
    let dir = TestDir::new();
    let (a, b) = (dir.open().await, dir.open().await);
    acquire(&a, &reader("x")).await;
    for _ in 0..3 {
        expect_held(&b, &claim("x")).await;
    }
    assert_eq!(b.commits(), 0);
    acquire(&a, &reader("x")).await;
    // Each write wakes the waiters of all names: two marks must not wake each other for ever.
    let writer = waiting_writer("x", TTL);
    for _ in 0..5 {
        expect_held(&b, &writer).await;
    }
    assert_eq!(b.commits(), 1);
    for _ in 0..5 {
        expect_held(&b, &reader("x")).await;
        expect_held(&b, &waiting_writer("x", TTL)).await;
    }
    assert_eq!(b.commits(), 1);
}

#[tokio::test]
async fn overlapping_readers_do_not_starve_a_writer() {
    let dir = TestDir::new();
    let hold = Duration::from_millis(50);
    let locks = Locks::new(dir.open().await);
    let writes = Arc::new(std::sync::atomic::AtomicBool::new(false));
    // Three readers whose leases overlap.
    let readers: Vec<_> = (0..3)
        .map(|_| {
            let (path, done) = (dir.config(), writes.clone());
            tokio::spawn(async move {
                let locks = Locks::new(lock_sqlite::SqliteStore::open(path).await.unwrap());
                while !done.load(std::sync::atomic::Ordering::Relaxed) {
                    let guard = locks.rw_lock("x").read().await.unwrap();
                    tokio::time::sleep(hold).await;
                    guard.release().await.unwrap();
                }
            })
        })
        .collect();
    eventually("two shares", async || dir.number("select count(*) from share") >= 2).await;
    let started = Instant::now();
    let guard = within(locks.rw_lock("x").write()).await.unwrap();
    println!("the writer waited {:?}", started.elapsed());
    writes.store(true, std::sync::atomic::Ordering::Relaxed);
    guard.release().await.unwrap();
    for reader in readers {
        within(reader).await.unwrap();
    }
}
