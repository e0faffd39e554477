//! Realms: an open store never issues tokens from another ensemble, or from older data.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use lock_core::{Claim, Clock, Error, ErrorKind, LockGuard, LockName, LockStore, Locks, LossReason, Space};
use lock_testkit::{Inconclusive, Server as _, ZooKeeper, bounded, conclude_async, eventually};
use lock_zk::{ZkConfig, ZkStore};

use crate::fixture::{config, locks_on, secs, shared_server, store, unique_name};
use crate::relay::Relay;
use crate::rivals::patient_config;

/// An unresponsive connection is abandoned in less than half of this time.
const TTL: Duration = secs(10);

/// Acquires, and retries as long as the error is retryable.
async fn final_answer(locks: &Locks, name: &str) -> Result<LockGuard, Error> {
    eventually("a final answer", async || match locks.lock(name).acquire().await {
        Err(error) if error.is_retryable() => Err(error),
        answer => Ok(answer),
    })
    .await
}

fn assert_refused(answer: Result<LockGuard, Error>, why: &str) {
    let error = answer.expect_err("a lock was granted on different data");
    assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{error}");
    assert!(error.to_string().contains(why), "{error}");
}

fn copy_directory(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}

/// A store that was used, and a held lock in it.
async fn used_store(zookeeper: &ZooKeeper) -> (Arc<ZkStore>, Locks, LockGuard) {
    let store = store(zookeeper.endpoints()).await;
    let locks = locks_on(&store, TTL);
    for _ in 0..10 {
        locks.lock("job").acquire().await.unwrap().release().await.unwrap();
    }
    let held = locks.lock(unique_name("held")).acquire().await.unwrap();
    (store, locks, held)
}

/// Restarts the server without any data, at the same address.
fn restart_empty(zookeeper: &mut ZooKeeper) {
    let server = zookeeper.server_mut(0);
    server.kill();
    std::fs::remove_dir_all(server.data()).unwrap();
    server.start();
}

