//! What users do with shares, through the locks of two processes.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use lock_core::{HeldBy, Locks};

use crate::fixture::Folder;
use crate::within;

async fn pair(folder: &Folder) -> (Locks, Locks) {
    (Locks::new(folder.open().await), Locks::new(folder.open().await))
}

#[tokio::test]
async fn everybody_sees_who_is_elected_and_what_it_shows() {
    let folder = Folder::new();
    let (here, there) = pair(&folder).await;
    let shown = |by: Option<&HeldBy>| by.and_then(|by| by.value.clone());
    let mut seen = there.election("scheduler").observe().await.unwrap();
    assert_eq!(shown(seen.borrow_and_update().as_ref()), None);
    let leader = here.election("scheduler").campaign("one").await.unwrap();
    let next = there.election("scheduler");
    let next = tokio::spawn(async move { next.campaign("two").await });
    let mut until = async |value: &str| {
        let told = seen.wait_for(|by| shown(by.as_ref()).as_deref() == Some(value.as_bytes()));
        within(told).await.unwrap().as_ref().unwrap().token.clone().unwrap()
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
async fn a_writer_that_becomes_a_reader_lets_the_waiting_readers_in() {
    let folder = Folder::new();
    let (here, there) = pair(&folder).await;
    let writer = here.rw_lock("x").write().await.unwrap();
    let lock = there.rw_lock("x");
    let reading = tokio::spawn(async move { lock.read().await });
    let reader = writer.downgrade().await.unwrap();
    let other = within(reading).await.unwrap().unwrap();
    let reader = reader.try_upgrade().await.unwrap().expect_err("there is another reader");
    other.release().await.unwrap();
    let writer = reader.try_upgrade().await.unwrap().expect("it is alone");
    assert!(there.rw_lock("x").try_read().await.unwrap().is_none());
    writer.release().await.unwrap();
    assert!(there.rw_lock("x").try_read().await.unwrap().is_some());
}

#[tokio::test]
async fn workers_of_two_processes_hold_as_many_permits_as_there_are() {
    let folder = Folder::new();
    let (here, there) = pair(&folder).await;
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
