//! The keys that the store writes and removes.

use lock_core::ErrorKind;
use lock_testkit::until;

use crate::fixture::{keys, locks, secs, shared_server, unique_name, value};

#[tokio::test(flavor = "multi_thread")]
async fn release_leaves_no_keys() {
    let (consul, name) = (shared_server(), unique_name("left"));
    let locks = locks(consul.endpoints(), secs(60)).await;
    let guard = locks.lock(&name).acquire().await.unwrap();
    let permit = locks.semaphore(&name, 3).acquire().await.unwrap();
    let found = keys(consul.server(0), name.as_str());
    assert_eq!(found.len(), 3, "a lock, a semaphore and its holder: {found:?}");
    guard.release().await.unwrap();
    permit.release().await.unwrap();
    assert!(keys(consul.server(0), name.as_str()).is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_value_is_readable_at_the_plain_key() {
    let (consul, name) = (shared_server(), unique_name("leader"));
    let locks = locks(consul.endpoints(), secs(60)).await;
    let leader = locks.election(&name).campaign("10.0.0.7:8080").await.unwrap();
    assert_eq!(value(consul.server(0), name.as_str()), "10.0.0.7:8080");
    leader.proclaim("10.0.0.7:9090").await.unwrap();
    assert_eq!(value(consul.server(0), name.as_str()), "10.0.0.7:9090");
    leader.resign().await.unwrap();
    until("the deletion of the leader's key", || keys(consul.server(0), name.as_str()).is_empty().then_some(()));
}

#[tokio::test(flavor = "multi_thread")]
async fn non_lock_key_is_refused_and_unchanged() {
    let (consul, name) = (shared_server(), unique_name("data"));
    let server = consul.server(0);
    server.http("PUT", &format!("/v1/kv/{name}"), "settings").unwrap();
    let locks = locks(consul.endpoints(), secs(60)).await;
    let refused = locks.lock(&name).acquire().await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::InvalidConfig, "{refused}");
    assert!(refused.to_string().contains(name.as_str()));
    assert_eq!(value(server, name.as_str()), "settings");
}

#[tokio::test(flavor = "multi_thread")]
async fn empty_leader_value_is_preserved() {
    let (locks, name) = (locks(shared_server().endpoints(), secs(60)).await, unique_name("empty"));
    let _leader = locks.election(&name).campaign("").await.unwrap();
    assert_eq!(locks.inspect(&name).await.unwrap()[0].value, Some(Vec::new()));
}
