//! What `break_lock` leaves alone, and for how long it blocks a name.

use lock_core::{BreakMode, ErrorKind};

use crate::fixture::{locks, secs, shared_server, unique_name, until};

#[tokio::test(flavor = "multi_thread")]
async fn data_below_a_name_is_never_broken() {
    let (etcd, name) = (shared_server(), unique_name("orders"));
    let key = format!("{name}/1001");
    assert!(etcd.etcdctl().args(["put", &key, "paid"]).output().unwrap().status.success());
    let locks = locks(etcd.endpoints(), secs(60)).await;
    let seen = locks.inspect(&name).await.unwrap().pop().unwrap();
    for mode in [BreakMode::Revoke, BreakMode::Now] {
        let error = locks.break_lock(&name, &seen, mode).await.unwrap_err();
        assert!(error.kind() == ErrorKind::InvalidConfig && error.to_string().contains(&key), "{error}");
    }
    let value = etcd.etcdctl().args(["get", "--print-value-only", &key]).output().unwrap().stdout;
    assert_eq!(value, b"paid\n");
}

/// A renewal can land between reading the lease and moving its key, so the remaining time is no bound.
#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_name_is_blocked_for_a_whole_ttl() {
    let (etcd, name) = (shared_server(), unique_name("revoked"));
    let locks = locks(etcd.endpoints(), secs(60)).await;
    let _guard = locks.lock(&name).fixed().acquire().await.unwrap();
    let seen = || async { locks.inspect(&name).await.unwrap().pop().unwrap() };
    until("a lease that has aged", || async { seen().await.remaining < Some(secs(60)) }).await;
    let eviction = locks.break_lock(&name, &seen().await, BreakMode::Revoke).await.unwrap().unwrap();
    assert_eq!(eviction.free_in, secs(60));
}
