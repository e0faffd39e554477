//! A handle refuses replies from another cluster, or from the same cluster with older data.

use std::time::Duration;

use lock_core::{Attempt, Claim, Clock, ErrorKind, LockName, LockStore, LossReason, Space};
use lock_etcd::{EtcdConfig, EtcdStore};
use lock_testkit::{Etcd, bounded};

use crate::fixture::{locks, locks_on, secs, start_waiting, store};

/// Changes a cluster, and checks the effect: earlier holders are lost at once, the handle refuses
/// every call, and a new handle acquires. Returns true if that handle has another realm.
async fn check_noticed(mut etcd: Etcd, change: impl FnOnce(&mut Etcd) + Send + 'static) -> bool {
    let store = store(etcd.endpoints()).await;
    let locks = locks_on(&store, secs(600));
    let renewed = locks.lock("renewed").acquire().await.unwrap();
    for _ in 0..10 {
        locks.lock("often").acquire().await.unwrap().release().await.unwrap();
    }
    let fixed = locks.lock("fixed").fixed().acquire().await.unwrap();
    let etcd = tokio::task::spawn_blocking(move || {
        change(&mut etcd);
        etcd
    });
    let etcd = etcd.await.unwrap();
    let refused = loop {
        match bounded("a reply", locks.lock("often").try_acquire()).await {
            Ok(granted) => panic!("the other cluster granted {:?}", granted.map(|guard| guard.token_if_any().cloned())),
            Err(error) if error.is_retryable() => {}
            Err(error) => break error,
        }
    };
    let text = refused.to_string();
    assert_eq!(refused.kind(), ErrorKind::Protocol, "{refused:?}");
    assert!(text.contains("reconnect") && !text.contains('\n'), "{text}");
    for guard in [&renewed, &fixed] {
        let loss = guard.check().expect_err("a guard of the old cluster is still valid");
        assert_ne!(loss, LossReason::Expired);
    }
    // Only a new handle works.
    assert_eq!(locks.inspect("renewed").await.unwrap_err().to_string(), text);
    assert_eq!(locks.lock("new").acquire().await.unwrap_err().to_string(), text);
    bounded("the old handle to close", locks.close()).await;

    let reopened = crate::fixture::store(etcd.endpoints()).await;
    let guard = bounded("an acquire", locks_on(&reopened, secs(30)).lock("often").acquire()).await.unwrap();
    guard.release().await.unwrap();
    reopened.realm() != store.realm()
}

#[tokio::test(flavor = "multi_thread")]
async fn replaced_cluster_is_refused_and_locks_are_lost() {
    check_noticed(Etcd::start(1), |etcd| etcd.recreate("another")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wiped_cluster_with_same_id_is_refused() {
    check_noticed(Etcd::start(1), |etcd| etcd.recreate(Etcd::DEFAULT_CLUSTER_TOKEN)).await;
}

async fn check_restore_noticed(token: &'static str) {
    let etcd = Etcd::start(1);
    let dir = tempfile::tempdir().unwrap();
    let backup = dir.path().join("backup");
    // The realm is in the backup, and the sessions that come later are not.
    locks(etcd.endpoints(), secs(30)).await.lock("often").acquire().await.unwrap().release().await.unwrap();
    etcd.back_up(&backup);
    let is_new_realm = check_noticed(etcd, move |etcd| etcd.restore(&backup, token)).await;
    assert_eq!(is_new_realm, token != Etcd::DEFAULT_CLUSTER_TOKEN);
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_restored_with_another_id_is_refused() {
    check_restore_noticed("another").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_restored_with_same_id_is_refused() {
    check_restore_noticed(Etcd::DEFAULT_CLUSTER_TOKEN).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wiped_cluster_with_same_id_gets_a_new_realm() {
    let mut etcd = Etcd::start(1);
    let before = store(etcd.endpoints()).await.realm();
    assert_eq!(store(etcd.endpoints()).await.realm(), before);
    etcd.kill_all();
    etcd.start_all();
    assert_eq!(store(etcd.endpoints()).await.realm(), before, "a restart changed the realm");
    etcd.recreate(Etcd::DEFAULT_CLUSTER_TOKEN);
    assert_ne!(store(etcd.endpoints()).await.realm(), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn new_realm_invalidates_handles_of_the_old_one() {
    let etcd = Etcd::start(1);
    let (old, operator) = (store(etcd.endpoints()).await, store(etcd.endpoints()).await);
    let locks = locks_on(&old, secs(60));
    let guard = locks.lock("job").acquire().await.unwrap();
    let new = operator.new_realm().await.unwrap();
    assert_ne!(new, old.realm());
    assert_eq!(operator.realm(), new);
    let error = locks.lock("other").try_acquire().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Protocol, "{error:?}");
    assert!(!guard.is_valid());
    assert_eq!(store(etcd.endpoints()).await.realm(), new);
}

#[tokio::test(flavor = "multi_thread")]
async fn renewal_detects_a_proxy_switching_clusters() {
    let (one, other) = (Etcd::start(1), Etcd::start(1));
    let locks = locks(one.proxy_endpoints(), secs(12)).await;
    let guard = locks.lock("job").acquire().await.unwrap();
    let port = other.endpoints()[0].rsplit_once(':').unwrap().1.parse().unwrap();
    one.member(0).proxy().retarget(port);
    assert_eq!(
        bounded("the loss", guard.lost()).await,
        LossReason::SessionEnded,
        "the guard did not detect the other cluster"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn waiter_detects_a_proxy_switching_clusters() {
    let (one, other) = (Etcd::start(1), Etcd::start(1));
    let (ours, theirs) = (locks(one.proxy_endpoints(), secs(600)).await, locks(one.endpoints(), secs(600)).await);
    let holder = theirs.lock("job").acquire().await.unwrap();
    let waiter = start_waiting(&ours, "job").await;
    let port = other.endpoints()[0].rsplit_once(':').unwrap().1.parse().unwrap();
    one.member(0).proxy().retarget(port);
    let error = bounded("the waiter's failure", waiter).await.unwrap().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Protocol, "{error:?}");
    holder.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn endpoints_of_two_clusters_are_refused_on_connect() {
    let (one, other) = (Etcd::start(1), Etcd::start(1));
    let endpoints = [one.endpoints(), other.endpoints()].concat();
    let mut config = EtcdConfig::new(&endpoints);
    config.response_timeout = secs(10);
    let error = EtcdStore::connect(config, &Clock::system()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{error:?}");
    assert!(endpoints.iter().all(|endpoint| error.to_string().contains(endpoint)), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn foreign_endpoint_is_detected_on_its_first_reply() {
    let (mut one, mut other) = (Etcd::start(1), Etcd::start(1));
    other.kill_all();
    let store = store([one.endpoints(), other.endpoints()].concat()).await;
    let claim = Claim::new(LockName::new("job").unwrap(), secs(60));
    let Attempt::Granted(lease) = store.request(&claim).await.unwrap() else { panic!("the lock was held") };
    other.start_all();
    one.kill_all();
    let error = store.inspect(claim.name(), Space::Locks).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Protocol, "{error:?}");
    assert!(!lease.session.unwrap().is_valid());
    let until = Duration::from_secs(60);
    assert!(tokio::time::timeout(until, store.request(&claim)).await.unwrap().is_err());
}
