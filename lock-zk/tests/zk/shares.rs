//! Readers and permits: their node names, and concurrent requests.

use std::num::NonZeroU32;

use lock_core::{Claim, LockStore, Share};
use zookeeper_client::{Acls, CreateMode};

use crate::fixture::{client, nodes, secs, shared_server, store, unique_name};
use crate::rivals::{Rivals, enqueue, permit};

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

#[tokio::test(flavor = "multi_thread")]
async fn entry_of_an_unknown_kind_is_shared_with_nobody() {
    const GUID: &str = "3f0ff5f5-6a6a-4a5c-8a0e-7c9df5d3f3a1";
    let Rivals { ours, .. } = Rivals::connect().await;
    let client = client(shared_server()).await;
    for (node, share) in [
        ("future-0000000000".to_owned(), Share::Read),
        (format!("_c_{GUID}-future"), Share::Read),
        (format!("_c_{GUID}-future-__READ__0000000000"), Share::Read),
        (format!("vacant_{GUID}_future_0000000009"), Share::Read),
        (format!("vacant_{GUID}_future_0000000009"), permit(2)),
        (format!("leases/_c_{GUID}-future-lease-0000000000"), permit(2)),
    ] {
        let name = unique_name("unknown");
        let container = CreateMode::Container.with_acls(Acls::anyone_all());
        client.mkdir(&format!("/app/{name}/leases"), &container).await.unwrap();
        let ephemeral = CreateMode::Ephemeral.with_acls(Acls::anyone_all());
        client.create(&format!("/app/{name}/{node}"), b"future", &ephemeral).await.unwrap();
        enqueue(&ours, &name, share).await;
    }
}
