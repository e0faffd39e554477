use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::MemoryStore;
use crate::types::sync::locked;
use crate::{Attempt, BreakMode, Claim, Clock, LockName, LockStore, Locks, Space};

const SECOND: Duration = Duration::from_secs(1);

fn tasks() -> usize {
    tokio::runtime::Handle::current().metrics().num_alive_tasks()
}

fn sessions(store: &MemoryStore) -> usize {
    let now = store.memory.clock.now();
    locked(&store.memory.state).sessions.values().filter(|until| **until > now).count()
}

#[tokio::test(start_paused = true)]
async fn long_running_service_returns_to_its_first_tasks_and_sessions() {
    let store = MemoryStore::with_sessions(Clock::system());
    let service = Locks::new(store.clone());
    let leader = service.lock("leader").acquire().await.unwrap();
    sleep(SECOND).await;
    let at_start = (tasks(), sessions(&store));

    for round in 0..200 {
        let locks = if round % 2 == 0 { service.clone() } else { Locks::new(store.clone()) };
        let name = format!("order/{round}");
        let ttl = (60 + round) * SECOND;
        // This one shares the leader's session.
        locks.lock(&name).run(async |_| ()).await.unwrap();
        let guard = locks.lock(&name).ttl(ttl).acquire().await.unwrap();
        let cancelled = timeout(SECOND / 10, locks.lock("leader").ttl(ttl + SECOND / 2).acquire()).await;
        assert!(cancelled.is_err());
        if round % 3 == 0 {
            let seen = locks.inspect(&name).await.unwrap().remove(0);
            locks.break_lock(&name, &seen, BreakMode::Now).await.unwrap();
            guard.renew().await.unwrap_err();
        }
        assert!(sessions(&store) <= 12, "{} sessions in round {round}", sessions(&store));
    }

    sleep(301 * SECOND).await;
    assert_eq!((tasks(), sessions(&store)), at_start);
    leader.release().await.unwrap();
}

/// During a move, a waiter asks each store with one claim after another, and all have the same holder.
#[tokio::test(start_paused = true)]
async fn late_request_of_a_withdrawn_claim_leaves_its_successor_on_its_session() {
    for has_to_wait in [false, true] {
        let store = MemoryStore::with_sessions(Clock::system());
        let name = LockName::new("job").unwrap();
        let whole = Claim::queueing(name.clone(), 30 * SECOND);
        let withdrawn = whole.for_part();
        store.request(&withdrawn).await.unwrap();
        store.release(&withdrawn, Duration::ZERO).await.unwrap();
        withdrawn.settle();

        // The first session has under half of its TTL left, so the successor gets a new one.
        sleep(16 * SECOND).await;
        if has_to_wait {
            store.request(&Claim::new(name.clone(), 60 * SECOND)).await.unwrap();
        }
        let successor = whole.for_part();
        let attempt = store.request(&successor).await.unwrap();
        assert_eq!(matches!(attempt, Attempt::Held(_)), has_to_wait);
        store.request(&withdrawn).await.unwrap();

        // Only the first session has expired.
        sleep(16 * SECOND).await;
        let mut entries = store.inspect(&name, Space::Locks).await.unwrap();
        entries.extend(store.waiters(&name, Space::Locks).await.unwrap());
        assert!(entries.iter().any(|entry| entry.holder == Some(whole.holder())), "the store has {entries:?}");
    }
}
