//! With `wait`, a change counts only when enough replicas have acknowledged it.

use lock_core::{Converter, LockStore, RecordStore, RunStore, Share, TokenRaiser};
use lock_redis::RedisStore;
use lock_testkit::{RedisCluster, RedisServer};

use crate::batch::set_privileges;
use crate::fixture::{assert_renewal_fails, calls, grant, leader, name, open, reader, renews, writer};

/// Checks that each step that needs the replicas fails on `waiting`. `plain` has the same data, and does not wait.
async fn assert_nothing_is_confirmed(plain: &RedisStore, waiting: &RedisStore) {
    for claim in [writer("lock"), reader("share"), leader("election")] {
        waiting.request(&claim).await.expect_err("a grant needs the replicas");
        let token = grant(plain, &claim).await.number();
        assert_renewal_fails(waiting, std::slice::from_ref(&claim)).await;
        assert_renewal_fails(waiting, &[claim.clone(), writer("lost"), reader("lost")]).await;
        waiting.raise(&claim, token + 10).await.expect_err("a raise needs the replicas");
        waiting.request(&claim).await.expect_err("a repeated grant needs the replicas");
    }
    for (claim, to) in [(reader("upgraded"), Share::Write), (writer("downgraded"), Share::Read)] {
        let token = grant(plain, &claim).await.number();
        waiting.convert(&claim, token, to).await.expect_err("a conversion needs the replicas");
    }

    // The master applies both writes. Their callers read them back to learn the outcome, so the reads must fail too.
    waiting.replace_runs(&name("job"), None, None, Some("started")).await.expect_err("a run record needs the replicas");
    waiting.read_runs(&name("job")).await.expect_err("the run record is unconfirmed");
    let before = plain.read_record().await.unwrap();
    waiting.replace_record(&before, "members").await.expect_err("a quorum record needs the replicas");
    waiting.read_record().await.expect_err("the quorum record is unconfirmed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_two_replicas_confirms_nothing() {
    let master = RedisServer::start(&[]);
    let _replica = RedisServer::replica_of(&master, &[]);
    // A new replica takes a moment to start acknowledging.
    grant(&*open(&format!("{}?wait=1", master.url())).await, &writer("first")).await;

    let waiting = open(&format!("{}?wait=2&wait_timeout=30ms", master.url())).await;
    assert_nothing_is_confirmed(&*open(&master.url()).await, &waiting).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn denied_wait_confirms_nothing() {
    let master = RedisServer::start(&[]);
    let waiting = open(&format!("{}?wait=1", master.url())).await;
    set_privileges(&master, &["-wait"]);
    assert_nothing_is_confirmed(&*open(&master.url()).await, &waiting).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renewal_in_a_migrating_slot_needs_the_replicas() {
    let cluster = RedisCluster::start_without_replicas(&[]);
    let waiting = open(&format!("{}?wait=1&wait_timeout=30ms", cluster.url())).await;
    let held = [writer("job")];
    grant(&*open(&cluster.url()).await, &held[0]).await;

    let migration = cluster.start_slot_migration(cluster.slot_of("lock:job"));
    assert_renewal_fails(&waiting, &held).await;
    migration.move_key("lock:job");
    assert_renewal_fails(&waiting, &held).await;
}

/// `WAIT` promises to cover only the writes of its own connection. Some servers cover more, so a paused replica would
/// not show that the marker is missing.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wait_follows_a_replicated_marker() {
    let master = RedisServer::start(&[]);
    let replica = RedisServer::replica_of(&master, &[]);
    let store = open(&format!("{}?wait=1&wait_timeout=30s", master.url())).await;
    let claim = writer("job");
    grant(&store, &claim).await;

    // The renewal itself runs no `SET`.
    let before = calls(&replica, "set");
    assert!(renews(&store, &claim).await);
    assert!(calls(&replica, "set") > before, "the replica received no marker");
}

/// A read-only user's reads skip the replicas. That must end with its first request.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn user_who_gained_write_access_needs_the_replicas() {
    let master = RedisServer::start(&[]);
    let plain = open(&master.url()).await;
    set_privileges(&master, &["-@scripting"]);
    let waiting = open(&format!("{}?wait=1&wait_timeout=30ms", master.url())).await;
    set_privileges(&master, &["+@all"]);
    assert_nothing_is_confirmed(&plain, &waiting).await;
}
