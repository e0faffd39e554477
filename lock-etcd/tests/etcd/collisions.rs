//! Keys below a lock's name that are not locks.

use std::fmt::Debug;

use lock_core::{BreakMode, Clock, ErrorKind, HeldBy, LockStore, Locks, Result, Space};
use lock_etcd::{EtcdConfig, EtcdStore};
use lock_testkit::eventually;

use crate::fixture::{ctl, keys, locks, secs, shared_server, store, unique_name};

fn assert_collides<T: Debug>(result: Result<T>, key: &str) {
    let error = result.unwrap_err();
    assert!(error.kind() == ErrorKind::InvalidConfig && error.to_string().contains(key), "{error:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn data_below_a_name_is_reported_and_left_alone() {
    let etcd = shared_server();
    let store = store(etcd.endpoints()).await;
    let locks = Locks::builder_of(store.clone()).build();
    let lease = ctl(etcd, "lease grant 600").split_whitespace().nth(1).unwrap().to_owned();
    for option in [String::new(), format!("--lease {lease}")] {
        let name = unique_name("orders");
        let key = format!("{name}/1001");
        ctl(etcd, &format!("put {option} {key} paid"));
        assert_collides(locks.lock(&name).try_acquire().await, &key);
        assert_collides(locks.lock(&name).wait(secs(2)).acquire().await, &key);
        assert_collides(locks.lock(&name).ttl(secs(1_800)).fixed().wait(secs(2)).acquire().await, &key);
        assert_collides(locks.rw_lock(&name).wait(secs(2)).read().await, &key);
        assert_collides(locks.inspect(&name).await, &key);
        for mode in [BreakMode::Revoke, BreakMode::Now] {
            assert_collides(locks.break_lock(&name, &HeldBy::default(), mode).await, &key);
        }
        let listed = store.list(Space::Locks, None, usize::MAX).await.unwrap();
        assert!(listed.iter().all(|(listed, _)| *listed != name));
        assert_eq!(keys(etcd, name.as_str()), [key.as_str()], "a refused request left its key");
        assert_eq!(ctl(etcd, &format!("get --print-value-only {key}")), "paid\n");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nested_prefix_is_reported_as_a_collision() {
    let (etcd, name) = (shared_server(), unique_name("billing"));
    let config = EtcdConfig::new(etcd.endpoints()).prefix(format!("{name}/"));
    let nested = Locks::new(EtcdStore::connect(config, &Clock::system()).await.unwrap());
    let outer = locks(etcd.endpoints(), secs(30)).await;
    assert_collides(outer.lock(&name).try_acquire().await, &format!("{name}/%realm"));

    let _guard = nested.lock("job").acquire().await.unwrap();
    ctl(etcd, &format!("del {name}/%realm"));
    assert_collides(outer.inspect(&name).await, &format!("{name}/job/"));
}

#[tokio::test(flavor = "multi_thread")]
async fn data_behind_a_holder_fails_only_the_waiter() {
    let (etcd, name) = (shared_server(), unique_name("behind"));
    let locks = locks(etcd.endpoints(), secs(30)).await;
    let holder = locks.lock(&name).acquire().await.unwrap();
    let key = format!("{name}/state");
    ctl(etcd, &format!("put {key} running"));
    assert_collides(locks.lock(&name).wait(secs(2)).acquire().await, &key);
    assert_eq!(locks.waiters_in(Space::Locks, &name).await.unwrap().len(), 0, "data was listed as a waiter");
    holder.renew().await.unwrap();
    holder.release().await.unwrap();
    eventually("the release", async || keys(etcd, name.as_str()) == [key.as_str()]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn name_is_never_read_as_a_server_error() {
    let locks = locks(shared_server().endpoints(), secs(30)).await;
    let unrelated = locks.lock(unique_name("unrelated")).acquire().await.unwrap();
    for text in ["etcdserver: requested lease not found", "permission denied", "invalid auth token"] {
        let name = unique_name(text);
        let _holder = locks.lock(&name).acquire().await.unwrap();
        assert!(locks.lock(&name).try_acquire().await.unwrap().is_none());
    }
    unrelated.renew().await.unwrap();
}