#[tokio::test(flavor = "multi_thread")]
async fn open_handle_refuses_an_emptied_ensemble() {
    let mut zookeeper = ZooKeeper::start(1);
    let (store, locks, held) = used_store(&zookeeper).await;
    restart_empty(&mut zookeeper);
    assert!(matches!(bounded("the loss", held.lost()).await, LossReason::Expired | LossReason::SessionEnded));
    assert_refused(final_answer(&locks, "job").await, "realm");
    // A read is refused too, and creates nothing.
    let seen = bounded("an inspection", async {
        loop {
            match store.inspect(&LockName::new("job").unwrap(), Space::Locks).await {
                Err(error) if error.is_retryable() => {}
                seen => return seen,
            }
        }
    });
    assert_eq!(seen.await.unwrap_err().kind(), ErrorKind::InvalidConfig);
    let client = crate::fixture::client(&zookeeper).await;
    assert!(client.check_stat("/app").await.unwrap().is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn open_handle_refuses_another_ensemble_at_the_same_address() {
    let mut zookeeper = ZooKeeper::start(1);
    let (old, locks, _held) = used_store(&zookeeper).await;
    restart_empty(&mut zookeeper);
    let new = store(zookeeper.endpoints()).await;
    assert_ne!(new.realm(), old.realm());
    let theirs = locks_on(&new, secs(60)).lock("theirs").acquire().await.unwrap();
    assert_refused(final_answer(&locks, "job").await, new.realm().as_str());
    assert_refused(final_answer(&locks, "theirs").await, "realm");
    assert!(old.fence_condition(&LockName::new("theirs").unwrap(), theirs.holder()).await.is_err());
    // A new handle belongs to the new ensemble.
    let reopened = locks_on(&store(zookeeper.endpoints()).await, TTL);
    let guard = reopened.lock("job").acquire().await.unwrap();
    assert_eq!(guard.token_if_any().unwrap().realm(), &new.realm());
    guard.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn open_handle_refuses_older_data() {
    let mut zookeeper = ZooKeeper::start(1);
    let backup = tempfile::tempdir().unwrap();
    // The backup has the realm, and no session.
    drop(store(zookeeper.endpoints()).await);
    zookeeper.server_mut(0).kill();
    copy_directory(&zookeeper.server(0).data(), &backup.path().join("version-2"));
    zookeeper.server_mut(0).start();
    let (store, locks, held) = used_store(&zookeeper).await;
    // Every session is a transaction, so the handle's attempts to reconnect would let the backup catch up with a few grants.
    for _ in 0..100 {
        locks.lock("job").acquire().await.unwrap().release().await.unwrap();
    }
    let token = held.token_if_any().unwrap().clone();
    zookeeper.server_mut(0).kill();
    std::fs::remove_dir_all(zookeeper.server(0).data()).unwrap();
    copy_directory(&backup.path().join("version-2"), &zookeeper.server(0).data());
    zookeeper.server_mut(0).start();
    let again = self::store(zookeeper.endpoints()).await;
    assert_eq!(again.realm(), store.realm(), "the restore changed the realm");
    match final_answer(&locks, "job").await {
        Ok(guard) => panic!("{} was granted after {token}", guard.token_if_any().unwrap()),
        refusal => assert_refused(refusal, "older"),
    }
}

/// Returns the error of connecting to the servers of two ensembles.
async fn refusal_of_two_ensembles(new_config: impl Fn() -> ZkConfig) -> Error {
    // A server that does not report its realm in this time counts as down, and is not compared.
    const CHECK_TIMEOUT: Duration = secs(2);
    conclude_async(async || {
        let started = Instant::now();
        if let Err(error) = ZkStore::connect(new_config(), &Clock::system()).await {
            return Ok(error);
        }
        let took = started.elapsed();
        assert!(took >= CHECK_TIMEOUT, "servers of two ensembles were accepted after {took:?}");
        Err(Inconclusive(format!("connecting took {took:?}, so a server may have counted as down")))
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn servers_of_two_ensembles_are_refused_on_connect() {
    let (one, other) = (ZooKeeper::start(1), ZooKeeper::start(1));
    let (ours, theirs) = (one.endpoints().remove(0), other.endpoints().remove(0));
    // Both have a realm.
    drop((store(one.endpoints()).await, store(other.endpoints()).await));
    for servers in [vec![ours.clone(), theirs.clone()], vec![theirs.clone(), ours.clone()]] {
        let error = refusal_of_two_ensembles(|| config(servers.clone())).await;
        assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{error}");
        assert!(error.to_string().contains(&ours) && error.to_string().contains(&theirs), "{error}");
    }
    // Under an unused prefix, only the first server to answer gets a realm.
    let with_unused_prefix = || {
        let mut unused = config(vec![ours.clone(), theirs.clone()]);
        unused.prefix = format!("/{}", unique_name("unused"));
        unused
    };
    let error = refusal_of_two_ensembles(with_unused_prefix).await;
    assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn new_realm_keeps_its_handle_and_invalidates_others() {
    let zookeeper = ZooKeeper::start(1);
    let (ours, locks, held) = used_store(&zookeeper).await;
    let (theirs, other_locks, other_held) = used_store(&zookeeper).await;
    drop((held, other_held));
    let before = theirs.realm();
    let new = ours.new_realm().await.unwrap();
    assert_ne!(new, before);
    let name = LockName::new("after").unwrap();
    for ttl in [TTL, 2 * TTL] {
        let claim = Claim::new(name.clone(), ttl);
        let lock_core::Attempt::Granted(lease) = ours.request(&claim).await.unwrap() else { panic!("not granted") };
        assert_eq!(lease.token.unwrap().realm(), &new);
        ours.release(&claim, Duration::ZERO).await.unwrap();
    }
    drop(locks);
    // A session that the other store opens finds another realm.
    let refusal = other_locks.lock(&name).ttl(3 * TTL).acquire().await;
    assert_refused(refusal, new.as_str());
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_first_users_agree_on_the_realm() {
    let relay = Relay::to(shared_server().ports()[0]).await;
    for step in 0.. {
        let prefix = unique_name("unused");
        let connect = async |endpoints| {
            let mut config = patient_config(endpoints, ZooKeeper::TICK);
            config.prefix = format!("/{prefix}");
            ZkStore::connect(config, &Clock::system()).await
        };
        let rival = connect(shared_server().endpoints());
        let Some((ours, theirs)) = relay.interrupt(step, connect(relay.endpoints()), rival).await else { break };
        assert_eq!(ours.unwrap().realm(), theirs.unwrap().realm(), "step {step}");
    }
}
