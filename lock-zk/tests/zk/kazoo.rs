//! Interoperation with kazoo, which recognizes our nodes if it is given their markers as `extra_lock_patterns`.

use crate::contender::Contender;
use crate::fixture::{client, locks, nodes, secs, shared_server, start_waiting, start_writing, unique_name};
use lock_testkit::{bounded, equal, eventually};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn kazoo_lock_and_ours_exclude_each_other() {
    let (name, locks) = (unique_name("kazoo"), locks(shared_server().endpoints(), secs(60)).await);
    let mut kazoo = Contender::kazoo();
    kazoo.send(&format!("share a /app/{name} lock"));
    kazoo.wait_until_held("a");
    assert!(locks.lock(&name).try_acquire().await.unwrap().is_none());
    let waiter = start_waiting(&locks, &name).await;
    assert!(!waiter.is_finished());
    kazoo.release("a");
    let guard = bounded("our grant", waiter).await.unwrap().unwrap();
    kazoo.send(&format!("share b /app/{name} lock"));
    let client = client(shared_server()).await;
    eventually("the waiter to queue", async || equal(nodes(&client, name.as_str()).await.len(), 2)).await;
    assert!(kazoo.is_quiet(), "kazoo acquired the lock while we hold it");
    guard.release().await.unwrap();
    kazoo.wait_until_held("b");
    kazoo.release("b");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn kazoo_reader_shares_with_ours_and_blocks_writers() {
    let (name, locks) = (unique_name("kazoo"), locks(shared_server().endpoints(), secs(60)).await);
    let mut kazoo = Contender::kazoo();
    let reader = locks.rw_lock(&name).read().await.unwrap();
    kazoo.send(&format!("share a /app/{name} read"));
    kazoo.wait_until_held("a");
    assert_eq!(locks.inspect(&name).await.unwrap().len(), 2);
    let writer = start_writing(&locks, &name).await;
    reader.release().await.unwrap();
    assert!(locks.rw_lock(&name).try_read().await.unwrap().is_none());
    assert!(!writer.is_finished(), "a writer was admitted while a reader holds the lock");
    kazoo.release("a");
    let writer = bounded("our grant", writer).await.unwrap().unwrap();
    kazoo.send(&format!("share b /app/{name} write"));
    let client = client(shared_server()).await;
    eventually("the waiter to queue", async || equal(nodes(&client, name.as_str()).await.len(), 2)).await;
    assert!(kazoo.is_quiet(), "kazoo acquired the lock while our writer holds it");
    writer.release().await.unwrap();
    kazoo.wait_until_held("b");
    assert!(locks.rw_lock(&name).try_read().await.unwrap().is_none());
    kazoo.release("b");
}
