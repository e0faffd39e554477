//! The gauge of held leases, for each cause of a lease's end.

use lock_core::testing::{Call, Disturbance, Faulty};
use lock_core::*;
use tokio::time::sleep;

use crate::metrics::SECOND;
use crate::metrics::scraped::scraping;

/// A memory store with sessions and fault injection.
struct Fixture {
    memory: MemoryStore,
    store: std::sync::Arc<Faulty>,
    locks: Locks,
}

impl Fixture {
    fn new() -> Fixture {
        let memory = MemoryStore::with_sessions(Clock::system());
        let store = Faulty::new(std::sync::Arc::new(memory.clone()));
        let locks = Locks::builder_of(store.clone()).ttl(9 * SECOND).build();
        Fixture { memory, store, locks }
    }
}

/// Ends one lease, and checks the gauge three times: while it is held, right after it ends, and after the result of
/// `end` is dropped.
fn ends_once<K>(lock: impl FnOnce(Lock) -> Lock, end: impl AsyncFnOnce(&Fixture, LockGuard) -> K) {
    scraping(async |scraped| {
        let fixture = Fixture::new();
        let held = || scraped.total("leasehold_leases_held");
        let guard = lock(fixture.locks.lock("report")).acquire().await.unwrap();
        assert_eq!(held(), 1.0);
        let kept = end(&fixture, guard).await;
        assert_eq!(held(), 0.0, "the lease has ended");
        drop(kept);
        fixture.store.heal();
        fixture.locks.close().await;
        assert_eq!((held(), scraped.total("leasehold_hold_seconds_count")), (0.0, 1.0), "the end is counted once");
    });
}

#[test]
fn gauge_falls_on_release() {
    ends_once(|lock| lock, async |_, guard| guard.release().await.unwrap());
}

#[test]
fn gauge_falls_on_drop() {
    ends_once(|lock| lock, async |_, guard| drop(guard));
}

#[test]
fn gauge_falls_on_break() {
    ends_once(
        |lock| lock,
        async |fixture, guard| {
            let seen = fixture.locks.inspect("report").await.unwrap().pop().unwrap();
            fixture.locks.break_lock("report", &seen, BreakMode::Now).await.unwrap().unwrap();
            assert_eq!(guard.lost().await, LossReason::NotHeld);
            guard
        },
    );
}

#[test]
fn gauge_falls_on_session_end() {
    ends_once(
        |lock| lock,
        async |fixture, guard| {
            fixture.memory.end_sessions();
            guard.lost().await;
            guard
        },
    );
}

#[test]
fn gauge_falls_on_expiry() {
    ends_once(
        |lock| lock,
        async |fixture, guard| {
            fixture.store.always(Call::Renew, Disturbance::Hang);
            assert_eq!(guard.lost().await, LossReason::Expired);
            guard
        },
    );
}

#[test]
fn gauge_falls_at_the_hold_limit() {
    ends_once(
        |lock| lock.at_most(SECOND),
        async |_, guard| {
            guard.lost().await;
            guard
        },
    );
}

#[test]
fn gauge_falls_when_a_leaked_guard_expires() {
    ends_once(Lock::fixed, async |_, guard| {
        std::mem::forget(guard);
        sleep(10 * SECOND).await;
    });
}

#[test]
fn gauge_falls_on_release_after_close() {
    ends_once(
        |lock| lock,
        async |fixture, guard| {
            fixture.locks.close().await;
            assert!(guard.is_valid());
            guard.release().await.unwrap();
        },
    );
}

#[test]
fn conversion_leaves_the_gauge_unchanged() {
    scraping(async |scraped| {
        let locks = Locks::new(MemoryStore::new());
        let writer = locks.rw_lock("accounts").write().await.unwrap();
        let reader = writer.downgrade().await.unwrap();
        assert_eq!(scraped.total("leasehold_leases_held"), 1.0);
        reader.try_upgrade().await.unwrap().unwrap().release().await.unwrap();
        assert_eq!(scraped.total("leasehold_leases_held"), 0.0);
    });
}

#[test]
fn late_recorder_counts_only_new_leases() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
    let locks = Locks::new(MemoryStore::new());
    let early = runtime.block_on(locks.lock("early").acquire()).unwrap();
    scraping(async |scraped| {
        let late = locks.lock("late").acquire().await.unwrap();
        early.release().await.unwrap();
        assert_eq!(scraped.total("leasehold_leases_held"), 1.0);
        late.release().await.unwrap();
        assert_eq!(scraped.total("leasehold_leases_held"), 0.0);
    });
}
