//! Waiters for long leases, which queue on a short etcd lease.

use std::time::Duration;

use etcd_client::GetOptions;
use lock_core::{Attempt, Claim, LockStore, Share};
use lock_testkit::{Etcd, bounded, equal, eventually};

use crate::fixture::{keys, locks, secs, shared_server, start_waiting, store, unique_name};

const LONG: Duration = secs(1_800);

/// The granted TTLs of the etcd leases of the keys below `name`, in seconds, oldest key first.
async fn ttls(etcd: &Etcd, name: &str) -> Vec<i64> {
    let mut client = etcd_client::Client::connect(etcd.endpoints(), None).await.unwrap();
    let options = GetOptions::new().with_prefix();
    let mut keys = client.get(format!("{name}/"), Some(options)).await.unwrap().take_kvs();
    keys.sort_by_key(|key| key.create_revision());
    let mut ttls = Vec::new();
    for key in keys {
        ttls.push(client.lease_time_to_live(key.lease(), None).await.unwrap().granted_ttl());
    }
    ttls
}

#[tokio::test(flavor = "multi_thread")]
async fn long_ttl_waiters_queue_on_a_short_lease() {
    let etcd = shared_server();
    let (ours, theirs) = (locks(etcd.endpoints(), LONG).await, locks(etcd.endpoints(), secs(30)).await);
    for kind in ["renewed", "fixed", "reader", "permit", "candidate"] {
        let name = unique_name(kind);
        let range = if kind == "permit" { format!("%permits/{name}") } else { name.to_string() };
        let holder = (theirs.lock(&name).acquire().await.unwrap(), theirs.semaphore(&name, 1).acquire().await.unwrap());
        let acquire = async {
            let held: (lock_core::Validity, Box<dyn Send>) = match kind {
                "renewed" => ours.lock(&name).acquire().await.map(|held| (held.validity(), Box::new(held) as _)),
                "fixed" => ours.lock(&name).fixed().acquire().await.map(|held| (held.validity(), Box::new(held) as _)),
                "reader" => ours.rw_lock(&name).read().await.map(|held| (held.validity(), Box::new(held) as _)),
                "permit" => ours.semaphore(&name, 1).acquire().await.map(|held| (held.validity(), Box::new(held) as _)),
                _ => ours.election(&name).campaign("v").await.map(|held| (held.validity(), Box::new(held) as _)),
            }
            .unwrap();
            held
        };
        let release = async {
            eventually("the waiter to queue", async || equal(keys(etcd, &range).len(), 2)).await;
            assert_eq!(ttls(etcd, &range).await, [30, 15], "{kind}");
            drop(holder);
        };
        let ((lease, guard), ()) = bounded(kind, async { tokio::join!(acquire, release) }).await;
        assert_eq!(ttls(etcd, &range).await, [1_800], "{kind}");
        assert!(lease.remaining() > LONG / 2, "{kind}");
        if kind == "candidate" {
            assert_eq!(ttls(etcd, &format!("%leader/{name}")).await, [1_800]);
        }
        drop(guard);
        eventually("the release", async || keys(etcd, &range).is_empty()).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn promoted_holder_keeps_its_position_after_the_short_lease() {
    let (etcd, name) = (shared_server(), unique_name("moved"));
    let (ours, theirs) = (locks(etcd.endpoints(), LONG).await, locks(etcd.endpoints(), secs(30)).await);
    let first = theirs.lock(&name).acquire().await.unwrap();
    let second = start_waiting(&ours, name.as_str()).await;
    let third = start_waiting(&theirs, name.as_str()).await;
    let mut client = etcd_client::Client::connect(etcd.endpoints(), None).await.unwrap();
    let mut queue = client.get(format!("{name}/"), Some(GetOptions::new().with_prefix())).await.unwrap().take_kvs();
    queue.sort_by_key(|key| key.create_revision());
    let token = first.token_if_any().cloned();
    first.release().await.unwrap();
    let second = bounded("the waiter's grant", second).await.unwrap().unwrap();
    assert!(second.token_if_any() > token.as_ref());
    // It may have expired already.
    drop(client.lease_revoke(queue[1].lease()).await);
    second.renew().await.unwrap();
    assert!(!third.is_finished());
    second.release().await.unwrap();
    bounded("the third grant", third).await.unwrap().unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn promotion_with_lost_reply_is_repeated_or_withdrawn() {
    let etcd = Etcd::start(1);
    let (ours, theirs) = (store(etcd.proxy_endpoints()).await, locks(etcd.endpoints(), secs(30)).await);
    for is_repeated in [true, false] {
        let name = unique_name("lost");
        let holder = theirs.lock(&name).acquire().await.unwrap();
        let claim = Claim::queueing(name.clone(), LONG).with_share(Share::Write);
        assert!(matches!(ours.request(&claim).await.unwrap(), Attempt::Held(_)));
        holder.release().await.unwrap();
        // The request is dropped after the move, while the reply is in flight.
        etcd.member(0).proxy().delay(Duration::from_millis(400));
        tokio::select! {
            _ = ours.request(&claim) => {}
            () = eventually("the move", async || { ttls(&etcd, name.as_str()).await == [1_800] }) => {}
        }
        etcd.member(0).proxy().forward();
        if is_repeated {
            assert!(matches!(ours.request(&claim).await.unwrap(), Attempt::Granted(_)));
            assert_eq!(ttls(&etcd, name.as_str()).await, [1_800]);
        }
        ours.release(&claim, Duration::ZERO).await.unwrap();
        assert_eq!(keys(&etcd, name.as_str()), [""; 0]);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn dead_waiter_blocks_the_name_only_briefly() {
    let (etcd, name) = (shared_server(), unique_name("died"));
    let (dead, locks) = (store(etcd.endpoints()).await, locks(etcd.endpoints(), secs(30)).await);
    let holder = locks.lock(&name).acquire().await.unwrap();
    // Without an engine, nothing renews or withdraws it.
    let claim = Claim::queueing(name.clone(), LONG);
    assert!(matches!(dead.request(&claim).await.unwrap(), Attempt::Held(_)));
    holder.release().await.unwrap();
    locks.lock(&name).wait(secs(40)).acquire().await.unwrap().release().await.unwrap();
}
