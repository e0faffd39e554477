//! Readers and permits: their node names, and concurrent requests.

use std::num::NonZeroU32;

use lock_core::{Claim, LockStore, Share};

use crate::fixture::{client, nodes, secs, shared_server, store, unique_name};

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
async fn concurrent_requests_of_one_claim_take_one_permit() {
    let (name, client) = (unique_name("twice"), client(shared_server()).await);
    let store = store(shared_server().endpoints()).await;
    let claim = Claim::queueing(name.clone(), secs(60)).with_share(Share::Permit(NonZeroU32::new(3).unwrap()));
    tokio::try_join!(store.request(&claim), store.request(&claim)).unwrap();
    assert_eq!(nodes(&client, &format!("{name}/leases")).await.len(), 1);
}
