//! Fenced writes inside etcd.

use std::io::Write as _;
use std::process::Stdio;

use lock_core::{BreakMode, Share, Space};
use lock_etcd::FenceCondition;
use lock_testkit::Etcd;

use crate::fixture::{locks_on, secs, shared_server, store, unique_name};
use crate::scene::{Scene, holding, job, queueing, waiting};

/// Writes with another client under this condition. Returns `true` if the write was committed.
fn write(etcd: &Etcd, condition: &FenceCondition, key: &str) -> bool {
    let lock = String::from_utf8(condition.key.clone()).unwrap();
    let mut txn = etcd.etcdctl();
    let mut txn = txn.args(["txn"]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let (created, modified) = (condition.create_revision, condition.mod_revision);
    let text = format!("create(\"{lock}\") = \"{created}\"\nmod(\"{lock}\") = \"{modified}\"\n\nput {key} x\n\n\n");
    txn.stdin.take().unwrap().write_all(text.as_bytes()).unwrap();
    let output = String::from_utf8(txn.wait_with_output().unwrap().stdout).unwrap();
    assert!(output.contains("SUCCESS") || output.contains("FAILURE"), "{output}");
    output.contains("SUCCESS")
}

#[tokio::test(flavor = "multi_thread")]
async fn fractional_ttl_is_rounded_up() {
    let locks = locks_on(&store(shared_server().endpoints()).await, secs(60));
    let ttl = std::time::Duration::from_millis(20_300);
    let guard = locks.lock(unique_name("fraction")).ttl(ttl).acquire().await.unwrap();
    assert_eq!(guard.ttl(), secs(21));
    guard.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn each_reader_can_write_until_it_releases() {
    let (etcd, name) = (shared_server(), unique_name("proof"));
    let store = store(etcd.endpoints()).await;
    let locks = locks_on(&store, secs(60));
    let mut readers = vec![locks.rw_lock(&name).read().await.unwrap(), locks.rw_lock(&name).read().await.unwrap()];
    let mut conditions = Vec::new();
    for reader in &readers {
        conditions.push(store.fence_condition(&name, reader.holder()).await.unwrap().unwrap());
    }
    assert!(conditions.iter().all(|condition| write(etcd, condition, "target")));
    readers.remove(0).release().await.unwrap();
    assert!(!write(etcd, &conditions[0], "target") && write(etcd, &conditions[1], "target"));
    readers.remove(0).release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_a_waiter_nor_a_revoked_holder_can_write() {
    let scene = Scene::new().await;
    let holder = holding(&scene.ours, queueing(Share::Lock)).await;
    let waiter = waiting(&scene.ours, queueing(Share::Lock)).await;
    assert_eq!(scene.ours.fence_condition(&job(), waiter.holder()).await.unwrap(), None);

    let condition = scene.ours.fence_condition(&job(), holder.holder()).await.unwrap().unwrap();
    scene.break_holder(Space::Locks, BreakMode::Revoke).await;
    assert!(!write(shared_server(), &condition, "target"));
    assert_eq!(scene.ours.fence_condition(&job(), holder.holder()).await.unwrap(), None);
}
