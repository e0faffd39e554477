//! A process loses no lock under the load of many concurrent tasks.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use lock_testkit::{ZooKeeper, bounded};
use tokio::task::JoinSet;

use crate::fixture::{locks, secs};

/// Short enough that a heartbeat queued behind all the waiters' requests would be too late.
const TTL: Duration = secs(6);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn many_waiters_do_not_make_the_holder_lose_its_lock() {
    let zookeeper = ZooKeeper::start(1);
    let locks = locks(zookeeper.endpoints(), TTL).await;
    let holder = locks.lock("hot").acquire().await.unwrap();
    let notified = Arc::new(AtomicUsize::new(0));
    let mut waiters = JoinSet::new();
    for _ in 0..1_500 {
        let notified = notified.clone();
        let on_wait = move |_: &_| {
            notified.fetch_add(1, Ordering::Relaxed);
        };
        waiters.spawn(locks.lock("hot").on_wait(on_wait).acquire());
    }
    let until = Instant::now() + 4 * TTL;
    while notified.load(Ordering::Relaxed) < 1_500 || Instant::now() < until {
        tokio::time::sleep(Duration::from_millis(10)).await;
        assert!(holder.is_valid(), "{:?} after {} waiters queued", holder.check(), notified.load(Ordering::Relaxed));
    }
    holder.release().await.unwrap();
    let next = bounded("the next holder", waiters.join_next()).await.unwrap().unwrap().unwrap();
    assert!(next.is_valid());
}
