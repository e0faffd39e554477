//! A set tries its further locks together.

use std::sync::Arc;

use lock_conformance::faults::{Call, Disturbance, Faulty};
use lock_core::*;
use tokio::time::{Instant, sleep};

use crate::fixture::{SECOND, pairs};

#[tokio::test(start_paused = true)]
async fn free_set_costs_two_round_trips() {
    let store = Faulty::new(Arc::new(MemoryStore::new()));
    store.always(Call::Request, Disturbance::Delay(SECOND));
    let names = (0..64).map(|number| number.to_string());
    let started = Instant::now();
    let set = Locks::builder_of(store).build().all(names).acquire().await.unwrap();
    assert_eq!((set.guards().len(), started.elapsed()), (64, 2 * SECOND));
}

#[tokio::test(start_paused = true)]
async fn locks_behind_a_busy_one_are_released_without_a_trace() {
    for (here, there) in pairs() {
        for name in ["b", "d"] {
            there.lock(name).detect_abandonment().run(async |guard| guard.mark_abandoned()).await.unwrap();
        }
        let abandoned = there.abandoned_by("d").await.unwrap().unwrap();
        let busy = there.lock("c").acquire().await.unwrap();
        let set = here.all(["a", "b", "c", "d", "e"]).each(|lock| lock.detect_abandonment().hold_at_least(60 * SECOND));
        let waiter = tokio::spawn(set.acquire());
        sleep(SECOND).await;
        let held: Vec<_> = there.list(None, 9).await.unwrap().into_iter().map(|(name, _)| name.to_string()).collect();
        assert_eq!(held, ["a", "b", "c"]);
        assert_eq!(there.abandoned_by("d").await.unwrap().unwrap().holder, abandoned.holder);
        assert_eq!(there.abandoned_by("e").await.unwrap(), None);

        busy.release().await.unwrap();
        let set = waiter.await.unwrap().unwrap();
        let reports: Vec<_> = set.guards().iter().map(|guard| guard.abandoned_by().is_some()).collect();
        assert_eq!(reports, [false, true, false, true, false]);
    }
}

#[tokio::test(start_paused = true)]
async fn failed_try_is_retried_in_order() {
    let store = Faulty::new(Arc::new(MemoryStore::new()));
    store.script(Call::Request, [Disturbance::Pass, Disturbance::FailApplied, Disturbance::Fail]);
    let set = Locks::builder_of(store).build().all(["a", "b", "c", "d"]).wait(SECOND).acquire().await.unwrap();
    assert_eq!(set.guards().len(), 4);
}
