//! The warnings of work that waits for itself.

use std::time::Duration;

use futures_util::future::{BoxFuture, try_join_all};
use futures_util::{FutureExt as _, StreamExt as _, stream};
use lock_core::*;
use tokio::time::{sleep, timeout};

use super::{NAME, started};
use crate::application::{SECOND, processes};
use crate::events::logged;

const TTL: Duration = Duration::from_secs(30);

/// The warnings that name the lock.
fn warnings(what: impl AsyncFnOnce(FencedLocks)) -> Vec<String> {
    let log = logged(tracing::Level::WARN, async { what(processes().0).await });
    log.lines().filter(|line| line.contains(NAME)).map(str::to_owned).collect()
}

#[track_caller]
fn assert_each_contains(warnings: &[String], texts: &[&str]) {
    assert_eq!(warnings.len(), texts.len(), "{warnings:#?}");
    for (warning, text) in warnings.iter().zip(texts) {
        assert!(warning.contains(text), "no {text:?} in {warning}");
    }
}

async fn reenter(locks: FencedLocks, time: Duration) -> Result<()> {
    locks.lock(NAME).reentrant().run(async |_| sleep(time).await).await
}

/// Awaits a task that holds a permit and locks the name.
fn under_permit(locks: FencedLocks) -> BoxFuture<'static, ()> {
    locks.semaphore("payments", 3).run_to_completion(|_| reenter(locks, SECOND)).map(drop).boxed()
}

fn under_two_tasks(locks: FencedLocks) -> BoxFuture<'static, ()> {
    locks.lock("other").run_to_completion(|_| under_permit(locks)).map(drop).boxed()
}

fn in_fenced_write(locks: FencedLocks) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let guard = locks.lock("other").acquire().await.unwrap();
        let _ = Fence::in_memory().write_to_completion(guard.name(), guard.token(), reenter(locks, SECOND)).await;
    })
}

fn in_repeated_job(locks: FencedLocks) -> BoxFuture<'static, ()> {
    let job = locks.lock("job").once_per(SECOND.try_into().unwrap());
    job.repeat(move |_| reenter(locks.clone(), SECOND)).map(drop).boxed()
}

/// Expects that `hung` warns once, about a TTL after its start.
#[track_caller]
fn assert_warns_after_a_ttl(text: &str, hung: impl Fn(FencedLocks) -> BoxFuture<'static, ()>) {
    let warnings_within = |time| warnings(async |locks| assert!(timeout(time, hung(locks)).await.is_err()));
    assert_each_contains(&warnings_within(TTL - SECOND), &[]);
    assert_each_contains(&warnings_within(TTL * 3 / 2), &[text]);
    assert_each_contains(&warnings_within(TTL * 10), &[text]);
}

#[test]
fn task_that_waits_for_its_callers_lock_warns() {
    const TEXT: &str = "another task cannot re-enter";
    for work in [under_permit, under_two_tasks, in_fenced_write, in_repeated_job] {
        assert_warns_after_a_ttl(TEXT, |locks| locks.lock(NAME).run_owned(move |_| work(locks)).map(drop).boxed());
        assert_warns_after_a_ttl(TEXT, |locks| {
            locks.election(NAME).lead_owned("me", move |_| work(locks.clone())).map(drop).boxed()
        });
        assert_warns_after_a_ttl(TEXT, |locks| {
            Box::pin(async move {
                let _guard = locks.lock(NAME).acquire().await.unwrap();
                work(locks).await;
            })
        });
    }
}

#[test]
fn task_that_the_holder_does_not_await_does_not_warn() {
    let warnings = warnings(async |locks| {
        let work = async {
            timeout(SECOND, under_two_tasks(locks.clone())).await.unwrap_err();
            sleep(3 * TTL).await;
        };
        let (held, ()) = tokio::join!(locks.lock(NAME).run_owned(|_| work), under_permit(locks.clone()));
        held.unwrap();
    });
    assert_each_contains(&warnings, &[]);
}

#[test]
fn turn_that_does_not_begin_warns_once() {
    assert_warns_after_a_ttl("no longer polled", |locks| {
        let lock = locks.lock(NAME);
        let first = stream::repeat(locks.clone()).map(|locks| reenter(locks, SECOND / 100)).buffer_unordered(8);
        let second = first.map(move |_| reenter(locks.clone(), SECOND / 100)).buffer_unordered(4);
        lock.run_owned(|_| second.count()).map(drop).boxed()
    });
}

#[test]
fn slow_work_does_not_warn() {
    let warnings = warnings(async |locks| {
        let slow = || reenter(locks.clone(), 3 * TTL);
        let work = async {
            try_join_all([slow(), slow(), slow()]).await.unwrap();

            // The enclosing work pauses between two turns, and then polls the last waiter first.
            let [first, second, third] = [started(slow()).await, started(slow()).await, started(slow()).await];
            first.await.unwrap();
            sleep(3 * TTL).await;
            try_join_all([third, second]).await.unwrap();
        };
        locks.lock(NAME).run_owned(|_| work).await.unwrap();
    });
    assert_each_contains(&warnings, &[]);
}
