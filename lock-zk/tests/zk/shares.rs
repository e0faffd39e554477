//! Readers and permits: their node names, and many concurrent waiters.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use lock_core::{Claim, LockStore, Share};
use lock_testkit::bounded;
use tokio::task::JoinSet;

use crate::fixture::{client, locks, nodes, secs, shared_server, store, unique_name};

#[tokio::test(flavor = "multi_thread")]
async fn shares_use_curator_node_names() {
    let (name, client) = (unique_name("names"), client(shared_server()).await);
    let store = store(shared_server().endpoints()).await;
    let three = Share::Permit(NonZeroU32::new(3).unwrap());
    for (share, dir, end) in [
        (Share::Write, name.to_string(), "-__WRIT__"),
        (Share::Read, name.to_string(), "-__READ__"),
        (three, format!("{name}/leases"), "-of-3-lease-"),
    ] {
        let claim = Claim::new(name.clone(), secs(60)).with_share(share);
        store.request(&claim).await.unwrap();
        let node = nodes(&client, &dir).await.pop().unwrap();
        assert!(node[..node.len() - 10].ends_with(end), "{node}");
        store.release(&claim, std::time::Duration::ZERO).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn many_waiters_get_permits_within_the_limit() {
    let name = unique_name("permits");
    let (inside, most) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let handles =
        [locks(shared_server().endpoints(), secs(60)).await, locks(shared_server().endpoints(), secs(60)).await];
    let mut tasks = JoinSet::new();
    for task in 0..200 {
        let (acquire, inside, most) = (handles[task % 2].semaphore(&name, 3).acquire(), inside.clone(), most.clone());
        tasks.spawn(async move {
            let permit = acquire.await.unwrap();
            most.fetch_max(inside.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
            tokio::task::yield_now().await;
            inside.fetch_sub(1, Ordering::SeqCst);
            permit.release().await.unwrap();
        });
    }
    while let Some(served) = bounded("a permit", tasks.join_next()).await {
        served.unwrap();
    }
    assert!(most.load(Ordering::SeqCst) <= 3, "{} concurrent holders", most.load(Ordering::SeqCst));
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_requests_of_one_claim_take_one_permit() {
    let (name, client) = (unique_name("twice"), client(shared_server()).await);
    let store = store(shared_server().endpoints()).await;
    let claim = Claim::queueing(name.clone(), secs(60)).with_share(Share::Permit(NonZeroU32::new(3).unwrap()));
    tokio::try_join!(store.request(&claim), store.request(&claim)).unwrap();
    assert_eq!(nodes(&client, &format!("{name}/leases")).await.len(), 1);
}
