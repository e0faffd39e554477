//! Thousands of waiters or releases at once must not make a process lose another lock.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Once};
use std::time::Duration;

use leasehold::{Error, LockGuard, Locks};
use lock_testkit::{WAIT_TIMEOUT, bounded, equal, eventually};
use tokio::task::JoinSet;

use crate::servers::{Servers, locks, open};
use crate::wait::assert_valid_during;

async fn start(store: &str) -> (Servers, Locks) {
    let servers = Servers::start(store, 1);
    let locks = match store {
        // The TTL is short, so that a heartbeat queued behind the crowd would be too late.
        "zk" => locks(&servers.url(), 6).await,
        // The store has its default timeouts. The whole crowd may take longer on a busy machine.
        _ => {
            let builder = Locks::builder_of(open(&format!("{store}://{}", servers.endpoints()[0])).await);
            builder.ttl(Duration::from_secs(20)).wait(5 * WAIT_TIMEOUT).call_timeout(WAIT_TIMEOUT).build()
        }
    };
    (servers, locks)
}

async fn acquire_many(locks: &Locks, count: usize) -> Vec<LockGuard> {
    const TASKS: usize = 200;
    let mut tasks = JoinSet::new();
    for task in 0..TASKS {
        let locks = locks.clone();
        tasks.spawn(async move {
            let mut guards = Vec::new();
            for number in (task..count).step_by(TASKS) {
                guards.push(locks.lock(format!("job-{number}")).acquire().await.unwrap());
            }
            guards
        });
    }
    bounded("the grants", tasks.join_all()).await.into_iter().flatten().collect()
}

per_store!(#[ignore = "full tier"] releasing_three_thousand_locks_at_once_costs_no_other: etcd, zk);

async fn releasing_three_thousand_locks_at_once_costs_no_other(store: &str) {
    let (servers, locks) = start(store).await;
    let client = servers.client().await;
    let other = locks.lock("other").acquire().await.unwrap();
    let guards = acquire_many(&locks, 3_000).await;
    assert_eq!(client.entries("job").await.len(), 3_000);
    let releases: JoinSet<_> = guards.into_iter().map(LockGuard::release).collect();
    let released = assert_valid_during(&other, bounded("the releases", releases.join_all())).await;
    let errors: Vec<_> = released.into_iter().filter_map(Result::err).collect();
    if !errors.is_empty() {
        // On a busy machine a ZooKeeper release can time out in the client's queue. It is retried.
        assert!(store == "zk" && errors.iter().all(Error::is_retryable), "{errors:?}");
        client.wait_for_entries("job", 0).await;
    }
    assert_eq!(client.entries("job").await.len(), 0);
    other.release().await.unwrap();
}

per_store!(#[ignore = "full tier"] dropping_five_thousand_guards_at_once_costs_no_other: etcd, zk);

async fn dropping_five_thousand_guards_at_once_costs_no_other(store: &str) {
    let (servers, locks) = start(store).await;
    let client = servers.client().await;
    let other = locks.lock("other").acquire().await.unwrap();
    let guards = acquire_many(&locks, 5_000).await;
    assert_eq!(client.entries("job").await.len(), 5_000);
    drop(guards);
    assert_valid_during(&other, client.wait_for_entries("job", 0)).await;
    assert_valid_during(&other, bounded("closing", locks.close())).await;
    other.release().await.unwrap();
}

per_store!(#[ignore = "full tier"] fifteen_hundred_waiters_for_one_name_cost_their_process_no_lock: etcd, zk);

async fn fifteen_hundred_waiters_for_one_name_cost_their_process_no_lock(store: &str) {
    const WAITERS: usize = 1_500;
    let (servers, locks) = start(store).await;
    let client = servers.client().await;
    let (holder, other) = (locks.lock("job").acquire().await.unwrap(), locks.lock("other").acquire().await.unwrap());
    let (notified, mut waiters) = (Arc::new(AtomicUsize::new(0)), JoinSet::new());
    for _ in 0..WAITERS {
        let (notified, once) = (notified.clone(), Once::new());
        let on_wait = move |_: &_| once.call_once(|| _ = notified.fetch_add(1, Ordering::Relaxed));
        let lock = locks.lock("job").on_wait(on_wait);
        waiters.spawn(async move { lock.acquire().await?.release().await });
    }
    let queued = async {
        eventually("all waiters", async || equal(notified.load(Ordering::Relaxed), WAITERS)).await;
        client.wait_for_entries("job", WAITERS + 1).await;
    };
    // Longer than either store's TTL, so both locks need renewals meanwhile.
    let outlasted = async { tokio::join!(queued, tokio::time::sleep(Duration::from_secs(24))) };
    assert_valid_during(&holder, assert_valid_during(&other, outlasted)).await;
    bounded("a renewal", holder.renew()).await.unwrap();
    holder.release().await.unwrap();
    for _ in 0..100 {
        bounded("the next waiter", waiters.join_next()).await.unwrap().unwrap().unwrap();
    }
    // The others are cancelled at once.
    waiters.shutdown().await;
    assert_valid_during(&other, client.wait_for_entries("job", 0)).await;
    other.release().await.unwrap();
}
