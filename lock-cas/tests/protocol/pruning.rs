//! The cost of pruning, and names that are used meanwhile.

use std::time::Duration;

use lock_conformance::steps::{grant, name};
use lock_core::{Claim, LockStore, Space};
use tokio::time::{Instant, sleep};

use crate::memory::Memory;
use crate::protocol::{LONG, open_at, refusal};

const ROUND_TRIP: Duration = Duration::from_millis(200);
const IDLE: Duration = Duration::from_secs(60);

/// Returns a server on which the names `order-N` and `order/N`, whose keys are hashed, were just released.
async fn with_used_names(pairs: usize) -> Memory {
    let memory = Memory::new(true);
    memory.state().lists_bodies = true;
    let store = memory.open().await.unwrap();
    for number in 0..pairs {
        for text in [format!("order-{number}"), format!("order/{number}")] {
            let claim = Claim::new(name(&text), LONG);
            grant(&store, &claim).await;
            store.release(&claim, Duration::ZERO).await.unwrap();
        }
    }
    memory
}

#[tokio::test(start_paused = true)]
async fn recent_names_are_read_only_if_the_listing_has_no_bodies() {
    let memory = with_used_names(50).await;
    let store = memory.open().await.unwrap();
    for (lists_bodies, reads) in [(true, 0), (false, 100)] {
        memory.state().lists_bodies = lists_bodies;
        memory.state().reads = 0;
        assert_eq!(store.prune(IDLE).await.unwrap(), 0);
        assert_eq!(memory.state().reads, reads);
    }
}

#[tokio::test(start_paused = true)]
async fn idle_names_are_deleted_sixteen_at_a_time() {
    for (lists_bodies, round_trips_per_name) in [(true, 2), (false, 3)] {
        let memory = with_used_names(80).await;
        memory.state().lists_bodies = lists_bodies;
        let store = open_at(&memory, ROUND_TRIP, false).await;
        sleep(2 * IDLE).await;
        let started = Instant::now();
        assert_eq!(store.prune(IDLE).await.unwrap(), 160);
        assert_eq!(started.elapsed(), 10 * round_trips_per_name * ROUND_TRIP);
    }
}

#[tokio::test(start_paused = true)]
async fn name_that_is_acquired_during_pruning_stays() {
    // Before the second read, and between that and the deletion.
    for delay in [ROUND_TRIP / 4, ROUND_TRIP] {
        let memory = with_used_names(1).await;
        let near = memory.open().await.unwrap();
        let far = open_at(&memory, ROUND_TRIP, false).await;
        sleep(2 * IDLE).await;
        let acquire = async {
            sleep(delay).await;
            grant(&near, &Claim::new(name("order-0"), LONG)).await;
        };
        let (deleted, ()) = tokio::join!(far.prune(IDLE), acquire);
        assert_eq!(deleted.unwrap(), 1);
        assert_eq!(near.inspect(&name("order-0"), Space::Locks).await.unwrap().len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn free_name_with_a_waiter_stays() {
    let memory = with_used_names(1).await;
    let store = memory.open().await.unwrap();
    let holder = Claim::new(name("job"), LONG);
    let waiter = Claim::queueing(name("job"), LONG);
    grant(&store, &holder).await;
    refusal(&store, &waiter).await;
    store.release(&holder, Duration::ZERO).await.unwrap();
    assert_eq!(memory.open().await.unwrap().prune(Duration::ZERO).await.unwrap(), 2);
    assert_eq!(store.waiters(&name("job"), Space::Locks).await.unwrap().len(), 1);
}
