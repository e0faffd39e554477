//! Nodes that are not locks, and names that look like something else.

use lock_core::{BreakMode, ErrorKind};
use lock_testkit::eventually;
use zookeeper_client::{Acls, CreateMode};

use crate::fixture::{client, locks, nodes, secs, shared_server, unique_name};

#[tokio::test(flavor = "multi_thread")]
async fn data_below_a_name_is_reported_and_never_broken() {
    let (locks, client) = (locks(shared_server().endpoints(), secs(30)).await, client(shared_server()).await);
    let persistent = CreateMode::Persistent.with_acls(Acls::anyone_all());
    for node in ["_c_settings", "block-0000000000", "20240000000000", "vacant_rooms"] {
        let name = unique_name("orders");
        let path = format!("/app/{name}/{node}");
        client.mkdir(&format!("/app/{name}"), &persistent).await.unwrap();
        client.create(&path, b"paid", &persistent).await.unwrap();
        let seen = locks.inspect(&name).await.unwrap().remove(0);
        for error in [
            locks.break_lock(&name, &seen, BreakMode::Revoke).await.unwrap_err(),
            locks.break_lock(&name, &seen, BreakMode::Now).await.unwrap_err(),
            locks.lock(&name).try_acquire().await.unwrap_err(),
            locks.lock(&name).wait(secs(30)).acquire().await.unwrap_err(),
        ] {
            assert!(error.kind() == ErrorKind::InvalidConfig && error.to_string().contains(&path), "{error}");
        }
        eventually("only the data", async || nodes(&client, name.as_str()).await == [path.clone()]).await;
        assert_eq!(client.get_data(&path).await.unwrap().0, b"paid");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn names_resembling_nodes_or_errors_are_ordinary() {
    let endpoints = shared_server().endpoints();
    let (ours, theirs) = (locks(endpoints.clone(), secs(30)).await, locks(endpoints, secs(30)).await);
    let names = ["session expired", "not authorized", "leases", "%sessions", "_c_x-lock-0000000001", "vacant_x"];
    let mut guards = Vec::new();
    for name in names {
        guards.push(ours.lock(name).try_acquire().await.unwrap().expect(name));
        assert!(theirs.lock(name).try_acquire().await.unwrap().is_none(), "{name}");
    }
    guards[0].renew().await.unwrap();
    for guard in guards {
        guard.release().await.unwrap();
    }
}
