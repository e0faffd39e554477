//! Sessions that end while a claim waits or holds.

use std::time::{Duration, Instant};

use lock_core::{Attempt, Claim, LockStore, LossReason, ReleaseOutcome};
use lock_testkit::{ZooKeeper, bounded, eventually};

use crate::fixture::{
    client, locks, locks_on, nodes, secs, session_of, shared_server, shared_server_proxy, start_waiting, store,
    through, unique_name,
};

#[tokio::test(flavor = "multi_thread")]
async fn ended_session_loses_all_leases_and_is_replaced() {
    let (zookeeper, name) = (shared_server(), unique_name("ended"));
    let (locks, client) = (locks(zookeeper.endpoints(), secs(60)).await, client(zookeeper).await);
    let guards = [locks.lock(&name).acquire().await.unwrap(), locks.lock(unique_name("too")).acquire().await.unwrap()];
    let node = nodes(&client, name.as_str()).await.remove(0);
    let ended = session_of(&client, &node).await;
    zookeeper.end_session(ended);
    for guard in &guards {
        assert_eq!(bounded("the loss", guard.lost()).await, LossReason::SessionEnded);
    }
    let next = locks.lock(&name).acquire().await.unwrap();
    let entries = nodes(&client, name.as_str()).await;
    assert_eq!(entries.len(), 1, "the old session's node remains");
    assert_ne!(session_of(&client, &entries[0]).await, ended);
    assert!(next.is_valid());
    next.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiter_whose_session_ends_takes_a_new_place_and_is_served() {
    let (zookeeper, name) = (shared_server(), unique_name("waiter"));
    let (ours, theirs) = (locks(zookeeper.endpoints(), secs(60)).await, locks(zookeeper.endpoints(), secs(60)).await);
    let client = client(zookeeper).await;
    let holder = theirs.lock(&name).acquire().await.unwrap();
    let waiter = start_waiting(&ours, &name).await;
    let place = nodes(&client, name.as_str()).await.remove(1);
    zookeeper.end_session(session_of(&client, &place).await);
    eventually("the waiter to queue again", async || {
        let entries = nodes(&client, name.as_str()).await;
        entries.len() == 2 && entries[1] != place
    })
    .await;
    assert!(!waiter.is_finished());
    holder.release().await.unwrap();
    let guard = bounded("the waiter's grant", waiter).await.unwrap().unwrap();
    assert!(guard.is_valid());
    guard.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn disconnected_lease_ends_at_its_deadline() {
    let proxy = shared_server_proxy();
    let ours = locks(through(&proxy), secs(4)).await;
    let theirs = locks(shared_server().endpoints(), secs(4)).await;
    let name = unique_name("suspended");
    let guard = ours.lock(&name).acquire().await.unwrap();
    let remaining = guard.remaining();
    let began = Instant::now();
    proxy.cut();
    assert!(guard.is_valid(), "a disconnect invalidated the lease");
    assert_eq!(bounded("the loss", guard.lost()).await, LossReason::Expired);
    assert!(began.elapsed() >= remaining / 2, "the lease was lost long before its deadline");
    let next = bounded("the next grant", theirs.lock(&name).acquire()).await.unwrap();
    // Reconnecting does not restore the old session's nodes.
    proxy.forward();
    drop(guard);
    let client = client(shared_server()).await;
    let again = bounded("another lock", ours.lock(unique_name("other")).acquire()).await.unwrap();
    assert_eq!(nodes(&client, name.as_str()).await.len(), 1);
    assert!(next.is_valid());
    next.release().await.unwrap();
    again.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn reconnecting_in_time_keeps_the_lease() {
    let proxy = shared_server_proxy();
    let job = unique_name("job");
    let ours = locks(through(&proxy), secs(20)).await;
    let guard = ours.lock(&job).acquire().await.unwrap();
    for _ in 0..3 {
        proxy.cut();
        proxy.forward();
        eventually("a renewal", async || guard.renew().await.is_ok()).await;
    }
    assert!(guard.is_valid(), "{:?}", guard.check());
    guard.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn fixed_lease_has_a_dedicated_session_and_expires() {
    let (zookeeper, name) = (shared_server(), unique_name("fixed"));
    let (locks, client) = (locks(zookeeper.endpoints(), secs(4)).await, client(zookeeper).await);
    let renewed = locks.lock(unique_name("renewed")).acquire().await.unwrap();
    let fixed = locks.lock(&name).fixed().acquire().await.unwrap();
    let (one, other) = (nodes(&client, renewed.name().as_str()).await, nodes(&client, name.as_str()).await);
    assert_ne!(session_of(&client, &one[0]).await, session_of(&client, &other[0]).await);
    fixed.renew().await.unwrap();
    assert_eq!(bounded("the lease to expire", fixed.lost()).await, LossReason::Expired);
    eventually("the node's deletion", async || nodes(&client, name.as_str()).await.is_empty()).await;
    assert!(renewed.is_valid());
    renewed.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn manually_renewed_fixed_lease_stays_valid() {
    let (zookeeper, name) = (shared_server(), unique_name("by-hand"));
    let locks = locks(zookeeper.endpoints(), secs(8)).await;
    let fixed = locks.lock(&name).fixed().acquire().await.unwrap();
    let over = Instant::now() + secs(10);
    while Instant::now() < over {
        // On a busy machine an answer may be late.
        if let Err(error) = fixed.renew().await {
            assert!(error.is_retryable(), "{error:?}");
        }
    }
    assert!(fixed.is_valid(), "{:?}", fixed.check());
    fixed.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn ttl_is_clamped_to_the_server_limits() {
    let locks = locks(shared_server().endpoints(), secs(10)).await;
    let guard = locks.lock(unique_name("short")).ttl(ZooKeeper::TICK).acquire().await.unwrap();
    assert_eq!(guard.ttl(), ZooKeeper::TICK * 4);
    guard.release().await.unwrap();
    let guard = locks.lock(unique_name("long")).ttl(secs(1_000)).acquire().await.unwrap();
    assert_eq!(guard.ttl(), secs(120));
    guard.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn claim_of_an_ended_session_is_withdrawn_by_another() {
    let (zookeeper, name) = (shared_server(), unique_name("withdrawn"));
    let (ours, client) = (store(zookeeper.endpoints()).await, client(zookeeper).await);
    let claim = Claim::new(name.clone(), secs(60));
    let Attempt::Granted(lease) = ours.request(&claim).await.unwrap() else { panic!("not granted") };
    let entries = nodes(&client, name.as_str()).await;
    zookeeper.end_session(session_of(&client, &entries[0]).await);
    let session = lease.session.unwrap();
    // Nothing renews this session, so it must end with the server's report.
    assert_eq!(bounded("the end of the session", session.lost()).await, LossReason::SessionEnded);
    // If the server has not deleted the nodes of the session yet, this does it.
    ours.release(&claim, Duration::ZERO).await.unwrap();
    assert!(nodes(&client, name.as_str()).await.is_empty());
    assert_eq!(ours.release(&claim, Duration::ZERO).await.unwrap(), ReleaseOutcome::NotHeld);
    let guard = locks_on(&ours, secs(30)).lock(&name).try_acquire().await.unwrap();
    guard.expect("the lock is still held").release().await.unwrap();
}
