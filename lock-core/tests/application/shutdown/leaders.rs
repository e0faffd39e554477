//! One procedure stops a leader and a standby.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use lock_core::testing::TestStore;
use lock_core::*;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::{GRACE, seconds};
use crate::application::{SECOND, is_free, processes};

/// Leads in steps of three seconds until the shutdown, and returns their number.
async fn start_replica(locks: &FencedLocks) -> JoinHandle<Result<u32>> {
    async fn work(locks: FencedLocks) -> u32 {
        let mut steps = 0;
        while !locks.is_shutting_down() {
            sleep(3 * SECOND).await;
            locks.lock("step").run(async |_| steps += 1).await.unwrap();
        }
        steps
    }
    let shared = locks.clone();
    let task = tokio::spawn(locks.election("a").lead_owned("me", move |_| work(shared.clone())));
    sleep(SECOND).await;
    task
}

async fn waiters(locks: &FencedLocks) -> usize {
    locks.waiters_in(Space::Locks, "a").await.unwrap().len()
}

#[tokio::test(start_paused = true)]
async fn standby_ends_at_once_and_leader_finishes_its_step() {
    let (here, there) = processes();
    let leader = start_replica(&here).await;
    let standby = start_replica(&there).await;

    assert_eq!(seconds(there.shutdown(GRACE)).await, 0);
    assert_eq!(standby.await.unwrap().unwrap_err().kind(), ErrorKind::Closed);
    assert_eq!(waiters(&here).await, 0);

    assert_eq!(seconds(here.shutdown(GRACE)).await, 1);
    assert!(is_free(&there, "a").await);
    assert_eq!(leader.await.unwrap().unwrap(), 1);
}

#[tokio::test(start_paused = true)]
async fn leader_that_ignores_the_shutdown_is_cancelled_after_the_grace_period() {
    let (here, there) = processes();
    let leader = tokio::spawn(here.election("a").lead_owned("me", |_| pending::<()>()));
    sleep(SECOND).await;
    assert_eq!(seconds(here.shutdown(GRACE)).await, 60);
    assert!(is_free(&there, "a").await);
    let error = leader.await.unwrap().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Closed);
    assert!(error.may_have_taken_effect() && !error.work_finished(), "{error}");
}

#[tokio::test(start_paused = true)]
async fn campaigns_end_while_other_work_drains() {
    let (here, there) = processes();
    let _leader = there.election("a").campaign("other").await.unwrap();
    let mut unpolled = Box::pin(here.election("a").lead_owned("me", async |_| ()));
    timeout(SECOND, &mut unpolled).await.unwrap_err();
    let campaign = tokio::spawn(here.election("a").campaign("me"));
    let _work = here.lock("work").acquire().await.unwrap();

    timeout(SECOND, here.shutdown(GRACE)).await.unwrap_err();
    assert_eq!(waiters(&there).await, 0);
    assert!(campaign.is_finished());
    assert_eq!(campaign.await.unwrap().unwrap_err().kind(), ErrorKind::Closed);
    assert_eq!(unpolled.await.unwrap_err().to_string(), "this lock handle is shutting down");
    assert_eq!(here.election("free").try_campaign("me").await.unwrap_err().kind(), ErrorKind::Closed);
}

#[tokio::test(start_paused = true)]
async fn leader_that_loses_its_lease_while_draining_does_not_campaign_again() {
    let store = TestStore::new();
    let locks = store.locks();
    let leader = tokio::spawn(locks.election("a").lead_owned("me", |_| pending::<()>()));
    let _work = locks.lock("work").acquire().await.unwrap();
    sleep(SECOND).await;
    timeout(SECOND, locks.shutdown(GRACE)).await.unwrap_err();
    assert!(store.lose("a", LossReason::NotHeld));
    let ended = timeout(SECOND, leader).await.unwrap().unwrap();
    assert_eq!(ended.unwrap_err().kind(), ErrorKind::Closed);
}

#[tokio::test(start_paused = true)]
async fn unpolled_leader_is_resigned_and_its_work_never_continues() {
    for closes in [true, false] {
        let (here, there) = processes();
        let steps = Arc::new(AtomicU32::new(0));
        let election = here.election("a");
        let mut leading = Box::pin(election.lead_with("me", async |_| {
            sleep(2 * SECOND).await;
            steps.fetch_add(1, Ordering::SeqCst);
        }));
        timeout(SECOND, &mut leading).await.unwrap_err();
        if closes {
            assert_eq!(seconds(here.close()).await, 0);
        } else {
            assert_eq!(seconds(here.shutdown(GRACE)).await, 60);
        }
        assert!(is_free(&there, "a").await);
        sleep(2 * SECOND).await;
        assert_eq!(leading.await.unwrap_err().kind(), ErrorKind::Closed);
        assert_eq!(steps.load(Ordering::SeqCst), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn close_withdraws_an_unpolled_standby_at_once() {
    let (here, there) = processes();
    let _leader = there.election("a").campaign("other").await.unwrap();
    let mut standby = Box::pin(here.election("a").lead_owned("me", async |_| ()));
    timeout(SECOND, &mut standby).await.unwrap_err();
    assert_eq!(waiters(&there).await, 1);
    assert_eq!(seconds(here.close()).await, 0);
    assert_eq!(waiters(&there).await, 0);
    assert_eq!(standby.await.unwrap_err().kind(), ErrorKind::Closed);
}

#[tokio::test]
async fn close_does_not_resign_a_leader_during_a_step() {
    let locks = Locks::builder(MemoryStore::new()).call_timeout(SECOND / 10).build();
    let (start, started) = std::sync::mpsc::channel();
    let (finish, finished) = std::sync::mpsc::channel::<()>();
    let election = locks.election("a");
    let leader = std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(election.lead_with("me", async |leader| {
            start.send(()).unwrap();
            finished.recv().unwrap_err();
            leader.is_valid()
        }))
    });
    started.recv().unwrap();
    locks.close().await;
    drop(finish);
    assert!(leader.join().unwrap().unwrap());
}
