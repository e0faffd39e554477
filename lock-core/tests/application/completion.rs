//! Work that cannot be cancelled keeps its lock or pass until it has ended.

use std::panic::AssertUnwindSafe;
use std::sync::mpsc;

use futures_util::FutureExt as _;
use lock_core::*;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use crate::application::{SECOND, is_free, processes};

/// Blocking work, a signal that it has started, and a sender that ends it when dropped.
fn blocking_work() -> (impl FnOnce() + Send, oneshot::Receiver<()>, mpsc::Sender<()>) {
    let ((start, started), (finish, finished)) = (oneshot::channel(), mpsc::channel());
    let work = move || {
        start.send(()).unwrap();
        finished.recv().unwrap_err();
    };
    (work, started, finish)
}

async fn drop_once_started(caller: impl Future, started: oneshot::Receiver<()>) {
    tokio::select! {
        _ = caller => panic!("the work ended early"),
        started = started => started.unwrap(),
    }
}

fn name_and_tokens() -> (LockName, FencingToken, FencingToken) {
    let realm = Realm::fresh("test");
    (LockName::new("ledger").unwrap(), FencingToken::new(realm.clone(), 1), FencingToken::new(realm, 2))
}

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

#[tokio::test(start_paused = true)]
async fn dropped_caller_leaves_the_lock_held_and_close_waits_for_the_work() {
    let (here, there) = processes();
    let work = here.lock("a").run_to_completion(|_| sleep(600 * SECOND));
    timeout(SECOND, work).await.unwrap_err();
    let closing = tokio::spawn(async move { here.close().await });
    sleep(590 * SECOND).await;
    assert!(!is_free(&there, "a").await && !closing.is_finished());
    closing.await.unwrap();
    assert!(is_free(&there, "a").await);
}

