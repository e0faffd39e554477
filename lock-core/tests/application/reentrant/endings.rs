//! Inner work ends with what encloses it.

use std::cell::Cell;
use std::future::pending;
use std::panic::AssertUnwindSafe;

use futures_util::FutureExt as _;
use lock_core::testing::{Call, TestStore};
use lock_core::*;
use tokio::time::{Instant, sleep, timeout};
use tokio::{join, try_join};

use super::{NAME, enters, started};
use crate::application::{SECOND, is_free, processes};

/// Re-enters with work that must be stopped within a minute.
async fn long_reentry(locks: FencedLocks) -> Error {
    let work = async |_: &FencedGuard| {
        sleep(60 * SECOND).await;
        panic!("the inner work was polled again");
    };
    locks.lock(NAME).reentrant().run(work).await.unwrap_err()
}

#[tokio::test(start_paused = true)]
async fn reentries_that_outlive_the_lease_fail_and_do_not_acquire() {
    let store = TestStore::new();
    let locks = store.locks();
    let work = async { [started(long_reentry(locks.clone())).await, started(long_reentry(locks.clone())).await] };
    let [running, waiting] = locks.lock(NAME).run_owned(|_| work).await.unwrap();
    assert!(is_free(&locks, NAME).await);
    sleep(90 * SECOND).await;

    let error = waiting.await;
    assert!(error.kind() == ErrorKind::Lost && !error.may_have_taken_effect(), "{error}");
    let error = running.await;
    assert!(error.kind() == ErrorKind::Lost && error.may_have_taken_effect(), "{error}");
    assert_eq!(store.calls(Call::Request), 1);
}

