//! Lost and slow replies.

use std::time::Duration;

use lock_core::{Attempt, BreakMode, Claim, Clock, LockStore, ReleaseOutcome, Space};
use lock_etcd::{EtcdConfig, EtcdStore};
use lock_testkit::{Etcd, bounded, equal, eventually};

use crate::fixture::{ctl, keys, lease_of, locks, locks_on, non_retrying_store, secs, store, unique_name};

#[tokio::test(flavor = "multi_thread")]
async fn request_after_its_withdrawal_has_no_effect() {
    let etcd = Etcd::start(1);
    let (through, direct) = (store(etcd.proxy_endpoints()).await, store(etcd.endpoints()).await);
    let claim = Claim::new(lock_core::LockName::new("job").unwrap(), secs(30));
    etcd.member(0).proxy().lose_replies();
    // Open the session first, or the reply to its lease grant would be lost too.
    etcd.member(0).proxy().forward();
    let other = Claim::new(lock_core::LockName::new("other").unwrap(), secs(30));
    through.request(&other).await.unwrap();
    etcd.member(0).proxy().lose_replies();
    assert!(through.request(&claim).await.unwrap_err().may_have_taken_effect());
    etcd.member(0).proxy().forward();
    assert_eq!(direct.release(&claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
    // Repeat the request as if it had been delayed in flight. The claim is already withdrawn.
    drop(through.request(&claim).await.unwrap());
    assert_eq!(keys(&etcd, "job"), [""; 0]);
    let next = locks_on(&direct, secs(30)).lock("job").try_acquire().await.unwrap();
    assert!(next.is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn waiter_with_lost_reply_keeps_its_position() {
    let etcd = Etcd::start(1);
    let (ours, theirs) = (locks(etcd.proxy_endpoints(), secs(30)).await, locks(etcd.endpoints(), secs(30)).await);
    ours.lock("first").acquire().await.unwrap().release().await.unwrap();
    let holder = theirs.lock("job").acquire().await.unwrap();
    etcd.member(0).proxy().lose_replies();
    let second = tokio::spawn(ours.lock("job").acquire());
    eventually("the waiter to queue", async || equal(keys(&etcd, "job").len(), 2)).await;
    let third = tokio::spawn(theirs.lock("job").acquire());
    eventually("the third waiter to queue", async || equal(keys(&etcd, "job").len(), 3)).await;
    etcd.member(0).proxy().forward();
    holder.release().await.unwrap();
    let second = bounded("the second grant", second).await.unwrap().unwrap();
    assert!(!third.is_finished(), "a later waiter was granted first");
    let token = second.token_if_any().cloned();
    second.release().await.unwrap();
    let third = bounded("the third grant", third).await.unwrap().unwrap();
    assert!(third.token_if_any() > token.as_ref());
    third.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn call_in_flight_at_a_slow_member_is_not_repeated() {
    let etcd = Etcd::start(1);
    let mut config = EtcdConfig::new(etcd.proxy_endpoints());
    config.response_timeout = secs(1);
    let store = EtcdStore::connect(config, &Clock::system()).await.unwrap();
    let claim = |what| Claim::new(unique_name(what), secs(60));
    assert!(matches!(store.request(&claim("session")).await.unwrap(), Attempt::Granted(_)));
    let before = etcd.transactions();
    etcd.member(0).proxy().delay(Duration::from_millis(600));
    assert!(matches!(store.request(&claim("slow")).await.unwrap(), Attempt::Granted(_)));
    assert_eq!(etcd.transactions() - before, 1, "the call was repeated while in flight");
}

#[tokio::test(flavor = "multi_thread")]
async fn token_after_a_lost_reply_is_the_one_that_status_shows() {
    let etcd = Etcd::start(1);
    let (ours, theirs) = (locks(etcd.proxy_endpoints(), secs(30)).await, store(etcd.endpoints()).await);
    ours.lock("first").acquire().await.unwrap().release().await.unwrap();
    etcd.member(0).proxy().lose_replies();
    let acquire = tokio::spawn(ours.lock("job").acquire());
    eventually("the request to create the key", async || equal(keys(&etcd, "job").len(), 1)).await;
    // The repeated request then sees a later revision.
    ctl(&etcd, "put unrelated value");
    etcd.member(0).proxy().forward();

    let guard = bounded("the grant", acquire).await.unwrap().unwrap();
    let holders = theirs.inspect(guard.name(), Space::Locks).await.unwrap();
    assert_eq!(holders[0].token.as_ref(), guard.token_if_any());
}

#[tokio::test(flavor = "multi_thread")]
async fn break_with_a_lost_reply_completes() {
    let etcd = Etcd::start(1);
    let proxy = etcd.member(0).proxy();
    let operator = non_retrying_store(etcd.proxy_endpoints()).await;
    let holder = locks(etcd.endpoints(), secs(60)).await.lock("job").acquire().await.unwrap();
    let seen = operator.inspect(holder.name(), Space::Locks).await.unwrap().remove(0);
    let holders_lease = lease_of(&etcd, "job");

    proxy.hold_at("revoked");
    let (eviction, ()) = tokio::join!(operator.break_lock(holder.name(), &seen, BreakMode::Now), async {
        eventually("the break to be sent", async || equal(proxy.is_holding(), true)).await;
        proxy.hold_replies();
        eventually("the key to move", async || equal(lease_of(&etcd, "job") == holders_lease, false)).await;
        proxy.cut();
        proxy.forward();
    });
    assert!(eviction.unwrap().unwrap().token.as_ref() > holder.token_if_any());
    assert_eq!(keys(&etcd, "job"), [""; 0]);
}
