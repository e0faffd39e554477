//! Each client of a `TestStore` has its own faults and sessions.

use lock_core::testing::{Call, Disturbance, TestStore};
use lock_core::*;
use tokio::time::{sleep, timeout};

use crate::application::{SECOND, is_free};

/// A store with a TTL for each lease, and one whose leases share a session.
fn stores() -> [TestStore; 2] {
    let store = TestStore::new();
    let with_sessions = store.guarantees().expiry(Expiry::Session(ClockKind::BootTime));
    [store, TestStore::like(with_sessions)]
}

#[tokio::test(start_paused = true)]
async fn client_that_is_cut_off_loses_only_its_own_locks() {
    for store in stores() {
        let cut_off = store.client();
        let healthy = store.client().locks();
        let former = cut_off.locks().lock("a").acquire().await.unwrap();
        let of_sibling = healthy.lock("b").acquire().await.unwrap();
        let of_parent = store.locks().lock("c").acquire().await.unwrap();

        cut_off.always(Call::Renew, Disturbance::Hang);
        cut_off.always(Call::Release, Disturbance::Hang);
        let next = healthy.lock("a").wait(60 * SECOND).acquire().await.unwrap();
        assert_eq!(former.check(), Err(LossReason::Expired));
        assert!(next.token() > former.token());

        sleep(60 * SECOND).await;
        assert!(next.is_valid() && of_sibling.is_valid() && of_parent.is_valid());
    }
}

#[tokio::test(start_paused = true)]
async fn faults_of_a_store_reach_all_its_clients() {
    let store = TestStore::new();
    let region = store.client();
    let lock = region.client().locks().lock("a");
    for parent in [&store, &region] {
        parent.always(Call::Request, Disturbance::Fail);
        assert_eq!(lock.try_acquire().await.unwrap_err().kind(), ErrorKind::Unavailable);
        parent.heal();
        lock.run(async |_| ()).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn lose_tells_the_holder_whichever_client_calls_it() {
    for store in stores() {
        let views = [store.client(), store.client(), store];
        for holder in &views {
            for operator in &views {
                let locks = holder.locks();
                let guard = locks.lock("a").acquire().await.unwrap();
                assert!(operator.lose("a", LossReason::NotHeld));
                assert_eq!(guard.check(), Err(LossReason::NotHeld));
                assert!(is_free(&locks, "a").await);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn lose_is_not_disturbed() {
    let store = TestStore::new();
    let client = store.client();
    let guard = client.locks().lock("a").acquire().await.unwrap();
    store.always(Call::Inspect, Disturbance::Fail);
    assert!(client.lose("a", LossReason::Expired));
    assert_eq!(timeout(SECOND, guard.lost()).await, Ok(LossReason::Expired));
}
