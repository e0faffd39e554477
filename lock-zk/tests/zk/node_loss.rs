//! Nodes that were deleted, and nodes without a claim.

use std::sync::Arc;
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use futures_util::FutureExt as _;
use lock_core::{Attempt, BreakMode, Claim, LockStore};
use lock_testkit::{ZooKeeper, bounded, equal, eventually};
use tokio::sync::Notify;
use zookeeper_client::{Acls, CreateMode};

use crate::fixture::{
    client, locks, locks_on, nodes, secs, session_of, shared_server, shared_server_proxy, start_waiting, store,
    through, unique_name,
};

#[tokio::test(flavor = "multi_thread")]
async fn orphaned_node_is_deleted() {
    let (zookeeper, name) = (shared_server(), unique_name("orphan"));
    let claim = Claim::new(name.clone(), secs(30));
    let (ours, client) = (store(zookeeper.endpoints()).await, client(zookeeper).await);
    let locks = locks_on(&ours, secs(30));
    let guard = locks.lock(unique_name("other")).acquire().await.unwrap();
    assert!(matches!(LockStore::request(&*ours, &claim).await, Ok(Attempt::Granted(_))));
    guard.renew().await.unwrap();
    assert_eq!(nodes(&client, name.as_str()).await.len(), 1, "a claimed node was deleted");
    drop(claim);
    // The background thread may not have dropped the last renewal's result yet, which keeps the claim alive.
    eventually("a renewal that deletes the orphan", async || {
        guard.renew().await.unwrap();
        equal(nodes(&client, name.as_str()).await.len(), 0)
    })
    .await;
    assert!(guard.is_valid());
    guard.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn session_survives_deletion_of_its_heartbeat_node() {
    let (zookeeper, name) = (ZooKeeper::start(1), unique_name("own"));
    let (locks, client) = (locks(zookeeper.endpoints(), secs(12)).await, client(&zookeeper).await);
    let guard = locks.lock(&name).acquire().await.unwrap();
    let own = client.list_children("/app/%sessions").await.unwrap().remove(0);
    client.delete(&format!("/app/%sessions/{own}"), None).await.unwrap();
    tokio::time::sleep(secs(13)).await;
    assert!(guard.is_valid(), "{:?}", guard.check());
    guard.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn many_locks_cost_one_heartbeat() {
    let (zookeeper, prefix) = (ZooKeeper::start(1), unique_name("many"));
    let (locks, client) = (locks(zookeeper.endpoints(), secs(60)).await, client(&zookeeper).await);
    let mut guards = Vec::new();
    for i in 0..100 {
        guards.push(locks.lock(format!("{prefix}-{i}")).acquire().await.unwrap());
    }
    let mut sessions = std::collections::HashSet::new();
    for guard in &guards {
        sessions.insert(session_of(&client, &nodes(&client, guard.name().as_str()).await[0]).await);
    }
    assert_eq!(sessions.len(), 1, "the locks do not share one session");
    // Each of these renewals writes the grant time into some of the nodes.
    for _ in 0..100 / 16 + 2 {
        guards[0].renew().await.unwrap();
    }
    assert!(locks.inspect(guards[7].name()).await.unwrap().pop().unwrap().held_for.is_some());
    let before = client.set_data("/app/%realm", b"zk:0", None).await.unwrap().mzxid;
    guards[0].renew().await.unwrap();
    let writes = client.set_data("/app/%realm", b"zk:0", None).await.unwrap().mzxid - before - 1;
    assert!((1..=2).contains(&writes), "one renewal made {writes} writes");
    assert!(guards.iter().all(|guard| guard.remaining() > secs(50)), "one renewal did not extend every lock");
    drop(guards);
    locks.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn revoked_lock_is_blocked_until_the_old_lease_would_end() {
    let (zookeeper, name) = (shared_server(), unique_name("revoked"));
    let (ours, theirs) = (locks(zookeeper.endpoints(), secs(4)).await, locks(zookeeper.endpoints(), secs(4)).await);
    let client = client(zookeeper).await;
    let guard = ours.lock(&name).acquire().await.unwrap();
    let waiter = start_waiting(&theirs, &name).await;
    let seen = theirs.inspect(&name).await.unwrap().pop().unwrap();
    let broken = theirs.break_lock(&name, &seen, BreakMode::Revoke).await.unwrap().unwrap();
    assert!(broken.free_in >= guard.ttl(), "{broken:?}");
    // The blocking node has the place of the holder's.
    assert_eq!(nodes(&client, name.as_str()).await.len(), 2);
    assert!(theirs.inspect(&name).await.unwrap().pop().unwrap().vacant);
    let remaining = guard.remaining();
    let began = std::time::Instant::now();
    let next = bounded("the next grant", waiter).await.unwrap().unwrap();
    assert!(began.elapsed() >= remaining, "granted while the evicted lease may still be valid");
    assert!(!guard.is_valid());
    let used = broken.token.unwrap();
    assert!(used > *guard.token_if_any().unwrap() && *next.token_if_any().unwrap() >= used);
    next.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn empty_lock_nodes_are_deleted() {
    let zookeeper = ZooKeeper::start_configured(&[], &["znode.container.checkIntervalMs=300"]);
    let (locks, client) = (locks(zookeeper.endpoints(), secs(30)).await, client(&zookeeper).await);
    for i in 0..20 {
        locks.lock(format!("job-{i}")).acquire().await.unwrap().release().await.unwrap();
    }
    let held = locks.lock("held").acquire().await.unwrap();
    eventually("the deletion of empty lock nodes", async || {
        let mut left = client.list_children("/app").await.unwrap();
        left.retain(|node| !node.starts_with('%'));
        left == ["held"]
    })
    .await;
    // A lock node that is deleted meanwhile is recreated.
    let over = std::time::Instant::now() + secs(1);
    while std::time::Instant::now() < over {
        locks.lock("job").acquire().await.unwrap().release().await.unwrap();
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
    held.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn node_of_an_older_session_is_not_a_lease() {
    let (zookeeper, name) = (shared_server(), unique_name("dying"));
    let (ours, client) = (store(zookeeper.endpoints()).await, client(zookeeper).await);
    let claim = Claim::queueing(name.clone(), secs(30));
    // This client's session stands in for an older session of the same holder.
    let digits = claim.holder().to_string();
    let guid = [&digits[..8], &digits[8..12], &digits[12..16], &digits[16..20], &digits[20..]].join("-");
    client.mkdir(&format!("/app/{name}"), &CreateMode::Container.with_acls(Acls::anyone_all())).await.unwrap();
    let old = format!("/app/{name}/_c_{guid}-lock-");
    client.create(&old, b"", &CreateMode::EphemeralSequential.with_acls(Acls::anyone_all())).await.unwrap();
    let other = Claim::queueing(name.clone(), secs(30));
    assert!(matches!(LockStore::request(&*ours, &other).await, Ok(Attempt::Held(_))));
    // Its first request creates a new entry at the end of the queue.
    assert!(matches!(LockStore::request(&*ours, &claim).await, Ok(Attempt::Held(_))));
    let entries = nodes(&client, name.as_str()).await;
    assert_eq!(entries.len(), 3);
    assert_ne!(session_of(&client, &entries[2]).await, session_of(&client, &entries[0]).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn grant_polled_after_a_break_and_renewal_is_not_a_lease() {
    let (name, client) = (unique_name("stalled"), client(shared_server()).await);
    let proxy = shared_server_proxy();
    let ours = store(through(&proxy)).await;
    let locks = locks_on(&ours, secs(60));
    let other = locks.lock(unique_name("other")).acquire().await.unwrap();
    // The lock node exists and is not swept, so that one call enters the queue and reads it.
    client.mkdir(&format!("/app/{name}"), &CreateMode::Persistent.with_acls(Acls::anyone_all())).await.unwrap();
    locks.lock(&name).acquire().await.unwrap().release().await.unwrap();
    let claim = Claim::queueing(name.clone(), secs(60));
    let mut request = ours.request(&claim);
    // Otherwise the replies could arrive within this poll.
    proxy.hold_replies();
    assert!((&mut request).now_or_never().is_none());
    proxy.forward();
    eventually("the node's creation", async || equal(nodes(&client, name.as_str()).await.len(), 1)).await;
    let seen = locks.inspect(&name).await.unwrap().remove(0);
    locks.break_lock(&name, &seen, BreakMode::Revoke).await.unwrap().unwrap();
    other.renew().await.unwrap();
    let attempt = request.await.unwrap();
    assert!(matches!(attempt, Attempt::Held(_)), "{attempt:?}");
    other.release().await.unwrap();
}

#[derive(Default)]
struct Woken(Notify);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn grant_that_replaces_a_broken_one_is_checked_too() {
    let name = unique_name("stalled-twice");
    let client = client(shared_server()).await;
    let proxy = shared_server_proxy();
    let ours = store(through(&proxy)).await;
    let operator = locks(shared_server().endpoints(), secs(60)).await;
    let other = locks_on(&ours, secs(60)).lock(unique_name("other")).acquire().await.unwrap();
    // No reply arrives within the poll that sent its request.
    proxy.delay(Duration::from_millis(50));

    let claim = Claim::queueing(name.clone(), secs(60));
    let mut request = ours.request(&claim);
    let woken = Arc::new(Woken::default());
    let waker = Waker::from(woken.clone());
    for mode in [BreakMode::Now, BreakMode::Revoke] {
        // The request advances by one reply at a time, and stops before it sees the one that created its node.
        while nodes(&client, name.as_str()).await.is_empty() {
            assert!(request.poll_unpin(&mut Context::from_waker(&waker)).is_pending());
            bounded("a reply", woken.0.notified()).await;
        }
        let seen = operator.inspect(&name).await.unwrap().remove(0);
        operator.break_lock(&name, &seen, mode).await.unwrap().unwrap();
        other.renew().await.unwrap();
        if mode == BreakMode::Now {
            // Without its directory, the next creation is granted without a read.
            _ = client.delete(&format!("/app/{name}"), None).await;
        }
    }
    let attempt = request.await.unwrap();
    assert!(matches!(attempt, Attempt::Held(_)), "{attempt:?}");
    other.release().await.unwrap();
}