#[tokio::test(start_paused = true)]
async fn end_of_any_enclosing_level_wakes_reentries_in_other_tasks() {
    let (locks, _) = processes();
    let lock = locks.lock(NAME).reentrant();
    let work = async |_: &FencedGuard| {
        let mut tasks = Vec::new();
        // This level outlives the one around it, and is never polled again.
        let stalled = lock.run(async |_| {
            for _ in 0..2 {
                tasks.push(tokio::spawn(started(long_reentry(locks.clone())).await));
            }
            pending::<()>().await;
        });
        let mut kept = None;
        let ending = async |_: &FencedGuard| {
            kept = Some(started(stalled).await);
            sleep(SECOND).await;
        };
        lock.run(ending).await.unwrap();
        assert!(enters(&locks).await);
        sleep(SECOND).await;
        drop(kept);
        for task in tasks {
            assert!(task.is_finished());
            let error = task.await.unwrap();
            assert_eq!(error.kind(), ErrorKind::Lost);
            assert!(error.to_string().contains("the work that this call re-entered has ended"), "{error}");
        }
    };
    lock.run(work).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn loss_stops_reentries_of_work_that_runs_to_completion() {
    let store = TestStore::new();
    let locks = store.locks();
    let lock = locks.lock(NAME);
    let work = async move {
        let running = started(long_reentry(locks.clone())).await;
        assert!(store.lose(NAME, LossReason::NotHeld));
        let skipping = locks.lock(NAME).reentrant().run_or_skip(async |_| {}).await;
        assert_eq!(skipping.unwrap_err().loss(), Some(LossReason::NotHeld));
        assert_eq!(running.await.loss(), Some(LossReason::NotHeld));
        assert_eq!(long_reentry(locks).await.loss(), Some(LossReason::NotHeld));
    };
    assert!(lock.run_to_completion(|_| work).await.unwrap_err().work_finished());
}

#[tokio::test(start_paused = true)]
async fn cancelled_reentry_keeps_its_turn_until_its_work_is_dropped() {
    struct EntersOnDrop<'a>(&'a FencedLocks, &'a Cell<Option<bool>>);
    impl Drop for EntersOnDrop<'_> {
        fn drop(&mut self) {
            self.1.set(enters(self.0).now_or_never());
        }
    }
    let (locks, _) = processes();
    let lock = locks.lock(NAME).reentrant();
    let entered = Cell::new(None);
    let inner = lock.run(async |_| {
        let _probe = EntersOnDrop(&locks, &entered);
        pending::<()>().await;
    });
    let work = async |_: &FencedGuard| {
        timeout(SECOND, inner).await.unwrap_err();
        assert_eq!(entered.get(), Some(false));
        sleep(SECOND).await;
        assert!(enters(&locks).await && !is_free(&locks, NAME).await);
    };
    lock.run(work).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn panic_ends_the_turn_and_reaches_the_enclosing_work() {
    let (locks, other) = processes();
    let lock = locks.lock(NAME).reentrant();
    let panics = async || lock.run(async |_| panic!("in the inner work")).await;
    let catches = async |_: &FencedGuard| {
        assert!(AssertUnwindSafe(panics()).catch_unwind().await.is_err());
        assert!(enters(&locks).await && !is_free(&locks, NAME).await);
    };
    lock.run(catches).await.unwrap();

    assert!(AssertUnwindSafe(lock.run(async |_| panics().await)).catch_unwind().await.is_err());
    let _held = other.lock(NAME).try_acquire().await.unwrap().unwrap();
    assert!(!enters(&locks).await);
}

#[tokio::test(start_paused = true)]
async fn shutdown_allows_reentries_until_its_grace_period_ends() {
    let (locks, other) = processes();
    let handle = locks.clone();
    let work = async move {
        sleep(2 * SECOND).await;
        assert!(handle.is_shutting_down() && enters(&handle).await);
        let lock = handle.lock(NAME).reentrant();
        let running = lock.run(async |_| lock.run(async |_| sleep(100 * SECOND).await).await);
        running.await.unwrap().unwrap();
        long_reentry(handle.clone()).await
    };
    let task = tokio::spawn(locks.lock(NAME).run_to_completion(|_| work));
    sleep(SECOND).await;
    locks.shutdown(10 * SECOND).await;
    sleep(60 * SECOND).await;
    assert!(!is_free(&other, NAME).await, "the lock was released under a running re-entry");

    let refused = task.await.unwrap().unwrap();
    assert!(refused.loss() == Some(LossReason::ShutDown) && !refused.may_have_taken_effect(), "{refused}");
    assert!(is_free(&other, NAME).await);
}

/// Ends the grace period of a shutdown two seconds from now.
async fn shut_down_soon(locks: &FencedLocks) {
    sleep(SECOND).await;
    locks.shutdown(SECOND).await;
}

#[tokio::test(start_paused = true)]
async fn shutdown_cancels_a_reentry_together_with_cancellable_work() {
    let (locks, other) = processes();
    let work = locks.lock(NAME).run_owned(|_| long_reentry(locks.clone()));
    let (ended, ()) = join!(work, shut_down_soon(&locks));
    assert_eq!(ended.unwrap_err().loss(), Some(LossReason::ShutDown));
    assert!(is_free(&other, NAME).await);
}

#[tokio::test(start_paused = true)]
async fn waiting_reentry_learns_of_a_shutdown_only_at_its_turn() {
    let (locks, _) = processes();
    let lock = locks.lock(NAME).reentrant();
    let start = Instant::now();
    let work = async move {
        let running = lock.run(async |_| sleep(60 * SECOND).await);
        let waiting = lock.run(async |_| {});
        try_join!(running, waiting).unwrap_err()
    };
    let (ended, ()) = join!(locks.lock(NAME).run_to_completion(|_| work), shut_down_soon(&locks));
    let error = ended.unwrap();
    assert!(error.loss() == Some(LossReason::ShutDown) && !error.may_have_taken_effect(), "{error}");
    assert_eq!(start.elapsed().as_secs(), 60);
}

#[tokio::test(start_paused = true)]
async fn loss_after_the_grace_period_stops_running_and_waiting_reentries() {
    let store = TestStore::new();
    let locks = store.locks();
    let handle = locks.clone();
    let start = Instant::now();
    let work = async move {
        let (running, waiting) = join!(long_reentry(handle.clone()), long_reentry(handle));
        assert_eq!([running.loss(), waiting.loss()], [Some(LossReason::NotHeld); 2]);
        assert_eq!(start.elapsed().as_secs(), 20);
    };
    let lose = async {
        sleep(20 * SECOND).await;
        assert!(store.lose(NAME, LossReason::NotHeld));
    };
    let (ended, (), ()) = join!(locks.lock(NAME).run_to_completion(|_| work), shut_down_soon(&locks), lose);
    assert!(ended.unwrap_err().work_finished());
}
