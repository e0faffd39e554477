//! Sessions and their keys.

use std::time::Instant;

use lock_core::{LockGuard, LossReason};
use lock_testkit::{Etcd, equal, eventually};

use crate::fixture::{ctl, keys, lease_of, locks, locks_on, secs, shared_server, store, unique_name};

#[tokio::test(flavor = "multi_thread")]
async fn orphaned_key_is_deleted() {
    let (etcd, name) = (shared_server(), unique_name("orphan"));
    let locks = locks(etcd.endpoints(), secs(9)).await;
    let guard = locks.lock(unique_name("other")).acquire().await.unwrap();
    let lease = lease_of(etcd, guard.name().as_str());
    let orphan = format!("{name}/{lease}");
    assert!(etcd.etcdctl().args(["put", "--lease", &lease, &orphan, "{}"]).status().unwrap().success());
    assert!(locks.lock(&name).try_acquire().await.unwrap().is_none());
    eventually("the orphan's deletion", async || keys(etcd, name.as_str()).is_empty()).await;
    assert!(guard.is_valid());
    guard.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn revoked_session_loses_all_leases_and_is_replaced() {
    let (etcd, name) = (shared_server(), unique_name("revoked"));
    let store = store(etcd.endpoints()).await;
    let locks = locks_on(&store, secs(30));
    let guards = [locks.lock(&name).acquire().await.unwrap(), locks.lock(unique_name("too")).acquire().await.unwrap()];
    let lease = lease_of(etcd, name.as_str());
    assert!(etcd.etcdctl().args(["lease", "revoke", &lease]).status().unwrap().success());
    // The first call that needs the session notices its end, and ends it for all its locks.
    let next = locks.lock(unique_name("next")).acquire().await.unwrap();
    for guard in &guards {
        assert_eq!(guard.check(), Err(LossReason::SessionEnded));
    }
    assert!(next.is_valid());
    next.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn many_locks_cost_one_heartbeat() {
    let (etcd, prefix) = (shared_server(), unique_name("many"));
    let locks = locks(etcd.endpoints(), secs(60)).await;
    let (began, mut guards) = (Instant::now(), Vec::new());
    for i in 0..200 {
        guards.push(locks.lock(format!("{prefix}-{i}")).acquire().await.unwrap());
    }
    let leases: std::collections::HashSet<_> =
        guards.iter().map(|guard| lease_of(etcd, guard.name().as_str())).collect();
    assert_eq!(leases.len(), 1, "the locks do not share one etcd lease");
    let ends: Vec<_> = guards.iter().map(|guard| guard.remaining() + began.elapsed()).collect();
    guards[0].renew().await.unwrap();
    let is_later = |(guard, end): (&LockGuard, _)| began.elapsed() + guard.remaining() > end;
    assert!(guards.iter().zip(ends).all(is_later), "one heartbeat did not renew every lock");
    drop(guards);
    locks.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn computed_ttls_leave_few_leases() {
    let etcd = Etcd::start(1);
    let locks = locks(etcd.endpoints(), secs(500)).await;
    let held = locks.lock("held").acquire().await.unwrap();
    for seconds in (600..900).step_by(15) {
        locks.lock("job").ttl(secs(seconds)).run(async |_| ()).await.unwrap();
    }
    // The first line is a heading.
    let count = || ctl(&etcd, "lease list").lines().count() - 1;
    eventually("six idle leases and one in use", async || equal(count(), 7)).await;
    held.release().await.unwrap();
}
