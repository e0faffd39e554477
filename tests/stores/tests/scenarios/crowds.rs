//! Releasing thousands of locks at once must not make a process lose another.

use std::time::Duration;

use leasehold::{Error, LockGuard, Locks};
use lock_testkit::{WAIT_TIMEOUT, bounded};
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
