//! Where a call re-enters, and where it is an ordinary call.

use std::convert::Infallible;

use lock_core::testing::{Call, TestStore};
use lock_core::*;
use tokio::task::LocalSet;
use tokio::time::sleep;

use super::{NAME, enters, started};
use crate::application::{SECOND, is_free, processes};

#[tokio::test(start_paused = true)]
async fn reentry_has_the_same_lease_and_asks_the_store_nothing() {
    let store = TestStore::new();
    let locks = store.locks();
    let calls = || [Call::Request, Call::Renew, Call::Release, Call::ReadRuns].map(|call| store.calls(call));
    let work = async |outer: &FencedGuard| {
        let before = calls();
        let lock = locks.clone().lock(NAME).reentrant();
        let inner = lock.run(async |inner| (inner.holder(), inner.token().clone())).await.unwrap();
        assert_eq!(inner, (outer.holder(), outer.token().clone()));
        sleep(SECOND).await;
        assert_eq!(calls(), before);
        assert!(!is_free(&locks, NAME).await);
    };
    locks.lock(NAME).run(work).await.unwrap();
    assert!(is_free(&locks, NAME).await);
}

#[tokio::test(start_paused = true)]
async fn every_form_of_work_can_be_reentered() {
    let (locks, _) = processes();
    let lock = locks.lock(NAME);
    let work = || {
        let locks = locks.clone();
        async move { enters(&locks).await }
    };
    assert!(lock.run(async |_| work().await).await.unwrap());
    assert_eq!(lock.run_or_skip(async |_| work().await).await.unwrap(), MaybeRan::Ran(true));
    assert!(lock.run_owned(|_| work()).await.unwrap());
    let owned = work();
    assert!(lock.run_to_completion(|_| owned).await.unwrap());
    assert!(lock.reentrant().run(async |_| work().await).await.unwrap());
    assert!(locks.rw_lock(NAME).run_write_owned(|_| work()).await.unwrap());
    assert!(locks.all(["a", NAME, "z"]).run_owned(|_| work()).await.unwrap());
    assert!(locks.any_of([NAME]).run_owned(|_| work()).await.unwrap());
    assert!(locks.election(NAME).lead("me", |_| work()).await.unwrap());
    assert!(locks.election(NAME).lead_with("me", async |_| work().await).await.unwrap());
    assert!(lock.run_owned(|_| locks.lock("other").run_owned(|_| work())).await.unwrap().unwrap());
    let ran = lock.once_for("today").run_once(async |_| Ok::<_, Infallible>(work().await)).await;
    assert_eq!(ran.unwrap(), MaybeRan::Ran(Ok(true)));
}

#[tokio::test(start_paused = true)]
async fn inner_guard_shares_the_abandonment_mark() {
    let (locks, _) = processes();
    let lock = locks.lock(NAME).detect_abandonment();
    let inner = locks.lock(NAME).reentrant();
    lock.run_owned(|_| inner.run(async |guard| guard.mark_abandoned())).await.unwrap().unwrap();
    let sees_mark = lock.run_owned(|_| inner.run(async |guard| guard.abandoned_by().is_some())).await;
    assert!(sees_mark.unwrap().unwrap());
}

#[tokio::test(start_paused = true)]
async fn first_poll_decides() {
    let (locks, _) = processes();
    let lock = locks.lock(NAME).reentrant();
    let created_outside = lock.run(async |guard| guard.holder());
    let work = async |outer: &FencedGuard| {
        assert_eq!(created_outside.await.unwrap(), outer.holder());
        (outer.holder(), lock.run(async |guard| guard.holder()))
    };
    let (outer, created_inside) = locks.lock(NAME).run(work).await.unwrap();
    assert_ne!(created_inside.await.unwrap(), outer);
}

#[tokio::test(start_paused = true)]
async fn other_handles_and_tasks_do_not_reenter() {
    let (locks, other) = processes();
    let in_task = || {
        let locks = locks.clone();
        async move { enters(&locks).await }
    };
    let work = async |_: &FencedGuard| {
        assert!(!enters(&other).await);
        assert!(!tokio::spawn(in_task()).await.unwrap());
        let local = LocalSet::new();
        assert!(!local.run_until(local.spawn_local(in_task())).await.unwrap());
        assert!(local.run_until(enters(&locks)).await);
    };
    locks.lock(NAME).run(work).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn future_beside_the_work_does_not_reenter() {
    let (locks, _) = processes();
    let work = started(locks.lock(NAME).run_owned(|_| sleep(SECOND))).await;
    assert!(!enters(&locks).await);
    work.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn while_held_neither_allows_nor_hides_a_reentry() {
    let (locks, _) = processes();
    let guard = locks.lock(NAME).acquire().await.unwrap();
    assert!(!enters(&locks).await);
    assert!(!guard.while_held(enters(&locks)).await.unwrap());
    guard.release().await.unwrap();
    assert!(locks.lock(NAME).run(async |guard| guard.while_held(enters(&locks)).await).await.unwrap().unwrap());
}

#[tokio::test(start_paused = true)]
async fn permit_or_another_name_is_not_reentered() {
    let (locks, other) = processes();
    let _held = other.lock(NAME).acquire().await.unwrap();
    assert!(!locks.semaphore(NAME, 1).run_owned(|_| enters(&locks)).await.unwrap());
    assert!(!locks.any_of([NAME, "other"]).run_owned(|_| enters(&locks)).await.unwrap());
}
