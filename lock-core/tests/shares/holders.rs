//! A lease is identified by its holder and token, so a holder's earlier lease never affects a later one.

use std::sync::Arc;

use lock_conformance::faults::{Call, Disturbance, Faulty};
use lock_core::*;
use tokio::time::{Instant, sleep, timeout};

use crate::fixture::{SECOND, pairs};

/// A lock with a fixed holder behind injected faults, and another process's lock on the same name.
fn contenders() -> impl Iterator<Item = (Arc<Faulty>, Lock, Lock)> {
    [MemoryStore::new(), MemoryStore::new().without_queue()].into_iter().map(|store| {
        let faulty = Faulty::new(Arc::new(store.clone()));
        let own = Locks::builder_of(faulty.clone()).build().lock("a").as_holder(Holder::from_u128(7));
        (faulty, own, Locks::new(store).lock("a"))
    })
}

/// Asserts that the guard excludes `other` for longer than any earlier call can be delayed.
async fn assert_exclusive(guard: &LockGuard, other: &Lock) {
    for _ in 0..100 {
        assert!(other.try_acquire().await.unwrap().is_none(), "granted beside {guard:?}");
        assert!(guard.is_valid());
        sleep(SECOND / 2).await;
    }
}

#[tokio::test(start_paused = true)]
async fn release_of_a_dropped_guard_spares_the_next_lease() {
    let (delay, late) = (Disturbance::Delay(SECOND), Disturbance::ApplyLate(5 * SECOND));
    for release in [Disturbance::Pass, delay, late, Disturbance::ApplyTwice(5 * SECOND), Disturbance::Fail] {
        for (faults, own, other) in contenders() {
            faults.script(Call::Release, [release]);
            drop(own.acquire().await.unwrap());
            assert_exclusive(&own.acquire().await.unwrap(), &other).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn slow_release_delays_a_short_wait_by_less_than_a_call_timeout() {
    for (faults, own, _) in contenders() {
        faults.script(Call::Release, [Disturbance::Delay(4 * SECOND)]);
        drop(own.acquire().await.unwrap());
        sleep(SECOND).await;
        let started = Instant::now();
        let _guard = own.wait(SECOND).acquire().await.unwrap();
        let waited = started.elapsed();
        assert!((3 * SECOND..4 * SECOND).contains(&waited), "the release had 3 s left, but the call took {waited:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn withdrawal_of_a_cancelled_acquire_spares_its_retry() {
    for release in [Disturbance::Pass, Disturbance::ApplyLate(5 * SECOND)] {
        for (faults, own, other) in contenders() {
            faults.script(Call::Request, [Disturbance::DelayReply(2 * SECOND)]);
            faults.script(Call::Release, [release]);
            timeout(SECOND, own.acquire()).await.unwrap_err();
            assert_exclusive(&own.acquire().await.unwrap(), &other).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn release_after_an_unknown_outcome_spares_the_retry() {
    for (faults, own, other) in contenders() {
        faults.script(Call::Request, [Disturbance::FailApplied]);
        own.try_acquire().await.unwrap_err();
        sleep(SECOND).await;
        assert_exclusive(&own.try_acquire().await.unwrap().unwrap(), &other).await;
    }
}

#[tokio::test(start_paused = true)]
async fn dropping_a_lost_guard_does_not_end_the_next_lease() {
    for (_, own, other) in contenders() {
        let old = own.clone().at_most(3 * SECOND).acquire().await.unwrap();
        old.lost().await;
        let new = own.acquire().await.unwrap();
        drop(old);
        assert_exclusive(&new, &other).await;
    }
}

#[tokio::test(start_paused = true)]
async fn resuming_a_lease_ends_its_earlier_guard() {
    for (_, own, other) in contenders() {
        let (old, new) = (own.acquire().await.unwrap(), own.acquire().await.unwrap());
        assert!(!old.is_valid());
        old.release().await.unwrap_err();
        assert_exclusive(&new, &other).await;
    }
}

#[tokio::test(start_paused = true)]
async fn downgraded_holder_does_not_resume_as_a_writer() {
    for (here, there) in pairs().into_iter().take(2) {
        let reader = here.rw_lock("a").write().await.unwrap().downgrade().await.unwrap();
        let _other = here.rw_lock("a").read().await.unwrap();
        assert!(there.lock("a").as_holder(reader.holder()).try_acquire().await.unwrap().is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn sequencer_check_matches_token_and_share() {
    let locks = lock_core::testing::TestStore::new().locks();
    let writer = locks.rw_lock("a").write().await.unwrap();
    let exclusive = writer.sequencer();
    assert!(locks.check(&exclusive).await.unwrap());
    let reader = writer.downgrade().await.unwrap();
    assert!(!locks.check(&exclusive).await.unwrap());
    assert!(locks.check(&reader.sequencer()).await.unwrap());

    reader.release().await.unwrap();
    let again = locks.lock("a").as_holder(exclusive.holder()).acquire().await.unwrap();
    assert!(!locks.check(&exclusive).await.unwrap());
    assert!(locks.check(&again.sequencer()).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn guard_is_lost_as_soon_as_the_store_reports_it() {
    for (here, there) in pairs() {
        let evict = async |name| {
            let seen = there.inspect(name).await.unwrap().remove(0);
            there.break_lock(name, &seen, BreakMode::Now).await.unwrap().unwrap();
        };
        let leader = here.election("a").campaign("v1").await.unwrap();
        evict("a").await;
        assert_eq!(leader.proclaim("v2").await.unwrap_err().kind(), ErrorKind::Lost);
        assert!(!leader.is_valid());

        let reader = here.rw_lock("b").read().await.unwrap();
        evict("b").await;
        assert_eq!(reader.try_upgrade().await.unwrap_err().kind(), ErrorKind::Lost);
    }
}

#[tokio::test(start_paused = true)]
async fn withdrawal_spares_the_next_lease_after_a_restart() {
    for request in [Disturbance::Pass, Disturbance::FailApplied, Disturbance::DelayReply(SECOND)] {
        for release in [Disturbance::ApplyTwice(5 * SECOND), Disturbance::ApplyLate(5 * SECOND)] {
            for (faults, own, other) in contenders() {
                let blocker = other.acquire().await.unwrap();
                faults.script(Call::Request, [request]);
                faults.script(Call::Release, [release]);
                timeout(SECOND / 10, own.acquire()).await.unwrap_err();
                sleep(2 * SECOND).await;
                blocker.release().await.unwrap();
                let restarted = Locks::builder_of(faults).build().lock("a").as_holder(Holder::from_u128(7));
                assert_exclusive(&restarted.acquire().await.unwrap(), &other).await;
            }
        }
    }
}
