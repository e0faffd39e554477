//! Lost requests, lost replies and abandoned requests.

use std::time::Duration;

use lock_core::{Attempt, Claim, LockName, LockStore, Share};
use lock_testkit::{bounded, equal, eventually};
use zookeeper_client::{Acls, Client, CreateMode};

use crate::fixture::{
    client, locks, locks_on, nodes, secs, shared_server, shared_server_proxy, store, through, unique_name,
};
use crate::relay::Loss;
use crate::rivals::{Rivals, claim, hold, is_granted, release, token_of};

/// Creates a lock node that the server does not remove while it is empty.
async fn create_lock_node(client: &Client, name: &LockName) {
    client.mkdir(&format!("/app/{name}"), &CreateMode::Persistent.with_acls(Acls::anyone_all())).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn create_with_lost_reply_is_found_by_its_guid() {
    let proxy = shared_server_proxy();
    let job = unique_name("job");
    let (ours, client) = (store(through(&proxy)).await, client(shared_server()).await);
    create_lock_node(&client, &job).await;
    let (first, claim) = (Claim::queueing(unique_name("first"), secs(60)), Claim::queueing(job.clone(), secs(60)));
    // The session is open, and the lock node exists.
    assert!(matches!(ours.request(&first).await.unwrap(), Attempt::Granted(_)));
    locks_on(&ours, secs(60)).lock(&job).acquire().await.unwrap().release().await.unwrap();
    proxy.lose_replies();
    let request = tokio::spawn({
        let (ours, claim) = (ours.clone(), claim.clone());
        async move { ours.request(&claim).await }
    });
    eventually("the node's creation", async || equal(nodes(&client, job.as_str()).await.len(), 1)).await;
    let created = nodes(&client, job.as_str()).await;
    proxy.forward();
    let lost = bounded("the failure", request).await.unwrap().unwrap_err();
    assert!(lost.may_have_taken_effect(), "{lost:?}");
    let Attempt::Granted(lease) = bounded("the answer", ours.request(&claim)).await.unwrap() else {
        panic!("not granted")
    };
    assert_eq!(nodes(&client, job.as_str()).await, created, "the retry did not reuse the first node");
    let czxid = client.check_stat(&created[0]).await.unwrap().unwrap().czxid;
    assert_eq!(lease.token.unwrap().number(), czxid.unsigned_abs());
    ours.release(&claim, Duration::ZERO).await.unwrap();
    assert!(nodes(&client, job.as_str()).await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn create_with_lost_reply_is_deleted_on_cancellation() {
    let proxy = shared_server_proxy();
    let job = unique_name("job");
    let (ours, client) = (locks(through(&proxy), secs(60)).await, client(shared_server()).await);
    let other = ours.lock(unique_name("other")).acquire().await.unwrap();
    create_lock_node(&client, &job).await;
    ours.lock(&job).acquire().await.unwrap().release().await.unwrap();
    proxy.lose_replies();
    let acquire = tokio::spawn(ours.lock(&job).acquire());
    eventually("the node's creation", async || equal(nodes(&client, job.as_str()).await.len(), 1)).await;
    acquire.abort();
    drop(acquire.await);
    proxy.forward();
    eventually("the node's deletion", async || nodes(&client, job.as_str()).await.is_empty()).await;
    assert!(other.is_valid());
    other.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn first_entry_of_a_new_lock_is_deleted_after_a_lost_reply() {
    let proxy = shared_server_proxy();
    let job = unique_name("job");
    // The delayed round trips before the node is created take most of the default timeouts.
    let mut config = crate::fixture::config(through(&proxy));
    config.response_timeout = Some(secs(10));
    let ours = lock_core::Locks::builder(lock_zk::ZkStore::connect(config, &lock_core::Clock::system()).await.unwrap());
    let (ours, client) = (ours.ttl(secs(60)).call_timeout(secs(20)).build(), client(shared_server()).await);
    let other = ours.lock(unique_name("other")).acquire().await.unwrap();
    // The replies are still in flight when the node becomes visible.
    proxy.delay(Duration::from_millis(1_200));
    let lock = ours.lock(&job);
    let trying = tokio::spawn(async move { lock.try_acquire().await });
    eventually("the node's creation", async || equal(nodes(&client, job.as_str()).await.len(), 1)).await;
    proxy.lose_replies();
    let lost = bounded("the failure", trying).await.unwrap().unwrap_err();
    assert!(lost.may_have_taken_effect(), "{lost:?}");
    proxy.delay(Duration::ZERO);
    proxy.forward();
    eventually("the node's deletion", async || nodes(&client, job.as_str()).await.is_empty()).await;
    assert!(other.is_valid(), "{:?}", other.check());
    other.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_release_is_retried_after_reconnecting() {
    let proxy = shared_server_proxy();
    let job = unique_name("job");
    let (ours, client) = (locks(through(&proxy), secs(60)).await, client(shared_server()).await);
    let other = ours.lock(unique_name("other")).acquire().await.unwrap();
    let guard = ours.lock(&job).acquire().await.unwrap();
    proxy.hold();
    let release = tokio::spawn(guard.release());
    proxy.cut();
    let released = tokio::time::timeout(secs(1), release).await;
    drop(released);
    proxy.forward();
    eventually("the node's deletion", async || nodes(&client, job.as_str()).await.is_empty()).await;
    let next = bounded("the next grant", ours.lock(&job).acquire()).await.unwrap();
    next.release().await.unwrap();
    assert!(other.is_valid(), "{:?}", other.check());
    other.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn acquire_dropped_while_disconnected_leaves_no_node() {
    let proxy = shared_server_proxy();
    let job = unique_name("job");
    let (ours, client) = (locks(through(&proxy), secs(60)).await, client(shared_server()).await);
    let other = ours.lock(unique_name("other")).acquire().await.unwrap();
    proxy.cut();
    // Its request waits in the client, which will send it when it is connected again.
    let acquire = tokio::spawn(ours.lock(&job).acquire());
    tokio::time::sleep(Duration::from_millis(200)).await;
    acquire.abort();
    drop(acquire.await);
    proxy.forward();
    // Older requests of this session have been served when this one is answered.
    bounded("a renewal", async { while other.renew().await.is_err() {} }).await;
    eventually("the node's deletion", async || nodes(&client, job.as_str()).await.is_empty()).await;
    assert!(other.is_valid());
    other.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn disconnected_waiter_is_granted_only_after_the_release() {
    let Rivals { relay, ours, theirs } = Rivals::connect().await;
    for (store, loss) in
        [(&ours, Loss::Request), (&ours, Loss::Reply), (&theirs, Loss::Request), (&theirs, Loss::Reply)]
    {
        for step in 0.. {
            let name = unique_name("disconnected");
            let holder = hold(store, &name, Share::Lock).await;
            let waiter = claim(&name, Share::Lock);
            let Some(_) = relay.disconnect(step, loss, ours.request(&waiter)).await else { break };
            assert!(!is_granted(&ours, &waiter).await, "{loss:?} {step}: granted beside the holder");
            let previous = token_of(store, &holder).await;
            release(store, &holder).await;
            assert!(token_of(&ours, &waiter).await > previous, "{loss:?} {step}: the token did not increase");
        }
    }
}
