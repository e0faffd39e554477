use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::MemoryStore;
use crate::sync::locked;
use crate::{BreakMode, Clock, Locks};

const SECOND: Duration = Duration::from_secs(1);

fn tasks() -> usize {
    tokio::runtime::Handle::current().metrics().num_alive_tasks()
}

fn sessions(store: &MemoryStore) -> usize {
    let now = store.0.clock.now();
    locked(&store.0.state).sessions.values().filter(|until| **until > now).count()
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
