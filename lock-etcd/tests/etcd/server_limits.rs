//! Servers with tighter limits than the defaults, and replies that differ between releases.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use etcd_client::{Client, PutOptions, Txn, TxnOp};
use futures_util::future::{join_all, try_join_all};
use lock_core::{LockStore, Space};
use lock_testkit::{Etcd, Inconclusive, Release, bounded, conclude_async, eventually};

use crate::fixture::{ctl, keys, locks, locks_on, non_retrying_store, secs, start_waiting, store};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn current_server_lists_locks_readers_and_permits() {
    let etcd = Release::Etcd37.select(|| Etcd::start(1));
    let store = store(etcd.endpoints()).await;
    let locks = locks_on(&store, secs(30));
    let _held = (
        locks.lock("job").acquire().await.unwrap(),
        locks.rw_lock("table").read().await.unwrap(),
        locks.semaphore("pool", 2).acquire().await.unwrap(),
    );
    ctl(&etcd, "put orders/1001 paid");
    for (space, expected) in [(Space::Locks, &["job", "table"][..]), (Space::Permits, &["pool"])] {
        let listed = store.list(space, None, 10).await.unwrap();
        assert_eq!(listed.iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>(), expected);
    }
}

/// etcd rounds the remaining time down, so such a lease always reports zero.
#[tokio::test(flavor = "multi_thread")]
async fn one_second_lease_is_renewed() {
    let etcd = Etcd::start(1);
    let locks = locks(etcd.endpoints(), secs(1)).await;
    conclude_async(async || {
        let started = Instant::now();
        let renewed = async {
            let guard = locks.lock("job").acquire().await?;
            guard.renew().await.map(|()| guard.ttl())
        };
        match (renewed.await, started.elapsed()) {
            (Err(error), took) if took >= secs(1) * 9 / 10 => Err(Inconclusive(format!("{error}, after {took:?}"))),
            (ttl, _) => {
                assert_eq!(ttl.unwrap(), secs(1));
                Ok(())
            }
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_for_many_names_takes_one_stream() {
    let etcd = Etcd::start_with(1, &["--max-concurrent-streams", "8"]);
    let (ours, theirs) = (locks(etcd.endpoints(), secs(60)).await, non_retrying_store(etcd.endpoints()).await);
    let (theirs, mut holders, mut waiters) = (locks_on(&theirs, secs(60)), Vec::new(), Vec::new());
    for name in (0..20).map(|i| format!("job{i}")) {
        holders.push(theirs.lock(&name).acquire().await.unwrap());
        waiters.push(start_waiting(&ours, &name).await);
    }
    // Another TTL needs another session.
    ours.lock("other").ttl(secs(50)).wait(secs(8)).acquire().await.unwrap().release().await.unwrap();
    drop(holders);
    for waiter in bounded("all waiters' grants", join_all(waiters)).await {
        waiter.unwrap().unwrap().release().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn many_sessions_leave_streams_for_renewals() {
    let etcd = Etcd::start_with(1, &["--max-concurrent-streams", "20"]);
    let (locks, mut guards) = (locks(etcd.endpoints(), secs(60)).await, Vec::new());
    for i in 0..25 {
        let guard = locks.lock(format!("job{i}")).ttl(secs(600 + i)).acquire().await.unwrap();
        guard.renew().await.unwrap();
        guards.push(guard);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_keys_are_confirmed_within_a_small_transaction_limit() {
    let etcd = Etcd::start_with(1, &["--max-txn-ops", "16"]);
    let locks = locks(etcd.endpoints(), secs(60)).await;
    let kept = locks.lock("kept").acquire().await.unwrap();
    let lost = try_join_all((0..40).map(|i| locks.lock(format!("lost{i}")).acquire())).await.unwrap();
    ctl(&etcd, "del --prefix lost");
    kept.renew().await.unwrap();
    assert!(lost.iter().all(|guard| !guard.is_valid()));
}

#[tokio::test(flavor = "multi_thread")]
async fn long_queue_is_read_while_etcd_compacts() {
    let etcd = Etcd::start(1);
    let mut client = Client::connect(etcd.endpoints(), None).await.unwrap();
    let locks = locks_on(&non_retrying_store(etcd.proxy_endpoints()).await, secs(60));
    let _holder = locks.lock("job").acquire().await.unwrap();
    let record = client.get(keys(&etcd, "job").remove(0), None).await.unwrap().kvs()[0].value().to_vec();
    let lease = client.lease_grant(600, None).await.unwrap().id();
    let waiter = |i| TxnOp::put(format!("job/7b-{i}"), record.clone(), Some(PutOptions::new().with_lease(lease)));
    for first in (0..600).step_by(100) {
        client.txn(Txn::new().and_then((first..first + 100).map(waiter).collect::<Vec<_>>())).await.unwrap();
    }
    etcd.member(0).proxy().delay(Duration::from_millis(100));
    let is_read = AtomicBool::new(false);
    let compact = eventually("the queue read", || {
        let (mut client, is_read) = (client.clone(), &is_read);
        async move {
            let revision = client.put("data", "", None).await.unwrap().header().unwrap().revision();
            client.compact(revision, None).await.unwrap();
            is_read.load(Ordering::Relaxed)
        }
    });
    let read = async {
        let waiters = locks.waiters_in(Space::Locks, "job").await;
        is_read.store(true, Ordering::Relaxed);
        waiters
    };
    assert_eq!(tokio::join!(read, compact).0.unwrap().len(), 600);
}
