//! Refusals that name a waiter, and the eviction of waiters.

use lock_core::*;
use tokio::time::sleep;

use crate::engine::watched::{SECOND, Watched};

#[tokio::test(start_paused = true)]
async fn refusal_of_a_reader_names_the_waiting_writer() {
    for store in [Watched::polled(MemoryStore::new()), Watched::new(MemoryStore::new())] {
        let locks = store.locks();
        let reader = locks.rw_lock("a").read().await.unwrap();
        let writer = tokio::spawn(locks.rw_lock("a").write());
        sleep(SECOND).await;
        // Without a queue in the store, the first waits in the writer's process, and the second meets its mark.
        for locks in [locks.clone(), store.locks()] {
            let error = locks.rw_lock("a").wait(SECOND).read().await.unwrap_err();
            let by = error.held_by().unwrap();
            assert!(by.waiting && by.share == Share::Write, "{by:?}");
            assert!(error.to_string().starts_with("\"a\" is reserved for "), "{error}");
            let error = locks.rw_lock("a").wait(SECOND).write().await.unwrap_err();
            assert!(error.to_string().starts_with("\"a\" is held by "), "{error}");
        }
        drop(reader);
        assert!(writer.await.unwrap().is_ok());
    }
}

#[tokio::test(start_paused = true)]
async fn evicted_waiter_fails_at_once_and_admits_those_behind_it() {
    for memory in [MemoryStore::new(), MemoryStore::with_sessions(Clock::system())] {
        let locks = Watched::new(memory).locks();
        let _reader = locks.rw_lock("a").read().await.unwrap();
        let writer = tokio::spawn(locks.rw_lock("a").write());
        sleep(SECOND).await;
        let behind = tokio::spawn(locks.rw_lock("a").read());
        sleep(SECOND).await;
        let waiters = locks.waiters_in(Space::Locks, "a").await.unwrap();
        let eviction = locks.break_lock("a", &waiters[0], BreakMode::Revoke).await.unwrap().unwrap();
        assert!(eviction.evicted.waiting && eviction.token.is_none() && eviction.free_in.is_zero());
        sleep(SECOND).await;
        assert!(writer.is_finished() && behind.is_finished());
        let error = writer.await.unwrap().unwrap_err();
        assert!(error.kind() == ErrorKind::Contended && !error.is_retryable(), "{error:?}");

        let _behind = behind.await.unwrap().unwrap();
        assert!(locks.break_lock("a", &waiters[1], BreakMode::Now).await.unwrap().is_none());
        assert_eq!(locks.inspect("a").await.unwrap().len(), 2, "a former waiter keeps its lease");
    }
}

#[tokio::test(start_paused = true)]
async fn evicted_waiter_withdraws_before_it_fails() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    let _holder = locks.lock("a").acquire().await.unwrap();
    let waiter = tokio::spawn(store.locks().lock("a").acquire());
    sleep(SECOND).await;
    *store.seen.release_time.lock().unwrap() = SECOND;
    let seen = locks.waiters_in(Space::Locks, "a").await.unwrap().remove(0);
    locks.break_lock("a", &seen, BreakMode::Revoke).await.unwrap().unwrap();
    let evicted = tokio::time::Instant::now();
    assert_eq!(waiter.await.unwrap().unwrap_err().kind(), ErrorKind::Contended);
    assert!(evicted.elapsed() >= SECOND, "the wait ended after {:?}, before its withdrawal", evicted.elapsed());
}
