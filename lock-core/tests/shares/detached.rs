//! Leases without a guard.

use std::sync::Arc;

use lock_core::testing::{Call, Disturbance, TestStore};
use lock_core::*;
use tokio::time::sleep;

use crate::fixture::{SECOND, pairs};

async fn detach(locks: &Locks) -> Holder {
    locks.lock("a").ttl(10 * SECOND).fixed().acquire().await.unwrap().detach().unwrap()
}

async fn is_held(locks: &Locks) -> bool {
    !locks.inspect("a").await.unwrap().is_empty()
}

#[tokio::test(start_paused = true)]
async fn detached_lease_lasts_until_its_ttl_or_release() {
    for (here, there) in pairs() {
        let holder = detach(&here).await;
        let stranger = there.release_holder("a", Holder::from_u128(1)).await.unwrap_err();
        assert!(stranger.kind() == ErrorKind::Lost && is_held(&there).await);
        there.release_holder("a", holder).await.unwrap();
        assert_eq!(there.release_holder("a", holder).await.unwrap_err().kind(), ErrorKind::Lost);

        detach(&here).await;
        here.close().await;
        drop(here);
        sleep(9 * SECOND).await;
        assert!(is_held(&there).await);
        sleep(2 * SECOND).await;
        assert!(!is_held(&there).await);
    }
}

#[tokio::test(start_paused = true)]
async fn extension_keeps_the_token_and_never_shortens_or_revives() {
    let members = (0..3).map(|_| Arc::new(MemoryStore::new()) as Arc<dyn LockStore>);
    let quorum = Locks::new(Quorum::open(members).await.unwrap());
    assert!(!quorum.guarantees().run_records);
    for locks in [Locks::new(MemoryStore::new()), quorum] {
        let holder = detach(&locks).await;
        let token = locks.inspect("a").await.unwrap().remove(0).token;
        locks.extend_holder("a", holder, 30 * SECOND).await.unwrap();
        locks.extend_holder("a", holder, SECOND).await.unwrap();
        sleep(29 * SECOND).await;
        assert_eq!(locks.inspect("a").await.unwrap()[0].token, token);
        sleep(2 * SECOND).await;
        assert_eq!(locks.extend_holder("a", holder, 30 * SECOND).await.unwrap_err().kind(), ErrorKind::Lost);
        assert!(!is_held(&locks).await);
        locks.release_holder("a", detach(&locks).await).await.unwrap();
        assert!(!is_held(&locks).await);
    }
}

#[tokio::test(start_paused = true)]
async fn late_release_by_holder_spares_the_next_lease() {
    let store = TestStore::new();
    let locks = store.builder().build();
    let holder = detach(&locks).await;
    store.script(Call::Release, [Disturbance::ApplyTwice(SECOND)]);
    locks.release_holder("a", holder).await.unwrap();
    let _next = locks.lock("a").as_holder(holder).acquire().await.unwrap();
    store.late_calls_end().await;
    assert!(is_held(&locks).await);
}

#[tokio::test(start_paused = true)]
async fn detach_refuses_leases_that_need_a_guard() {
    let locks = Locks::new(MemoryStore::new());
    let lock = || locks.lock("a");
    for lock in [lock(), lock().fixed().at_most(SECOND), lock().fixed().hold_at_least(SECOND)] {
        assert_eq!(lock.acquire().await.unwrap().detach().unwrap_err().kind(), ErrorKind::InvalidConfig);
    }

    let locks = TestStore::like(Guarantees::NONE.expiry(Expiry::Connection)).builder().build();
    assert_eq!(locks.lock("a").fixed().acquire().await.unwrap().detach().unwrap_err().kind(), ErrorKind::TooWeak);
    assert!(locks.lock("a").try_acquire().await.unwrap().is_some(), "the refused lease was released");

    let locks = TestStore::like(Guarantees::of_consensus(3)).builder().build();
    let holder = detach(&locks).await;
    assert_eq!(locks.extend_holder("a", holder, 60 * SECOND).await.unwrap_err().kind(), ErrorKind::TooWeak);
}

#[cfg(feature = "blocking")]
#[test]
fn blocking_api_detaches_extends_and_releases() {
    let locks = TestStore::new().locks().blocking();
    let holder = locks.lock("a").ttl(600 * SECOND).fixed().acquire().unwrap().detach().unwrap();
    locks.extend_holder("a", holder, 3600 * SECOND).unwrap();
    assert!(locks.inspect("a").unwrap()[0].remaining > Some(600 * SECOND));
    locks.release_holder("a", holder).unwrap();
    assert_eq!(locks.inspect("a").unwrap(), []);
}
