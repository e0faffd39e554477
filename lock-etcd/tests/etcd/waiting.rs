//! Waiters, and the expiry of their leases.

use std::time::Duration;

use lock_core::{Attempt, Claim, Converter, LockName, LockStore, ReleaseOutcome, Share};
use lock_testkit::{Etcd, bounded, equal, eventually};

use crate::fixture::{keys, locks, secs, shared_server, store, unique_name};

#[tokio::test(flavor = "multi_thread")]
async fn waiter_with_expired_lease_is_not_granted() {
    let (etcd, name) = (shared_server(), unique_name("expired-waiter"));
    let (ours, theirs) = (store(etcd.endpoints()).await, locks(etcd.endpoints(), secs(30)).await);
    let holder = theirs.lock(&name).acquire().await.unwrap();
    // Without an engine it is not renewed.
    let waiter = Claim::queueing(name.clone(), secs(4));
    assert!(matches!(ours.request(&waiter).await.unwrap(), Attempt::Held(_)));
    let place = keys(etcd, name.as_str());
    assert_eq!(place.len(), 2);
    eventually("the waiter's key to expire", async || equal(keys(etcd, name.as_str()).len(), 1)).await;
    let newcomer = tokio::spawn(theirs.lock(&name).acquire());
    eventually("the newcomer to queue", async || equal(keys(etcd, name.as_str()).len(), 2)).await;
    holder.release().await.unwrap();
    let newcomer = bounded("the newcomer", newcomer).await.unwrap().unwrap();
    match ours.request(&waiter).await.unwrap() {
        Attempt::Held(held) => assert_eq!(held.by.holder, Some(newcomer.holder())),
        Attempt::Granted(lease) => panic!("granted with a lease that has ended: {lease:?}"),
    }
    newcomer.release().await.unwrap();
    ours.release(&waiter, Duration::ZERO).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiter_notices_the_end_of_its_session_and_takes_a_new_place() {
    let etcd = Etcd::start(1);
    let (ours, theirs) = (locks(etcd.proxy_endpoints(), secs(5)).await, locks(etcd.endpoints(), secs(30)).await);
    let holder = theirs.lock("job").acquire().await.unwrap();
    let waiter = tokio::spawn(ours.lock("job").acquire());
    eventually("the waiter to queue", async || equal(keys(&etcd, "job").len(), 2)).await;
    let place = keys(&etcd, "job");
    etcd.member(0).proxy().hold();
    eventually("the waiter's key to expire", async || equal(keys(&etcd, "job").len(), 1)).await;
    etcd.member(0).proxy().forward();
    eventually("the waiter to queue again", async || equal(keys(&etcd, "job").len(), 2)).await;
    assert_ne!(keys(&etcd, "job"), place);
    holder.release().await.unwrap();
    let guard = bounded("the waiter's grant", waiter).await.unwrap().unwrap();
    assert!(guard.is_valid());
    guard.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn compaction_does_not_disturb_waiters() {
    let (etcd, name) = (shared_server(), unique_name("compacted"));
    let locks = locks(etcd.endpoints(), secs(30)).await;
    let holder = locks.lock(&name).acquire().await.unwrap();
    let waiter = tokio::spawn(locks.lock(&name).acquire());
    eventually("the waiter to queue", async || equal(keys(etcd, name.as_str()).len(), 2)).await;
    let last = locks.lock(unique_name("revision")).acquire().await.unwrap().token_if_any().unwrap().number();
    assert!(etcd.etcdctl().args(["compact", &last.to_string()]).status().unwrap().success());
    holder.release().await.unwrap();
    bounded("the waiter's grant", waiter).await.unwrap().unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn claims_of_one_session_for_one_name_are_independent() {
    let (etcd, name) = (shared_server(), unique_name("apart"));
    let ours = store(etcd.endpoints()).await;
    let claim = || Claim::queueing(LockName::new(&name).unwrap(), secs(30));
    let (first, second) = (claim(), claim());
    let Attempt::Granted(lease) = ours.request(&first).await.unwrap() else { panic!("the lock was held") };
    let Attempt::Held(held) = ours.request(&second).await.unwrap() else { panic!("the lock was free") };
    assert!(lease.session.is_some());
    assert_eq!(lease.session, held.session, "the claims are on different sessions");
    ours.release(&first, Duration::ZERO).await.unwrap();
    ours.release(&first, Duration::ZERO).await.unwrap();
    assert!(matches!(ours.request(&second).await.unwrap(), Attempt::Granted(_)));
    ours.release(&second, Duration::ZERO).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn fixed_lock_has_a_dedicated_lease_and_expires() {
    let (etcd, name) = (shared_server(), unique_name("fixed"));
    let locks = locks(etcd.endpoints(), secs(5)).await;
    let renewed = locks.lock(unique_name("renewed")).acquire().await.unwrap();
    let fixed = locks.lock(&name).fixed().acquire().await.unwrap();
    fixed.renew().await.unwrap();
    assert_eq!(bounded("the lease to expire", fixed.lost()).await, lock_core::LossReason::Expired);
    eventually("the key's deletion", async || keys(etcd, name.as_str()).is_empty()).await;
    assert!(renewed.is_valid());
    renewed.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn exclusive_request_is_not_granted_after_a_downgrade() {
    let ours = store(shared_server().endpoints()).await;
    let claim = Claim::new(unique_name("downgraded"), secs(30)).with_share(Share::Write);
    let Attempt::Granted(lease) = ours.request(&claim).await.unwrap() else { panic!("the lock was held") };
    ours.convert(&claim, lease.token.unwrap().number(), Share::Read).await.unwrap().unwrap();
    assert!(matches!(ours.request(&claim).await.unwrap(), Attempt::Held(_)));
    assert_eq!(ours.release(&claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
}
