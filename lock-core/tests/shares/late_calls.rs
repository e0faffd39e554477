//! Calls that reach the store late must not leave it in a state that the guard does not intend.

use lock_core::testing::{Call, Disturbance, TestStore};
use lock_core::*;
use tokio::time::{Instant, sleep};

use crate::fixture::{SECOND, pairs};

#[tokio::test(start_paused = true)]
async fn expired_fixed_lease_keeps_its_minimum_hold() {
    for delay in [0, 5] {
        let store = TestStore::new();
        store.script(Call::Renew, [Disturbance::Fail]);
        store.always(Call::Release, Disturbance::Delay(2 * SECOND));
        let (locks, started) = (store.locks(), Instant::now());
        let lock = locks.lock("a").ttl(10 * SECOND).lock_delay(delay * SECOND);
        let guard = lock.fixed().hold_at_least(600 * SECOND).acquire().await.unwrap();
        assert_eq!(guard.lost().await, LossReason::Expired);
        assert!(started.elapsed() <= 10 * SECOND, "the guard outlived its TTL");
        let _next = store.locks().lock("a").acquire().await.unwrap();
        assert!(started.elapsed() >= 600 * SECOND, "free after {:?}", started.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn late_publish_is_overwritten() {
    for late in [Disturbance::ApplyLate(100 * SECOND), Disturbance::ApplyTwice(100 * SECOND)] {
        let store = TestStore::new();
        let election = store.locks().election("a");
        let leader = election.campaign("v0").await.unwrap();
        store.script(Call::Publish, [late]);
        let _ = leader.proclaim("v1").await;
        leader.proclaim("v2").await.unwrap();
        store.late_calls_end().await;
        sleep(11 * SECOND).await;
        assert_eq!(election.leader().await.unwrap().unwrap().value.unwrap(), b"v2", "{late:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn refused_upgrade_leaves_no_writer() {
    for late in [Disturbance::ApplyLate(100 * SECOND), Disturbance::ApplyTwice(100 * SECOND)] {
        let store = TestStore::new();
        let (here, there) = (store.locks().rw_lock("a"), store.locks().rw_lock("a"));
        let (reader, other) = (here.read().await.unwrap(), there.read().await.unwrap());
        store.script(Call::Convert, [late]);
        let reader = reader.try_upgrade().await.unwrap().unwrap_err();
        other.release().await.unwrap();
        store.late_calls_end().await;
        sleep(11 * SECOND).await;
        there.try_read().await.unwrap().expect("only a reader holds it").release().await.unwrap();

        let writer = reader.try_upgrade().await.unwrap().expect("it is the only reader");
        sleep(60 * SECOND).await;
        assert!(writer.is_valid() && there.try_read().await.unwrap().is_none(), "{late:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn try_waits_for_the_release_of_a_dropped_guard() {
    for (here, _) in pairs() {
        drop(here.lock("a").acquire().await.unwrap());
        drop(here.lock("a").try_acquire().await.unwrap().expect("its guard was dropped"));
        drop(here.lock("a").wait(std::time::Duration::ZERO).acquire().await.unwrap());
        assert!(here.all(["a", "b"]).try_acquire().await.unwrap().is_some());
    }

    let store = TestStore::new();
    let (lock, started) = (store.locks().lock("a"), Instant::now());
    store.always(Call::Release, Disturbance::Hang);
    drop(lock.acquire().await.unwrap());
    assert!(lock.try_acquire().await.unwrap().is_none());
    assert!(started.elapsed() <= Locks::DEFAULT_CALL_TIMEOUT + SECOND);
}
