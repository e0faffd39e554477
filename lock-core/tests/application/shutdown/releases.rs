//! A pending release gets the grace period.

use lock_core::testing::{Call, Disturbance, TestStore};
use tokio::time::sleep;

use super::{GRACE, seconds};
use crate::application::SECOND;

#[tokio::test(start_paused = true)]
async fn every_release_outlasts_an_outage_and_follows_it_within_a_second() {
    for disturbance in [Disturbance::Fail, Disturbance::Deny] {
        let store = TestStore::new();
        let locks = store.builder().ttl(600 * SECOND).build();
        store.always(Call::Release, disturbance);
        locks.lock("run").run(async |_| ()).await.unwrap();
        locks.lock("limited").at_most(SECOND).run(async |_| sleep(GRACE).await).await.unwrap_err();
        locks.all(["first", "second"]).run_to_completion(async |_| ()).await.unwrap();
        locks.election("leader").lead("me", async |_| ()).await.unwrap();
        drop(locks.lock("dropped").acquire().await.unwrap());
        let outage = async {
            sleep(23 * SECOND).await;
            store.heal();
        };
        let (time, ()) = tokio::join!(seconds(locks.shutdown(GRACE)), outage);
        assert_eq!(store.locks().list(None, 10).await.unwrap(), [], "{disturbance:?}");
        assert_eq!(time, 23, "{disturbance:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn standby_does_not_spend_the_grace_period_on_its_queue_entry() {
    let store = TestStore::new();
    let _leader = store.locks().election("a").campaign("other").await.unwrap();
    let locks = store.locks();
    tokio::spawn(locks.election("a").campaign("me"));
    sleep(SECOND).await;
    store.always(Call::Release, Disturbance::Fail);
    assert_eq!(seconds(locks.shutdown(GRACE)).await, 5);
}

#[tokio::test(start_paused = true)]
async fn shorter_grace_period_also_ends_the_wait_for_a_release() {
    let store = TestStore::new();
    let locks = store.locks();
    store.always(Call::Release, Disturbance::Fail);
    locks.lock("a").run(async |_| ()).await.unwrap();
    let times = tokio::join!(seconds(locks.shutdown(GRACE)), seconds(locks.shutdown(2 * SECOND)));
    assert_eq!(times, (7, 7));
}

#[tokio::test(start_paused = true)]
async fn expired_lease_does_not_spend_the_grace_period() {
    for is_awaited in [false, true] {
        let store = TestStore::new();
        let locks = store.locks();
        let guard = locks.lock("a").acquire().await.unwrap();
        store.always(Call::Renew, Disturbance::Fail);
        store.always(Call::Release, Disturbance::Fail);
        guard.lost().await;
        if is_awaited {
            guard.release().await.unwrap_err();
        } else {
            drop(guard);
        }
        assert_eq!(seconds(locks.shutdown(GRACE)).await, 5);
    }
}
