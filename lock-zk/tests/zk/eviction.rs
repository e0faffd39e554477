//! A refusal names the blocking waiter, and operators can evict it.

use std::time::Duration;

use lock_core::{Attempt, BreakMode, Claim, ErrorKind, HeldBy, LockStore, Result, Share};

use crate::fixture::{secs, shared_server, store, unique_name};
use crate::rivals::{Rivals, enqueue, hold, is_granted, permit, release};

/// Returns the obstacle, or `None` for a grant.
async fn obstacle(store: &dyn LockStore, claim: &Claim) -> Option<HeldBy> {
    match store.request(claim).await.unwrap() {
        Attempt::Granted(_) => None,
        Attempt::Held(held) => Some(held.by),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn blocking_waiter_is_reported_and_evicted() -> Result<()> {
    let store = store(shared_server().endpoints()).await;
    for (shared, narrow) in [(Share::Read, Share::Write), (permit(4), permit(2))] {
        let name = unique_name("evicted");
        let [first, second, waiter, behind] =
            [shared, shared, narrow, shared].map(|share| Claim::queueing(name.clone(), secs(60)).with_share(share));
        assert!(obstacle(&*store, &first).await.is_none() && obstacle(&*store, &second).await.is_none());
        let by = obstacle(&*store, &waiter).await.unwrap();
        assert!(!by.waiting && [&first, &second].iter().any(|claim| by.holder == Some(claim.holder())), "{by:?}");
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
    let store = store(shared_server().endpoints()).await;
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

#[tokio::test(flavor = "multi_thread")]
async fn waiter_that_is_granted_during_its_eviction_keeps_the_lock() -> Result<()> {
    let Rivals { relay, ours, theirs } = Rivals::connect().await;
    for (share, leaving) in [(Share::Lock, 0), (permit(2), 0), (permit(2), 1)] {
        for step in 0.. {
            let name = unique_name("granted");
            let mut holders = Vec::new();
            for _ in 0..share.limit() {
                holders.push(hold(&theirs, &name, share).await);
            }
            let waiter = enqueue(&theirs, &name, share).await;
            let seen = theirs.waiters(&name, share.space()).await?.remove(0);
            let evict = ours.break_lock(&name, &seen, BreakMode::Now);
            let hand_over = async {
                release(&theirs, &holders[leaving]).await;
                assert!(is_granted(&theirs, &waiter).await);
            };
            let Some((eviction, ())) = relay.interrupt(step, evict, hand_over).await else { break };
            assert!(eviction?.is_none(), "step {step}: the holder of a {share} was evicted as a waiter");
            enqueue(&theirs, &name, share).await;
        }
    }
    Ok(())
}
