//! Thousands of callers in one process: no lock is lost.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use lock_core::{Attempt, Claim, Clock, LockStore, Locks};
use lock_etcd::{EtcdConfig, EtcdStore};
use lock_testkit::{Etcd, WAIT_TIMEOUT, bounded, equal, eventually};
use tokio::task::JoinSet;

use crate::fixture::{secs, unique_name};

/// Locks with the default store timeouts. The wait limits are long, because the load may be slow on a busy machine.
async fn locks(etcd: &Etcd, ttl: u64) -> Locks {
    let store = EtcdStore::connect(EtcdConfig::new(etcd.endpoints()), &Clock::system()).await.unwrap();
    Locks::builder_of(Arc::new(store)).ttl(secs(ttl)).wait(5 * WAIT_TIMEOUT).call_timeout(WAIT_TIMEOUT).build()
}

/// Number of keys with this prefix.
fn count_keys(etcd: &Etcd, prefix: &str) -> usize {
    let output =
        etcd.etcdctl().args(["get", "--prefix", "--keys-only", "--limit", "1", "-w", "json", prefix]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8(output.stdout).unwrap();
    // etcd omits zero values.
    text.split_once("\"count\":")
        .map_or(0, |(_, count)| count.split(|c: char| !c.is_ascii_digit()).next().unwrap().parse().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn many_waiters_do_not_make_their_process_lose_a_lock() {
    const WAITERS: usize = 1_500;
    let etcd = Etcd::start(1);
    let locks = locks(&etcd, 20).await;
    let holder = locks.lock("job").acquire().await.unwrap();
    let other = locks.lock("other").acquire().await.unwrap();
    let began = std::time::Instant::now();
    let (mut waiters, failed, served) = (JoinSet::new(), Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    for _ in 0..WAITERS {
        let (lock, failed, served) = (locks.lock("job"), failed.clone(), served.clone());
        waiters.spawn(async move {
            match lock.acquire().await {
                Ok(guard) => {
                    guard.release().await.unwrap();
                    served.fetch_add(1, Ordering::Relaxed);
                }
                Err(error) => {
                    println!("{error}");
                    failed.fetch_add(1, Ordering::Relaxed);
                }
            }
        });
    }
    let has_failed = || failed.load(Ordering::Relaxed) > 0;
    eventually("all waiters to queue", async || has_failed() || count_keys(&etcd, "job/") == WAITERS + 1).await;
    println!("all queued after {:?}", began.elapsed());
    bounded("a renewal", holder.renew()).await.unwrap();
    assert!(holder.is_valid() && other.is_valid(), "{:?}, {:?}", holder.check(), other.check());
    holder.release().await.unwrap();
    eventually("100 grants", async || has_failed() || served.load(Ordering::Relaxed) >= 100).await;
    assert!(!has_failed(), "waiters were refused");
    // Cancel the remaining waiters.
    waiters.shutdown().await;
    eventually("the queue to empty", async || equal(count_keys(&etcd, "job/"), 0)).await;
    println!("all gone after {:?}", began.elapsed());
    assert!(other.is_valid(), "{:?}", other.check());
    other.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn call_in_flight_at_a_slow_member_is_not_repeated() {
    let etcd = Etcd::start(1);
    let mut config = EtcdConfig::new(etcd.proxy_endpoints());
    config.response_timeout = secs(1);
    let store = EtcdStore::connect(config, &Clock::system()).await.unwrap();
    let claim = |what| Claim::new(unique_name(what), secs(60));
    assert!(matches!(store.request(&claim("session")).await.unwrap(), Attempt::Granted(_)));
    let before = etcd.transactions();
    etcd.member(0).proxy().delay(std::time::Duration::from_millis(600));
    assert!(matches!(store.request(&claim("slow")).await.unwrap(), Attempt::Granted(_)));
    assert_eq!(etcd.transactions() - before, 1, "the call was repeated while in flight");
}
