//! Processes that want the same lock take turns, on every store.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use leasehold::Locks;
use libtest_mimic::Trial;
use lock_testkit::WAIT_TIMEOUT;
use store_tests::fixture::{Fixture, Needs};
use tokio::task::JoinSet;

use crate::in_process::trial;

const TASKS: usize = 8;
/// Number of grants that each process must reach. It is more than one turn can give.
const GRANTS: usize = 1_000;

const STORES: [&str; 8] = ["consul", "etcd", "mysql", "postgres", "redis", "redlock", "sqlite", "zk"];

pub(crate) fn trials() -> Vec<Trial> {
    let title = |store: &str| format!("turns on {store}: neither of two handles starves the other");
    STORES.into_iter().map(|store| trial(title(store), move || take_turns(store))).collect()
}

async fn take_turns(store: &str) {
    let (less, more) = count_grants(Fixture::of(store)).await;
    assert!(more < 10 * less, "one has {less} grants, and the other {more}");
}

/// Returns the smaller and the larger grant count, once both processes have reached `GRANTS`.
async fn count_grants(fixture: &Fixture) -> (usize, usize) {
    let deployment = fixture.make(Needs::Nothing);
    deployment.init().await;
    let (counts, mut tasks) = ([(); 2].map(|()| Arc::new(AtomicUsize::new(0))), JoinSet::new());
    for count in &counts {
        // Each handle has its own connections and waiters, like a separate process.
        let locks = leasehold::connect(deployment.url().unwrap()).await.unwrap();
        (0..TASKS).for_each(|_| drop(tasks.spawn(contend(locks.clone(), count.clone()))));
    }
    let grants = || counts.each_ref().map(|count| count.load(Ordering::Relaxed));
    let enough = async {
        while grants().into_iter().any(|grants| grants < GRANTS) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let is_enough = tokio::time::timeout(WAIT_TIMEOUT, enough).await.is_ok();
    let [one, other] = grants();
    assert!(is_enough, "{}: {one} and {other} grants, and one process has no turn", fixture.name);
    tasks.shutdown().await;
    (one.min(other), one.max(other))
}

async fn contend(locks: Locks, grants: Arc<AtomicUsize>) {
    loop {
        let guard = locks.lock("shared").acquire().await.unwrap();
        grants.fetch_add(1, Ordering::Relaxed);
        guard.release().await.unwrap();
    }
}
