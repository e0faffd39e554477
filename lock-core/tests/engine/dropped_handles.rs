//! A dropped handle's task serves its own leases, and ends although other handles keep its session alive.

use lock_core::*;
use tokio::time::sleep;

use crate::fixture::{SECOND, break_now};

fn tasks() -> usize {
    tokio::runtime::Handle::current().metrics().num_alive_tasks()
}

#[tokio::test(start_paused = true)]
async fn guard_is_renewed_after_its_handle_is_dropped() {
    let store = MemoryStore::with_sessions(Clock::system());
    let other = Locks::new(store.clone()).lock("other").acquire().await.unwrap();
    let guard = Locks::new(store).lock("a").acquire().await.unwrap();
    drop(other);
    sleep(301 * SECOND).await;
    assert_eq!(tasks(), 1);
    guard.release().await.unwrap();
    sleep(SECOND).await;
    assert_eq!(tasks(), 0);
}

#[tokio::test(start_paused = true)]
async fn task_ends_with_a_lost_guard() {
    let store = MemoryStore::with_sessions(Clock::system());
    let service = Locks::new(store.clone());
    let _other = service.lock("other").acquire().await.unwrap();
    let guard = Locks::new(store).lock("a").at_most(3600 * SECOND).acquire().await.unwrap();
    break_now(&service, "a").await;
    guard.lost().await;
    sleep(SECOND).await;
    drop(guard);
    sleep(SECOND).await;
    assert_eq!(tasks(), 1);
}
