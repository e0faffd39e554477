//! Breaking locks, and evicting waiters that block others.

use std::time::Duration;

use lock_core::{Attempt, BreakMode, Claim, ErrorKind, HeldBy, LockStore, Result, Share};
use lock_testkit::eventually;

use crate::fixture::{locks, non_retrying_store, secs, shared_server, unique_name};
use crate::scene::permit;

/// Returns the obstacle, or `None` for a grant.
async fn obstacle(store: &dyn LockStore, claim: &Claim) -> Option<HeldBy> {
    match store.request(claim).await.unwrap() {
        Attempt::Granted(_) => None,
        Attempt::Held(held) => Some(held.by),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn blocking_waiter_is_reported_and_evicted() -> Result<()> {
    let store = non_retrying_store(shared_server().endpoints()).await;
    for (shared, narrow) in [(Share::Read, Share::Write), (permit(4), permit(2))] {
        let name = unique_name("evicted");
        let [first, second, waiter, behind] =
            [shared, shared, narrow, shared].map(|share| Claim::queueing(name.clone(), secs(60)).with_share(share));
        assert!(obstacle(&*store, &first).await.is_none() && obstacle(&*store, &second).await.is_none());
        let by = obstacle(&*store, &waiter).await.unwrap();
        assert_eq!((by.holder, by.waiting), (Some(first.holder()), false));
        for claim in [&Claim::new(name.clone(), secs(60)).with_share(shared), &behind, &behind] {
            let by = obstacle(&*store, claim).await.unwrap();
            assert_eq!((by.holder, by.waiting, by.token), (Some(waiter.holder()), true, None));
        }

        let seen = store.waiters(&name, shared.space()).await?.remove(0);
        let eviction = store.break_lock(&name, &seen, BreakMode::Revoke).await?.unwrap();
        assert_eq!((eviction.evicted.holder, eviction.token), (Some(waiter.holder()), None));
        assert!(obstacle(&*store, &behind).await.is_none());
        assert_eq!(store.request(&waiter).await.unwrap_err().kind(), ErrorKind::Contended);
        store.release(&waiter, Duration::ZERO).await?;
        assert_eq!(store.inspect(&name, shared.space()).await?.len(), 3);
    }
    Ok(())
}

/// The eviction races with the release and the waiter's request. The waiter must never be both granted and evicted.
#[tokio::test(flavor = "multi_thread")]
async fn admitted_waiter_is_never_evicted() -> Result<()> {
    let store = non_retrying_store(shared_server().endpoints()).await;
    for delay in 0..20 {
        let name = unique_name("raced");
        let [holder, waiter] = [(); 2].map(|()| Claim::queueing(name.clone(), secs(60)));
        assert!(obstacle(&*store, &holder).await.is_none() && obstacle(&*store, &waiter).await.is_some());
        let seen = store.waiters(&name, holder.share().space()).await?.remove(0);
        let hand_over = async {
            tokio::time::sleep(Duration::from_millis(delay)).await;
            store.release(&holder, Duration::ZERO).await?;
            store.request(&waiter).await
        };
        match tokio::join!(store.break_lock(&name, &seen, BreakMode::Now), hand_over) {
            (Ok(Some(_)), Err(error)) if error.kind() == ErrorKind::Contended => {}
            (Ok(None), Ok(Attempt::Granted(_))) => {
                assert!(store.break_lock(&name, &seen, BreakMode::Now).await?.is_none());
                assert_eq!(store.inspect(&name, holder.share().space()).await?[0].holder, Some(waiter.holder()));
            }
            outcome => panic!("the eviction and the waiter's request disagree: {outcome:?}"),
        }
        store.release(&waiter, Duration::ZERO).await?;
    }
    Ok(())
}

/// A renewal can land between reading the lease and moving its key, so the remaining time is not an upper bound.
#[tokio::test(flavor = "multi_thread")]
async fn revoked_name_is_blocked_for_a_whole_ttl() {
    let (etcd, name) = (shared_server(), unique_name("revoked"));
    let locks = locks(etcd.endpoints(), secs(60)).await;
    let _guard = locks.lock(&name).fixed().acquire().await.unwrap();
    let seen = || async { locks.inspect(&name).await.unwrap().pop().unwrap() };
    eventually("a lease that has aged", async || seen().await.remaining < Some(secs(60))).await;
    let eviction = locks.break_lock(&name, &seen().await, BreakMode::Revoke).await.unwrap().unwrap();
    assert_eq!(eviction.free_in, secs(60));
}
