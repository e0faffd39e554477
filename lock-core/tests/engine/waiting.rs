//! Waiting: FIFO order, one remote waiter per name and process, and no reliance on notifications.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use crate::engine::watched::{SECOND, Watched};
use lock_conformance::faults::Call;
use lock_core::*;
use tokio::time::{Instant, sleep};

#[tokio::test(start_paused = true)]
async fn local_waiters_share_one_remote_wait_in_order() {
    let store = Watched::polled(MemoryStore::new());
    let locks = store.locks();
    let first = locks.lock("a").acquire().await.unwrap();
    let served = Arc::new(Mutex::new(Vec::new()));
    let mut waiters = Vec::new();
    for number in 0..16 {
        let (acquire, served) = (locks.lock("a").acquire(), served.clone());
        waiters.push(tokio::spawn(async move {
            let guard = acquire.await.unwrap();
            served.lock().unwrap().push(number);
            sleep(SECOND).await;
            guard.release().await.unwrap();
        }));
        sleep(SECOND / 100).await;
    }
    first.release().await.unwrap();
    for waiter in waiters {
        waiter.await.unwrap();
    }
    assert_eq!(*served.lock().unwrap(), (0..16).collect::<Vec<_>>());
    assert_eq!(store.seen.most_waits.load(Ordering::SeqCst), 1);
}

