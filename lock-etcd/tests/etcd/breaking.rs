//! For how long `break_lock` blocks a name.

use lock_core::BreakMode;
use lock_testkit::eventually;

use crate::fixture::{locks, secs, shared_server, unique_name};

/// A renewal can land between reading the lease and moving its key, so the remaining time is no bound.
#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_name_is_blocked_for_a_whole_ttl() {
    let (etcd, name) = (shared_server(), unique_name("revoked"));
    let locks = locks(etcd.endpoints(), secs(60)).await;
    let _guard = locks.lock(&name).fixed().acquire().await.unwrap();
    let seen = || async { locks.inspect(&name).await.unwrap().pop().unwrap() };
    eventually("a lease that has aged", async || seen().await.remaining < Some(secs(60))).await;
    let eviction = locks.break_lock(&name, &seen().await, BreakMode::Revoke).await.unwrap().unwrap();
    assert_eq!(eviction.free_in, secs(60));
}