#[tokio::test(start_paused = true)]
async fn caller_dropped_while_waiting_never_starts_the_work() {
    let (here, there) = processes();
    let (held, (start, started)) = (there.lock("a").acquire().await.unwrap(), oneshot::channel());
    timeout(SECOND, here.lock("a").run_to_completion(async |_| start.send(()))).await.unwrap_err();
    held.release().await.unwrap();
    started.await.unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn lost_lease_does_not_cancel_the_work() {
    let (report, reported) = oneshot::channel();
    let ended = processes().0.lock("a").at_most(SECOND).run_to_completion(async |guard| {
        sleep(5 * SECOND).await;
        report.send(guard.is_valid())
    });
    assert!(ended.await.unwrap_err().work_finished());
    assert_eq!(reported.await, Ok(false));
}

#[tokio::test(start_paused = true)]
async fn loss_carries_the_output_of_every_form() {
    let (locks, _) = processes();
    let work = || sleep(5 * SECOND).map(|()| Ok::<u32, ()>(7));
    let limited = |lock: Lock<FencedGuard>| lock.at_most(SECOND);
    for ended in [
        limited(locks.lock("a")).run_to_completion(move |_| work()).await,
        locks.semaphore("b", 2).at_most(SECOND).run_to_completion(move |_| work()).await,
        locks.rw_lock("c").at_most(SECOND).run_read_to_completion(move |_| work()).await,
        locks.rw_lock("d").at_most(SECOND).run_write_to_completion(move |_| work()).await,
        locks.all(["e", "f"]).each(limited).run_to_completion(move |_| work()).await,
        locks.any_of(["g", "h"]).each(limited).run_to_completion(move |_| work()).await,
    ] {
        assert_eq!(ended.as_ref().unwrap_err().kind(), ErrorKind::Lost);
        assert_eq!(ended.or_else(Error::into_output).unwrap(), Ok(7));
    }
    let ran = limited(locks.lock("job")).once_for("today").run_to_completion(move |_| work()).await;
    assert_eq!(ran.as_ref().unwrap_err().kind(), ErrorKind::Lost);
    assert_eq!(ran.or_else(Error::into_output).unwrap(), MaybeRan::Ran(Ok(7)));
}

#[tokio::test(start_paused = true)]
async fn loss_that_only_the_release_shows_carries_the_output_once() {
    let (here, there) = processes();
    let ended = here.lock("a").run_to_completion(async move |_| {
        crate::fixture::break_now(&there.unfenced(), "a").await;
        7_u32
    });
    let error = ended.await.unwrap_err().into_output::<String>().unwrap_err();
    assert_eq!(error.clone().into_output::<u32>().unwrap(), 7);
    assert!(error.into_output::<u32>().unwrap_err().work_finished());
}

#[tokio::test(start_paused = true)]
async fn panic_frees_the_lock_or_pass_and_reaches_the_caller() {
    let ((here, there), fence, (name, token, _)) = (processes(), Fence::in_memory(), name_and_tokens());
    let callers = [
        here.lock("a").run_to_completion(async |_| panic!("broken")).boxed(),
        fence.write_to_completion(&name, &token, async { panic!("broken") }).boxed(),
        fence.write_blocking::<(), _>(&name, &token, || panic!("broken")).boxed(),
    ];
    for caller in callers {
        let panic = AssertUnwindSafe(caller).catch_unwind().await.unwrap_err();
        assert_eq!(panic.downcast_ref(), Some(&"broken"));
        assert!(is_free(&there, "a").await && fence.enter(&name, &token).now_or_never().is_some());
    }
}

#[tokio::test]
async fn dropped_caller_leaves_the_pass_held_until_the_write_ends() {
    for in_task in [false, true] {
        let ((work, started, finish), (name, old, new)) = (blocking_work(), name_and_tokens());
        let fence = Fence::in_memory();
        let caller = if in_task {
            fence.write_to_completion(&name, &old, async { spawn_blocking(work).await.unwrap() }).boxed()
        } else {
            fence.write_blocking(&name, &old, work).boxed()
        };
        drop_once_started(caller, started).await;
        tokio::task::yield_now().await;
        assert!(fence.enter(&name, &new).now_or_never().is_none(), "a later holder entered during the write");
        drop(finish);
        drop(fence.enter(&name, &new).await.unwrap());
    }
}

#[tokio::test]
async fn stale_token_never_starts_the_write() {
    let (fence, (name, old, new)) = (Fence::in_memory(), name_and_tokens());
    fence.raise(&name, &new).unwrap();
    let blocking = fence.write_blocking::<(), _>(&name, &old, || panic!("it wrote")).await;
    let spawned: Result<()> = fence.write_to_completion(&name, &old, async { panic!("it wrote") }).await;
    assert_eq!([blocking.unwrap_err().kind(), spawned.unwrap_err().kind()], [ErrorKind::Fenced; 2]);
}

#[test]
fn runtime_shutdown_frees_neither_lock_nor_pass_under_blocking_work() {
    let ((here, _), fence, (name, old, new)) = (processes(), Fence::in_memory(), name_and_tokens());
    let ((write, writing, _finish_write), (work, working, _finish_work)) = (blocking_work(), blocking_work());
    let (report, reported) = mpsc::channel();
    let application = runtime();
    application.block_on(async {
        drop_once_started(fence.write_to_completion(&name, &old, async { spawn_blocking(write).await }), writing).await;
        let caller = here.lock("a").run_to_completion(async move |guard| {
            report.send(guard.validity()).unwrap();
            spawn_blocking(work).await
        });
        drop_once_started(caller, working).await;
    });
    application.shutdown_background();
    assert!(reported.recv().unwrap().is_valid());
    assert!(fence.enter(&name, &new).now_or_never().is_none());
}

#[test]
fn work_is_refused_outside_a_runtime() {
    let refused = processes().0.lock("a").run_to_completion(async |_| ()).now_or_never().unwrap();
    assert_eq!(refused.unwrap_err().kind(), ErrorKind::InvalidConfig);
}
