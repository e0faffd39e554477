//! What happens to each kind of work, during the grace period and after it.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt as _;
use lock_core::*;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::{GRACE, seconds};
use crate::application::{SECOND, is_free, processes};

/// Starts work in each form that can be cancelled. It needs `time` from the start of the shutdown, and a further lock.
fn start_each_form(locks: &FencedLocks, time: Duration) -> Vec<JoinHandle<Result<()>>> {
    let work = || {
        let locks = locks.clone();
        async move {
            locks.shutting_down().await;
            sleep(time).await;
            locks.lock("further").run(async |_| ()).await.unwrap();
        }
    };
    let borrowed = {
        let lock = locks.lock("run");
        let work = work();
        async move { lock.run(async move |_| work.await).await }
    };
    let guarded = {
        let lock = locks.lock("guard");
        let work = work();
        async move { Ok(lock.acquire().await?.while_held(work).await?) }
    };
    let [owned, permit, reader, set] = [work(), work(), work(), work()];
    let forms = [
        borrowed.boxed(),
        guarded.boxed(),
        locks.lock("owned").run_owned(|_| owned).boxed(),
        locks.semaphore("permit", 2).run_owned(|_| permit).boxed(),
        locks.rw_lock("reader").run_read_owned(|_| reader).boxed(),
        locks.all(["first", "second"]).run_owned(|_| set).boxed(),
    ];
    forms.into_iter().map(tokio::spawn).collect()
}

async fn held(locks: &FencedLocks) -> usize {
    let permits = locks.list_all().await.unwrap().permits;
    locks.list(None, 100).await.unwrap().len() + permits.len()
}

#[tokio::test(start_paused = true)]
async fn running_work_is_told_and_may_take_locks() {
    let (here, there) = processes();
    let tasks = start_each_form(&here, 45 * SECOND);
    sleep(SECOND).await;
    assert_eq!(held(&there).await, 7);
    assert_eq!(seconds(here.shutdown(GRACE)).await, 45);
    assert_eq!(held(&there).await, 0);
    for task in tasks {
        task.await.unwrap().unwrap();
    }
    assert_eq!(here.lock("late").acquire().await.unwrap_err().kind(), ErrorKind::Closed);
}

#[tokio::test(start_paused = true)]
async fn remaining_work_is_cancelled_and_released() {
    let (here, there) = processes();
    let tasks = start_each_form(&here, 2 * GRACE);
    sleep(SECOND).await;
    assert_eq!(seconds(here.shutdown(GRACE)).await, 60);
    assert_eq!(held(&there).await, 0);
    for task in tasks {
        assert_eq!(task.await.unwrap().unwrap_err().loss(), Some(LossReason::ShutDown));
    }
}

#[tokio::test(start_paused = true)]
async fn waiter_without_a_lock_does_not_delay_the_shutdown() {
    let (here, there) = processes();
    let _held = there.lock("a").acquire().await.unwrap();
    let waiter = tokio::spawn(here.lock("a").run_owned(async |_| ()));
    sleep(SECOND).await;
    assert_eq!(seconds(here.shutdown(GRACE)).await, 0);
    assert_eq!(waiter.await.unwrap().unwrap_err().kind(), ErrorKind::Closed);
}

#[tokio::test(start_paused = true)]
async fn loop_ends_between_two_locks() {
    let (here, _) = processes();
    let lock = here.lock("a");
    let worker = tokio::spawn(async move {
        loop {
            if let Err(error) = lock.run(async |_| sleep(3 * SECOND).await).await {
                return error;
            }
        }
    });
    sleep(SECOND).await;
    assert_eq!(seconds(here.shutdown(GRACE)).await, 2);
    assert_eq!(worker.await.unwrap().kind(), ErrorKind::Closed);
}

#[tokio::test(start_paused = true)]
async fn work_that_cannot_be_cancelled_keeps_its_lock_and_its_output() {
    let (here, there) = processes();
    let task = tokio::spawn(here.lock("a").run_to_completion(async |guard| {
        sleep(600 * SECOND).await;
        guard.check()
    }));
    sleep(SECOND).await;
    assert_eq!(seconds(here.shutdown(GRACE)).await, 65);
    sleep(500 * SECOND).await;
    assert!(!is_free(&there, "a").await);
    assert_eq!(task.await.unwrap().unwrap(), Err(LossReason::ShutDown));
    assert!(is_free(&there, "a").await);
}

#[tokio::test(start_paused = true)]
async fn guard_that_is_kept_reports_the_shutdown_and_stays_held() {
    let (here, there) = processes();
    let guard = here.lock("a").acquire().await.unwrap();
    assert_eq!(seconds(here.shutdown(GRACE)).await, 65);
    assert_eq!(guard.check(), Err(LossReason::ShutDown));
    assert_eq!(guard.remaining(), Duration::ZERO);
    sleep(600 * SECOND).await;
    assert!(!is_free(&there, "a").await);
    guard.release().await.unwrap();
    assert!(is_free(&there, "a").await);
}

#[tokio::test(start_paused = true)]
async fn cancelled_work_is_reported_to_the_next_holder() {
    let (here, there) = processes();
    tokio::spawn(here.lock("cut").detect_abandonment().run_owned(|_| pending::<()>()));
    tokio::spawn(here.lock("done").detect_abandonment().run_owned(|_| sleep(5 * SECOND)));
    sleep(SECOND).await;
    here.shutdown(GRACE).await;
    assert!(there.abandoned_by("cut").await.unwrap().is_some());
    assert!(there.abandoned_by("done").await.unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn fenced_write_is_awaited_after_its_caller_has_ended() {
    let (here, _) = processes();
    let (unrelated, _) = processes();
    let fence = Fence::in_memory();
    let guard = here.lock("a").acquire().await.unwrap();
    timeout(SECOND, fence.write_to_completion(guard.name(), guard.token(), sleep(10 * SECOND))).await.unwrap_err();
    drop(guard);
    assert_eq!(seconds(unrelated.shutdown(GRACE)).await, 0);
    assert_eq!(seconds(here.shutdown(GRACE)).await, 9);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn work_that_races_with_the_shutdown_finishes_or_never_starts() {
    for round in 0..500 {
        let locks = Locks::new(MemoryStore::new());
        let running = Arc::new(AtomicBool::new(false));
        let shared = running.clone();
        let task = tokio::spawn(locks.lock("a").run_owned(async move |_| {
            shared.store(true, Ordering::SeqCst);
            sleep(SECOND / 1000).await;
            shared.store(false, Ordering::SeqCst);
        }));
        // Varies which of the two comes first.
        for _ in 0..round * 20 {
            std::hint::spin_loop();
        }
        locks.shutdown(GRACE).await;
        assert!(!running.load(Ordering::SeqCst), "the work was cancelled or not awaited");
        if let Err(error) = task.await.unwrap() {
            assert_eq!(error.kind(), ErrorKind::Closed, "{error}");
        }
    }
}