#[tokio::test(start_paused = true)]
async fn waiter_started_from_on_wait_queues_behind() {
    let store = Watched::polled(MemoryStore::new());
    let locks = store.locks();
    let holder = locks.lock("a").acquire().await.unwrap();
    let later = Arc::new(Mutex::new(None));
    let (lock, begun) = (locks.lock("a"), later.clone());
    let begin_later = move |_: &HeldBy| {
        begun.lock().unwrap().get_or_insert_with(|| {
            let mut acquire = Box::pin(lock.acquire());
            let mut context = std::task::Context::from_waker(std::task::Waker::noop());
            assert!(acquire.as_mut().poll(&mut context).is_pending());
            acquire
        });
    };
    let first = tokio::spawn(locks.lock("a").on_wait(begin_later).acquire());
    sleep(SECOND).await;
    let later = later.lock().unwrap().take().unwrap();
    let later = tokio::spawn(later);
    holder.release().await.unwrap();
    let first = tokio::time::timeout(60 * SECOND, first).await.unwrap().unwrap().unwrap();
    assert!(!later.is_finished());
    first.release().await.unwrap();
    later.await.unwrap().unwrap().release().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn local_handover_takes_two_calls() {
    let store = Watched::polled(MemoryStore::new());
    let locks = store.locks();
    let first = locks.lock("a").acquire().await.unwrap();
    let waiters: Vec<_> = (0..10)
        .map(|_| {
            let acquire = locks.lock("a").acquire();
            tokio::spawn(async move { acquire.await.unwrap().release().await.unwrap() })
        })
        .collect();
    sleep(SECOND).await;
    let before = store.calls(Call::Request) + store.calls(Call::Release);
    first.release().await.unwrap();
    for waiter in waiters {
        waiter.await.unwrap();
    }
    let calls = store.calls(Call::Request) + store.calls(Call::Release) - before;
    assert!(calls <= 2 * 11, "{calls} calls for ten holders");
}

#[tokio::test(start_paused = true)]
async fn timed_out_waiter_unblocks_the_next() {
    for store in [Watched::polled(MemoryStore::new()), Watched::new(MemoryStore::new())] {
        let locks = store.locks();
        let holder = locks.lock("a").acquire().await.unwrap();
        let impatient = tokio::spawn(locks.lock("a").wait(SECOND).acquire());
        sleep(SECOND / 10).await;
        let patient = tokio::spawn(locks.lock("a").acquire());
        assert_eq!(impatient.await.unwrap().unwrap_err().kind(), ErrorKind::Contended);
        holder.release().await.unwrap();
        assert!(patient.await.unwrap().unwrap().is_valid());
    }
}

#[tokio::test(start_paused = true)]
async fn waiter_acquires_when_a_dead_holder_expires() {
    for store in [Watched::polled(MemoryStore::new()), Watched::new(MemoryStore::new())] {
        // A claim that is not renewed: its process has died.
        let dead = Claim::new(LockName::new("a").unwrap(), 10 * SECOND);
        assert!(matches!(store.memory.request(&dead).await.unwrap(), Attempt::Granted(_)));
        let start = Instant::now();
        let guard = store.locks().lock("a").ttl(30 * SECOND).acquire().await.unwrap();
        assert!(guard.is_valid());
        assert!((10 * SECOND..11 * SECOND).contains(&start.elapsed()), "{:?}", start.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn on_wait_reports_the_holder() {
    for store in [Watched::polled(MemoryStore::new()), Watched::new(MemoryStore::new())] {
        let locks = store.locks();
        let holder = locks.lock("a").acquire().await.unwrap();
        let reported = Arc::new(Mutex::new(Vec::new()));
        let listener = reported.clone();
        let lock = locks.lock("a").wait(SECOND).on_wait(move |by| listener.lock().unwrap().push(by.holder));
        assert!(lock.acquire().await.is_err());
        assert_eq!(reported.lock().unwrap().first(), Some(&Some(holder.holder())));
    }
}

#[tokio::test(start_paused = true)]
async fn try_does_not_join_the_queue() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    let guard = locks.lock("a").acquire().await.unwrap();
    assert!(locks.lock("a").try_acquire().await.unwrap().is_none());
    guard.release().await.unwrap();
    assert!(locks.lock("a").try_acquire().await.unwrap().is_some());
}

#[tokio::test(start_paused = true)]
async fn failing_wait_backs_off_although_the_entry_is_refreshed() {
    let store = Watched::new(MemoryStore::new());
    *store.seen.failed_waits.lock().unwrap() = Some(0);
    *store.seen.leased_entries.lock().unwrap() = Some(SECOND);
    let holder = store.locks().lock("a").acquire().await.unwrap();
    let waiter = tokio::spawn(store.locks().lock("a").acquire());
    sleep(60 * SECOND).await;
    let failed = store.seen.failed_waits.lock().unwrap().unwrap();
    assert!((10..=20).contains(&failed), "{failed} waits in a minute");
    assert!(store.calls(Call::Request) >= 60);
    holder.release().await.unwrap();
    tokio::time::timeout(2 * SECOND, waiter).await.unwrap().unwrap().unwrap().release().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn waiter_without_a_limit_outlasts_a_full_server() {
    let store = Watched::new(MemoryStore::new());
    store.seen.is_full.store(true, Ordering::SeqCst);
    let lock = store.locks().lock("a").ttl(10 * SECOND);
    assert_eq!(lock.clone().wait(SECOND).acquire().await.unwrap_err().kind(), ErrorKind::Unavailable);
    let waiter = tokio::spawn(lock.acquire());
    sleep(100 * SECOND).await;
    assert!(store.calls(Call::Request) < 40, "{} requests", store.calls(Call::Request));
    store.seen.is_full.store(false, Ordering::SeqCst);
    assert!(waiter.await.unwrap().unwrap().is_valid());
}

#[tokio::test(start_paused = true)]
async fn long_leased_entries_are_bounded_and_refreshed_rarely() {
    let store = Watched::new(MemoryStore::new());
    *store.seen.leased_entries.lock().unwrap() = Some(20 * SECOND);
    let locks = store.locks();
    let holder = locks.lock("a").acquire().await.unwrap();
    let cycle = async |lock: Lock| lock.acquire().await.unwrap().release().await.unwrap();
    let waiters: Vec<_> = (0..100).map(|_| tokio::spawn(cycle(locks.lock("a")))).collect();
    sleep(19 * SECOND).await;
    assert_eq!(locks.waiters_in(Space::Locks, "a").await.unwrap().len(), 64);
    assert_eq!(store.calls(Call::Request), 1 + 64);
    holder.release().await.unwrap();
    let released = Instant::now();
    for waiter in waiters {
        waiter.await.unwrap();
    }
    assert!(released.elapsed() < SECOND);
}

#[tokio::test(start_paused = true)]
async fn denial_fails_newcomers_at_once_and_waiters_after_its_limit() {
    for (denied_for, is_served) in [(20 * SECOND, true), (60 * SECOND, false)] {
        let store = Watched::new(MemoryStore::new());
        let lock = store.locks().lock("a").ttl(30 * SECOND);
        let holder = lock.acquire().await.unwrap();
        let waiter = tokio::spawn(lock.acquire());
        sleep(SECOND).await;
        store.seen.is_denied.store(true, Ordering::SeqCst);
        let started = Instant::now();
        assert_eq!(lock.acquire().await.unwrap_err().kind(), ErrorKind::Denied);
        assert!(started.elapsed().is_zero());
        holder.release().await.unwrap();
        sleep(denied_for).await;
        store.seen.is_denied.store(false, Ordering::SeqCst);
        assert_eq!(waiter.await.unwrap().err().map(|error| error.kind()), (!is_served).then_some(ErrorKind::Denied));
    }
}
