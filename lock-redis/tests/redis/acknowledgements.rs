//! With `wait`, a change counts only when enough replicas have acknowledged it.

use std::fmt::Debug;

use lock_core::{Converter, ErrorKind, LockStore, RecordStore, Result, RunStore, Share, TokenRaiser};
use lock_redis::RedisStore;
use lock_testkit::{RedisCluster, RedisServer};

use crate::batch::set_privileges;
use crate::fixture::{assert_renewal_fails, calls, grant, leader, name, open, reader, renews, writer};

#[track_caller]
fn assert_unconfirmed(outcome: Result<impl Debug>, kind: ErrorKind) {
    let error = outcome.expect_err("the step needs the replicas");
    assert_eq!(error.kind(), kind, "{error}");
    assert!(error.to_string().contains("replicas"), "it failed for another reason: {error}");
}

/// Checks that each step that needs the replicas fails on `waiting`. `plain` has the same data, and does not wait.
///
/// The errors are of this `kind`, except that an unconfirmed grant is always `Unavailable`.
async fn assert_nothing_is_confirmed(plain: &RedisStore, waiting: &RedisStore, kind: ErrorKind) {
    for claim in [writer("lock"), reader("share"), leader("election")] {
        assert_unconfirmed(waiting.request(&claim).await, ErrorKind::Unavailable);
        let token = grant(plain, &claim).await.number();
        assert_renewal_fails(waiting, std::slice::from_ref(&claim), kind).await;
        assert_renewal_fails(waiting, &[claim.clone(), writer("lost"), reader("lost")], kind).await;
        assert_unconfirmed(waiting.raise(&claim, token + 10).await, kind);
        assert_unconfirmed(waiting.request(&claim).await, ErrorKind::Unavailable);
    }
    for (claim, to) in [(reader("upgraded"), Share::Write), (writer("downgraded"), Share::Read)] {
        let token = grant(plain, &claim).await.number();
        assert_unconfirmed(waiting.convert(&claim, token, to).await, kind);
    }

    // The master applies both writes. Their callers read them back to learn the outcome, so the reads must fail too.
    assert_unconfirmed(waiting.replace_runs(&name("job"), None, None, Some("started")).await, kind);
    assert_unconfirmed(waiting.read_runs(&name("job")).await, kind);
    let before = plain.read_record().await.unwrap();
    assert_unconfirmed(waiting.replace_record(&before, "members").await, kind);
    assert_unconfirmed(waiting.read_record().await, kind);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_two_replicas_confirms_nothing() {
    let master = RedisServer::start(&[]);
    let _replica = RedisServer::replica_of(&master, &[]);
    // A new replica takes a moment to start acknowledging.
    grant(&*open(&format!("{}?wait=1", master.url())).await, &writer("first")).await;

    let waiting = open(&format!("{}?wait=2&wait_timeout=30ms", master.url())).await;
    assert_nothing_is_confirmed(&*open(&master.url()).await, &waiting, ErrorKind::Unavailable).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn denied_wait_confirms_nothing() {
    let master = RedisServer::start(&[]);
    let waiting = open(&format!("{}?wait=1", master.url())).await;
    set_privileges(&master, &["-wait"]);
    assert_nothing_is_confirmed(&*open(&master.url()).await, &waiting, ErrorKind::Denied).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renewal_in_a_migrating_slot_needs_the_replicas() {
    let cluster = RedisCluster::start_without_replicas(&[]);
    let waiting = open(&format!("{}?wait=1&wait_timeout=30ms", cluster.url())).await;
    let held = [writer("job")];
    grant(&*open(&cluster.url()).await, &held[0]).await;

    let migration = cluster.start_slot_migration(cluster.slot_of("lock:job"));
    assert_renewal_fails(&waiting, &held, ErrorKind::Unavailable).await;
    migration.move_key("lock:job");
    assert_renewal_fails(&waiting, &held, ErrorKind::Unavailable).await;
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
    assert_nothing_is_confirmed(&plain, &waiting, ErrorKind::Unavailable).await;
}
