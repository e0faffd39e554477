//! A shutdown ends in bounded time, however it is called and whatever the store does.

use std::future::pending;
use std::time::Duration;

use lock_core::testing::{Call, Disturbance, TestStore};
use lock_core::*;
use tokio::time::{sleep, timeout};

use super::{GRACE, seconds};
use crate::application::{SECOND, is_free, processes};

async fn start_endless_work(locks: &FencedLocks) {
    tokio::spawn(locks.lock("a").run_owned(|_| pending::<()>()));
    sleep(SECOND).await;
}

#[tokio::test(start_paused = true)]
async fn earliest_grace_period_applies_to_every_call() {
    let (here, there) = processes();
    start_endless_work(&here).await;
    let times = tokio::join!(seconds(here.shutdown(Duration::MAX)), seconds(here.shutdown(2 * SECOND)));
    assert_eq!(times, (2, 2));
    assert!(is_free(&there, "a").await);
    assert_eq!(seconds(here.shutdown(GRACE)).await, 0);
}

#[tokio::test(start_paused = true)]
async fn close_during_a_shutdown_stops_leaders_but_not_other_work() {
    let (here, there) = processes();
    tokio::spawn(here.election("leader").lead_owned("me", |_| pending::<()>()));
    start_endless_work(&here).await;
    let closing = async {
        sleep(SECOND).await;
        assert_eq!(seconds(here.close()).await, 0);
        assert!(is_free(&there, "leader").await);
        assert!(!is_free(&there, "a").await);
    };
    let (time, ()) = tokio::join!(seconds(here.shutdown(GRACE)), closing);
    assert_eq!(time, 60);
    assert!(is_free(&there, "a").await);
}

#[tokio::test(start_paused = true)]
async fn dropped_shutdown_continues() {
    let (here, there) = processes();
    start_endless_work(&here).await;
    timeout(SECOND, here.shutdown(GRACE)).await.unwrap_err();
    assert!(!is_free(&there, "a").await);
    sleep(GRACE).await;
    assert!(is_free(&there, "a").await);
}

#[tokio::test(start_paused = true)]
async fn shutdown_inside_work_ends() {
    let (here, there) = processes();
    let cancelled = here.lock("a").run(async |_| here.shutdown(GRACE).await).await;
    assert_eq!(cancelled.unwrap_err().loss(), Some(LossReason::ShutDown));
    assert!(is_free(&there, "a").await);

    let lock = there.lock("a");
    let time = lock.run_to_completion(async move |_| seconds(there.shutdown(GRACE)).await).await;
    assert_eq!(time.unwrap(), 65);
    assert!(is_free(&here, "a").await);
}

#[tokio::test(start_paused = true)]
async fn unreachable_store_delays_it_by_at_most_two_call_timeouts() {
    for disturbance in [Disturbance::Hang, Disturbance::Fail] {
        let store = TestStore::new();
        let locks = store.builder().ttl(600 * SECOND).build().for_correctness().unwrap();
        tokio::spawn(locks.election("leader").lead_owned("me", |_| pending::<()>()));
        start_endless_work(&locks).await;
        for call in [Call::Request, Call::Renew, Call::Release] {
            store.always(call, disturbance);
        }
        tokio::spawn(locks.lock("waiter").acquire());
        let time = seconds(locks.shutdown(GRACE)).await;
        assert!((60..=70).contains(&time), "{time} s with {disturbance:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn unpolled_release_does_not_block_it() {
    let store = TestStore::new();
    let locks = store.locks();
    store.always(Call::Release, Disturbance::Hang);
    let mut releasing = Box::pin(locks.lock("a").run_owned(async |_| ()));
    timeout(SECOND, &mut releasing).await.unwrap_err();
    assert_eq!(seconds(locks.shutdown(GRACE)).await, 70);
}
