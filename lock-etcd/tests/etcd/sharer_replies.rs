//! Lost replies to reads, permits, elections and conversions.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{Attempt, Claim, HeldBy, LockName, LockStore as _, Locks, ReleaseOutcome, Share, Space};
use lock_testkit::{Etcd, bounded, equal, eventually};

use crate::fixture::{keys, locks, secs, store};

/// Two processes: one behind a proxy that can lose replies, and an observer.
async fn processes(etcd: &Etcd) -> (Locks, Locks) {
    let (ours, theirs) = (locks(etcd.proxy_endpoints(), secs(60)).await, locks(etcd.endpoints(), secs(60)).await);
    // Opens the session.
    ours.lock("first").acquire().await.unwrap().release().await.unwrap();
    (ours, theirs)
}

/// Runs a call, losing its replies until the observer sees its effect.
async fn without_replies<T: Send + 'static>(
    (etcd, observer): (&Etcd, &Locks),
    call: impl Future<Output = T> + Send + 'static,
    is_done: impl Fn(&[HeldBy]) -> bool,
) -> T {
    etcd.member(0).proxy().lose_replies();
    let call = tokio::spawn(call);
    eventually("the call's effect", async || is_done(&observer.inspect("job").await.unwrap())).await;
    etcd.member(0).proxy().forward();
    bounded("the reply", call).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn conversion_with_lost_reply_is_recovered() {
    let etcd = Etcd::start(1);
    let (_, theirs) = processes(&etcd).await;
    let is_exclusive: fn(&[HeldBy]) -> bool = |by| by.len() == 1 && by[0].share.is_exclusive();
    let is_shared: fn(&[HeldBy]) -> bool = |by| by.len() == 1 && !by[0].share.is_exclusive();
    let (store, claim) = (store(etcd.proxy_endpoints()).await, Claim::new(LockName::new("job").unwrap(), secs(60)));
    let claim = claim.with_share(Share::Read);
    let Attempt::Granted(lease) = store.request(&claim).await.unwrap() else { panic!("the lock was held") };
    let mut tokens = vec![lease.token.unwrap().number()];
    // The first conversion moves the key, and the other two change it in place.
    for (to, is_done) in [(Share::Write, is_exclusive), (Share::Read, is_shared), (Share::Write, is_exclusive)] {
        let (store, claim, token) = (store.clone(), claim.clone(), tokens[tokens.len() - 1]);
        let convert = async move {
            loop {
                if let Ok(converted) = store.converter().unwrap().convert(&claim, token, to).await {
                    return converted.expect("the sole holder's conversion was refused").token.unwrap().number();
                }
            }
        };
        tokens.push(without_replies((&etcd, &theirs), convert, is_done).await);
        let reader = theirs.rw_lock("job").try_read().await.unwrap();
        assert_eq!(reader.is_some(), to == Share::Read);
        if let Some(reader) = reader {
            reader.release().await.unwrap();
        }
    }
    assert!(tokens[0] < tokens[1] && tokens[1] == tokens[2] && tokens[2] < tokens[3], "{tokens:?}");
    assert_eq!(keys(&etcd, "job").len(), 1);
    assert_eq!(store.release(&claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    assert_eq!(keys(&etcd, "job"), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_with_lost_reply_keeps_its_observed_epoch() {
    let etcd = Etcd::start(1);
    let (ours, theirs) = processes(&etcd).await;
    let shows =
        |value: &'static str| move |by: &[HeldBy]| by.iter().any(|by| by.value.as_deref() == Some(value.as_bytes()));
    let election = ours.election("job");
    let campaign = async move { election.campaign("one").await };
    let leader = Arc::new(without_replies((&etcd, &theirs), campaign, shows("one")).await.unwrap());
    let epoch = || async { theirs.election("job").leader().await.unwrap().unwrap().token.unwrap().number() };
    let first = epoch().await;
    let proclaiming = leader.clone();
    let proclaim = async move { while proclaiming.proclaim("two").await.is_err() {} };
    without_replies((&etcd, &theirs), proclaim, shows("two")).await;
    assert_eq!(epoch().await, first, "a new value changed the epoch");

    // A candidate is elected after waiting, and that reply is lost.
    let next = theirs.election("job");
    let next = tokio::spawn(async move { next.campaign("three").await });
    eventually("the waiter to queue", async || equal(keys(&etcd, "job").len(), 2)).await;
    Arc::into_inner(leader).unwrap().resign().await.unwrap();
    let next = bounded("the next grant", next).await.unwrap().unwrap();
    let second = epoch().await;
    let last = ours.election("job");
    let last = tokio::spawn(async move { last.campaign("four").await });
    eventually("the waiter to queue", async || equal(keys(&etcd, "job").len(), 2)).await;
    etcd.member(0).proxy().lose_replies();
    next.resign().await.unwrap();
    eventually("the waiter's grant", async || shows("four")(&theirs.inspect("job").await.unwrap())).await;
    etcd.member(0).proxy().forward();
    let last = bounded("the last grant", last).await.unwrap().unwrap();
    assert!(first < second && second < epoch().await);
    last.resign().await.unwrap();
    assert!(theirs.election("job").leader().await.unwrap().is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn share_with_lost_reply_is_counted_once() {
    let etcd = Etcd::start(1);
    let (ours, theirs) = processes(&etcd).await;
    let other = theirs.rw_lock("job").read().await.unwrap();
    let reader = without_replies((&etcd, &theirs), ours.rw_lock("job").read(), |by| by.len() == 2).await.unwrap();
    let held = theirs.semaphore("job", 2).acquire().await.unwrap();
    etcd.member(0).proxy().lose_replies();
    let permit = tokio::spawn(ours.semaphore("job", 2).acquire());
    eventually("the second permit", async || equal(theirs.inspect_in(Space::Permits, "job").await.unwrap().len(), 2))
        .await;
    etcd.member(0).proxy().forward();
    let permit = bounded("the reply", permit).await.unwrap().unwrap();
    assert_eq!(theirs.inspect("job").await.unwrap().len(), 2);
    assert_eq!(theirs.inspect_in(Space::Permits, "job").await.unwrap().len(), 2);
    for released in [reader.release().await, other.release().await, permit.release().await, held.release().await] {
        released.unwrap();
    }
    assert_eq!(keys(&etcd, "job"), [""; 0]);
    assert!(theirs.inspect_in(Space::Permits, "job").await.unwrap().is_empty());
}
