//! Elections, read-write locks and semaphores through two `Locks` handles.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use lock_core::{HeldBy, Locks};

use crate::fixture::TestDir;
use crate::steps::within;

async fn pair(dir: &TestDir) -> (Locks, Locks) {
    (Locks::new(dir.open().await), Locks::new(dir.open().await))
}

#[tokio::test]
async fn observer_sees_each_leader_and_value() {
    let dir = TestDir::new();
    let (here, there) = pair(&dir).await;
    let shown = |by: Option<&HeldBy>| by.and_then(|by| by.value.clone());
    let mut seen = there.election("scheduler").observe().await.unwrap();
    assert_eq!(shown(seen.borrow_and_update().as_ref()), None);
    let leader = here.election("scheduler").campaign("one").await.unwrap();
    let next = there.election("scheduler");
    let next = tokio::spawn(async move { next.campaign("two").await });
    let mut until = async |value: &str| {
        let notified = seen.wait_for(|by| shown(by.as_ref()).as_deref() == Some(value.as_bytes()));
        within(notified).await.unwrap().as_ref().unwrap().token.clone().unwrap()
    };
    let epoch = until("one").await;
    leader.proclaim("one, with 3 jobs").await.unwrap();
    assert_eq!(until("one, with 3 jobs").await, epoch);
    leader.resign().await.unwrap();
    let second = within(next).await.unwrap().unwrap();
    assert!(until("two").await.number() > epoch.number());
    second.resign().await.unwrap();
}

#[tokio::test]
async fn downgrade_admits_waiting_readers() {
    let dir = TestDir::new();
    let (here, there) = pair(&dir).await;
    let writer = here.rw_lock("x").write().await.unwrap();
    let lock = there.rw_lock("x");
    let reading = tokio::spawn(async move { lock.read().await });
    let reader = writer.downgrade().await.unwrap();
    let other = within(reading).await.unwrap().unwrap();
    let reader = reader.try_upgrade().await.unwrap().expect_err("a second reader should prevent the upgrade");
    other.release().await.unwrap();
    let writer = reader.try_upgrade().await.unwrap().expect("the only reader should be able to upgrade");
    assert!(there.rw_lock("x").try_read().await.unwrap().is_none());
    writer.release().await.unwrap();
    assert!(there.rw_lock("x").try_read().await.unwrap().is_some());
}

#[tokio::test]
async fn workers_of_two_stores_use_exactly_the_permit_limit() {
    let dir = TestDir::new();
    let (here, there) = pair(&dir).await;
    let (busy, most) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let workers: Vec<_> = (0..10)
        .map(|number| {
            let locks = if number % 2 == 0 { &here } else { &there };
            let (render, busy, most) = (locks.semaphore("render", 3), busy.clone(), most.clone());
            tokio::spawn(async move {
                for _ in 0..5 {
                    let permit = render.acquire().await.unwrap();
                    most.fetch_max(busy.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
                    tokio::time::sleep(Duration::from_millis(3)).await;
                    while most.load(Ordering::SeqCst) < 3 {
                        tokio::time::sleep(Duration::from_millis(3)).await;
                    }
                    busy.fetch_sub(1, Ordering::SeqCst);
                    permit.release().await.unwrap();
                }
            })
        })
        .collect();
    for worker in workers {
        within(worker).await.unwrap();
    }
    assert_eq!(most.load(Ordering::SeqCst), 3);
}
