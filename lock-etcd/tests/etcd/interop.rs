//! Interoperation with `etcdctl lock`: mutual exclusion, one queue, and increasing tokens.

use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

use etcd_client::PutOptions;
use lock_core::{BreakMode, ErrorKind, LockStore as _, Space};
use lock_testkit::{Etcd, Process, equal, until, wait_until};

use crate::fixture::{keys, locks, secs, shared_server, unique_name};
use crate::scene::{Scene, job};

/// `etcdctl lock NAME`, which runs a shell command while it holds the lock.
pub(crate) fn etcdctl(etcd: &Etcd, name: &str, script: &str, file: &Path) -> Command {
    let mut command = etcd.etcdctl();
    command.args(["lock", "--", name, "sh", "-c", script]).arg(file).stdin(Stdio::null()).stdout(Stdio::null());
    command
}

/// The numbers in a file, one per line.
pub(crate) fn numbers(file: &Path) -> Vec<u64> {
    let text = std::fs::read_to_string(file).unwrap_or_default();
    text.lines().map(|line| line.parse().unwrap()).collect()
}

/// Adds a number to a file.
pub(crate) fn append(file: &Path, number: u64) {
    let mut numbers = std::fs::File::options().create(true).append(true).open(file).unwrap();
    writeln!(numbers, "{number}").unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn etcdctl_and_our_lock_share_one_fifo_queue() {
    let (etcd, name) = (shared_server(), unique_name("fifo"));
    let dir = tempfile::tempdir().unwrap();
    let (revision, go) = (dir.path().join("revision"), dir.path().join("go"));
    let locks = locks(etcd.endpoints(), secs(60)).await;
    let first = locks.lock(&name).acquire().await.unwrap();

    let script = format!("echo $ETCD_LOCK_REV > $0; while [ ! -e {} ]; do sleep 0.01; done", go.display());
    let mut second = Process::start(&mut etcdctl(etcd, name.as_str(), &script, &revision));
    wait_until("etcdctl to queue", || equal(keys(etcd, name.as_str()).len(), 2));
    let third = tokio::spawn(locks.lock(&name).acquire());
    wait_until("our waiter to queue", || equal(keys(etcd, name.as_str()).len(), 3));
    assert!(numbers(&revision).is_empty(), "etcdctl acquired the lock while we hold it");

    let first_token = first.token_if_any().unwrap().number();
    first.release().await.unwrap();
    let second_token = until("etcdctl's turn", || numbers(&revision).first().copied());
    assert!(!third.is_finished(), "we acquired the lock while etcdctl holds it");
    let by = locks.inspect(&name).await.unwrap().pop().unwrap();
    assert_eq!(by.holder, None, "a foreign holder has a holder ID: {by:?}");
    assert!(locks.lock(&name).try_acquire().await.unwrap().is_none());

    std::fs::write(&go, "").unwrap();
    let third = third.await.unwrap().unwrap();
    let third_token = third.token_if_any().unwrap().number();
    assert!(first_token < second_token && second_token < third_token);
    third.release().await.unwrap();
    second.wait();
    assert!(keys(etcd, name.as_str()).is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn breaking_a_foreign_holder_spares_its_successor() {
    let (etcd, name) = (shared_server(), unique_name("foreign"));
    let dir = tempfile::tempdir().unwrap();
    let go = dir.path().join("go");
    let script = "while [ ! -e $0 ]; do sleep 0.01; done";
    let mut theirs = Process::start(&mut etcdctl(etcd, name.as_str(), script, &go));
    wait_until("etcdctl's lock", || equal(keys(etcd, name.as_str()).len(), 1));
    let locks = locks(etcd.endpoints(), secs(60)).await;
    let seen = locks.inspect(&name).await.unwrap().pop().unwrap();
    let broken = locks.break_lock(&name, &seen, BreakMode::Now).await.unwrap().unwrap();
    let guard = locks.lock(&name).acquire().await.unwrap();
    assert!(guard.token_if_any() > broken.token.as_ref());
    assert!(
        locks.break_lock(&name, &seen, BreakMode::Now).await.unwrap().is_none(),
        "a stale break evicted the next holder"
    );
    guard.release().await.unwrap();
    std::fs::write(&go, "").unwrap();
    theirs.wait();
}

#[tokio::test]
async fn foreign_waiter_is_neither_evicted_nor_broken_for_its_predecessor() {
    let scene = Scene::new().await;
    // The keys of etcd's own mutex.
    for _ in 0..2 {
        let lease = scene.client.lease_client().grant(600, None).await.unwrap().id();
        let key = format!("{}job/{lease:x}", scene.prefix);
        scene.client.kv_client().put(key, "", Some(PutOptions::new().with_lease(lease))).await.unwrap();
    }
    let waiter = scene.ours.waiters(&job(), Space::Locks).await.unwrap().remove(0);
    let refusal = scene.ours.break_lock(&job(), &waiter, BreakMode::Now).await.unwrap_err();
    assert_eq!(refusal.kind(), ErrorKind::InvalidConfig, "{refusal:?}");

    let predecessor = scene.holder(Space::Locks).await;
    scene.break_holder(Space::Locks, BreakMode::Now).await;
    assert!(scene.ours.break_lock(&job(), &predecessor, BreakMode::Now).await.unwrap().is_none());
}
