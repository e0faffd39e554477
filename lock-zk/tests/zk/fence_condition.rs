//! Fenced writes inside ZooKeeper.

use lock_core::{Converter, LockStore, Publisher, Share};
use lock_testkit::ZooKeeper;
use lock_zk::FenceCondition;
use zookeeper_client::{Acls, Client, CreateMode};

use crate::fixture::{client, locks_on, nodes, secs, shared_server, store, unique_name};
use crate::rivals::{Rivals, claim, token_of};

/// Writes with another client under this condition. Returns `true` if the write was committed.
async fn write(client: &Client, condition: &FenceCondition) -> bool {
    let mut writer = client.new_multi_writer();
    writer.add_check_version(&condition.path, condition.version).unwrap();
    writer.add_set_data("/target", b"x", None).unwrap();
    writer.commit().await.is_ok()
}

async fn create_target(client: &Client) {
    // Another test may have created it.
    let _ = client.create("/target", b"", &CreateMode::Persistent.with_acls(Acls::anyone_all())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn released_holder_cannot_write_despite_equal_node_version() {
    let (zookeeper, name) = (shared_server(), unique_name("proof"));
    let (store, client) = (store(zookeeper.endpoints()).await, client(zookeeper).await);
    create_target(&client).await;
    let locks = locks_on(&store, secs(30));
    let guard = locks.lock(&name).acquire().await.unwrap();
    let condition = store.fence_condition(&name, guard.holder()).await.unwrap().unwrap();
    guard.release().await.unwrap();
    assert!(!write(&client, &condition).await);
    // Recreating the lock node restarts both the sequence numbers and the version.
    client.delete(&format!("/app/{name}"), None).await.unwrap();
    let next = locks.lock(&name).acquire().await.unwrap();
    let other = store.fence_condition(&name, next.holder()).await.unwrap().unwrap();
    assert_eq!(other.version, condition.version);
    assert!(!write(&client, &condition).await);
    assert!(write(&client, &other).await);
    next.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn waiter_has_no_fence_condition() {
    let (zookeeper, name) = (shared_server(), unique_name("proof"));
    let (store, client) = (store(zookeeper.endpoints()).await, client(zookeeper).await);
    let locks = locks_on(&store, secs(30));
    let guard = locks.lock(&name).acquire().await.unwrap();
    let waiter = lock_core::Claim::queueing(name.clone(), secs(30));
    store.request(&waiter).await.unwrap();
    assert_eq!(nodes(&client, name.as_str()).await.len(), 2);
    assert!(store.fence_condition(&name, waiter.holder()).await.unwrap().is_none());
    guard.release().await.unwrap();
    assert!(
        store.fence_condition(&name, waiter.holder()).await.unwrap().is_some(),
        "the head of the queue has no fence condition"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn sessions_shorter_than_four_ticks_are_refused() {
    let zookeeper = ZooKeeper::start_configured(&["maxSessionTimeout=1500"], &[]);
    let store = store(zookeeper.endpoints()).await;
    let error = locks_on(&store, secs(30)).lock("job").acquire().await.unwrap_err();
    assert_eq!(error.kind(), lock_core::ErrorKind::InvalidConfig, "{error:?}");
    assert!(error.to_string().contains("maxSessionTimeout"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn new_realm_is_seen_by_later_handles() {
    let zookeeper = ZooKeeper::start(1);
    let first = store(zookeeper.endpoints()).await;
    let old = first.realm();
    let new = first.new_realm().await.unwrap();
    assert!(new != old && first.realm() == new);
    assert_eq!(store(zookeeper.endpoints()).await.realm(), new);
}

/// The `czxid` of the reader's node would exceed the token of a writer that already waits.
#[tokio::test(flavor = "multi_thread")]
async fn downgraded_holder_is_fenced_with_its_original_token() {
    let Rivals { ours, theirs, .. } = Rivals::connect().await;
    let holder = claim(&unique_name("kept"), Share::Write);
    let token = token_of(&ours, &holder).await;
    ours.convert(&holder, token, Share::Read).await.unwrap().unwrap();
    // Publishing rewrites the record that keeps the token.
    assert!(ours.publish(&holder, b"value").await.unwrap());
    let condition = theirs.fence_condition(holder.name(), holder.holder()).await.unwrap().unwrap();
    assert_eq!(condition.czxid.unsigned_abs(), token);
}
