//! Share shards among workers.

#[path = "../../examples/shards/recipe.rs"]
mod recipe;

use std::collections::BTreeMap;
use std::future::pending;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold::testing::{Call, Disturbance, TestStore};
use leasehold::{FencedGuard, FencedLocks};
use lock_testkit::fixture::LONG_TTL;
use lock_testkit::{bounded, equal, eventually};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use self::recipe::{live_workers, share};

const SHARDS: usize = 12;
/// For the worker that is cut off. The others' leases outlast any wait of a test, so only a release frees their shards.
const SHORT_TTL: Duration = Duration::from_secs(5);

/// One start of a shard's work.
struct Term {
    worker: char,
    shard: usize,
    /// The work has the only other reference, apart from `run_owned` itself.
    guard: Arc<FencedGuard>,
}

impl Term {
    fn is_running(&self) -> bool {
        Arc::strong_count(&self.guard) > 1
    }
}

#[derive(Default)]
struct History {
    terms: Vec<Term>,
    violations: Vec<String>,
}

impl History {
    fn begin(&mut self, new: Term) {
        for old in self.terms.iter().filter(|old| old.shard == new.shard) {
            let change = format!("shard {}, from {} to {}", new.shard, old.worker, new.worker);
            if old.is_running() && old.guard.is_valid() {
                self.violations.push(format!("{change}: two owners"));
            }
            if old.guard.token() >= new.guard.token() {
                self.violations.push(format!("{change}: the token did not rise"));
            }
        }
        self.terms.push(new);
    }

    /// Returns how many shards each worker is working on.
    fn shares(&self) -> BTreeMap<char, usize> {
        assert!(self.violations.is_empty(), "{:#?}", self.violations);
        let mut shares = BTreeMap::new();
        for term in self.terms.iter().filter(|term| term.is_running()) {
            *shares.entry(term.worker).or_default() += 1;
        }
        shares
    }
}

#[derive(Default)]
struct Fleet(Arc<Mutex<History>>);

impl Fleet {
    fn start(&self, worker: char, locks: &FencedLocks) -> JoinHandle<io::Result<()>> {
        let history = self.0.clone();
        tokio::spawn(share(locks.clone(), SHARDS, move |shard, guard| {
            history.lock().unwrap().begin(Term { worker, shard, guard: guard.clone() });
            async move {
                let _guard = guard;
                pending().await
            }
        }))
    }

    /// Waits until exactly these workers are listed, and work on equal shares.
    async fn settles_on(&self, workers: &[char], observer: &FencedLocks) {
        let even: BTreeMap<_, _> = workers.iter().map(|worker| (*worker, SHARDS / workers.len())).collect();
        eventually(&format!("the shares {even:?}"), async || equal(self.0.lock().unwrap().shares(), even.clone()))
            .await;
        let listed = async || equal(live_workers(observer).await.ok().map(|live| live.len()), Some(workers.len()));
        eventually(&format!("a list of {workers:?}"), listed).await;
    }

    fn terms(&self) -> usize {
        self.0.lock().unwrap().terms.len()
    }
}

/// `cut_off` and `reconnect` act on the link of `c`.
async fn join_exit_and_cut_off([a, b, c]: [FencedLocks; 3], cut_off: impl FnOnce(), reconnect: impl FnOnce()) {
    let fleet = Fleet::default();
    let _a = fleet.start('a', &a);
    fleet.settles_on(&['a'], &a).await;

    let exiting = fleet.start('b', &b);
    fleet.settles_on(&['a', 'b'], &a).await;
    let _c = fleet.start('c', &c);
    fleet.settles_on(&['a', 'b', 'c'], &a).await;

    exiting.abort();
    fleet.settles_on(&['a', 'c'], &a).await;

    cut_off();
    fleet.settles_on(&['a'], &a).await;
    reconnect();
    fleet.settles_on(&['a', 'c'], &a).await;
}

fn handle(store: &TestStore, ttl: Duration) -> FencedLocks {
    store.builder().ttl(ttl).build().for_correctness().unwrap()
}

#[tokio::test(start_paused = true)]
async fn shards_follow_the_workers_on_a_test_store() {
    for disturbance in [Disturbance::Hang, Disturbance::Fail] {
        let store = TestStore::new();
        let client = store.client();
        let workers = [handle(&store, LONG_TTL), handle(&store, LONG_TTL), handle(&client, SHORT_TTL)];
        let cut_off = || {
            for call in [Call::Request, Call::Renew, Call::Release, Call::Inspect] {
                client.always(call, disturbance);
            }
        };
        join_exit_and_cut_off(workers, cut_off, || client.heal()).await;
    }
}

#[cfg(all(target_os = "linux", feature = "etcd"))]
#[tokio::test]
async fn shards_follow_the_workers_on_etcd() {
    use lock_testkit::Proxy;
    use lock_testkit::fixture::{shared_etcd, unique_etcd_url};

    let url = unique_etcd_url();
    let endpoints = shared_etcd().endpoints();
    let (_host, port) = endpoints[0].rsplit_once(':').unwrap();
    let proxy = Proxy::to(port.parse().unwrap());
    let proxied_url = url.replace(&endpoints[0], &format!("127.0.0.1:{}", proxy.port()));
    let connect = async |url: &str, ttl| leasehold::connect(url).ttl(ttl).for_correctness().await.unwrap();
    let workers =
        [connect(&url, LONG_TTL).await, connect(&url, LONG_TTL).await, connect(&proxied_url, SHORT_TTL).await];
    join_exit_and_cut_off(workers, || proxy.hold(), || proxy.forward()).await;
}

#[tokio::test(start_paused = true)]
async fn brief_outage_moves_no_shard() {
    let store = TestStore::new();
    let (a, b) = (store.locks(), store.locks());
    let fleet = Fleet::default();
    let _workers = [fleet.start('a', &a), fleet.start('b', &b)];
    fleet.settles_on(&['a', 'b'], &a).await;
    let terms = fleet.terms();

    for call in [Call::Request, Call::Renew, Call::Release, Call::Inspect] {
        store.always(call, Disturbance::Fail);
    }
    sleep(Duration::from_secs(12)).await;
    store.heal();
    sleep(Duration::from_secs(60)).await;
    fleet.settles_on(&['a', 'b'], &a).await;
    assert_eq!(fleet.terms(), terms);
}

#[tokio::test(start_paused = true)]
async fn failed_work_restarts_and_a_panic_ends_the_worker() {
    let starts = Arc::new(Mutex::new(0));
    let work = move |_shard, _guard| {
        let mut starts = starts.lock().unwrap();
        *starts += 1;
        let start = *starts;
        async move {
            assert!(start < 3, "the third start");
            Err(io::Error::other("the database is down"))
        }
    };
    let error = bounded("the end of the worker", share(TestStore::new().locks(), 1, work)).await.unwrap_err();
    assert!(error.to_string().contains("panicked"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn worker_leaves_when_the_shutdown_begins() {
    let store = TestStore::new();
    let (a, b) = (handle(&store, LONG_TTL), handle(&store, LONG_TTL));
    let fleet = Fleet::default();
    let _a = fleet.start('a', &a);
    let leaving = fleet.start('b', &b);
    fleet.settles_on(&['a', 'b'], &a).await;

    bounded("a shutdown within its grace period", b.shutdown(LONG_TTL)).await;
    leaving.await.unwrap().unwrap();
    fleet.settles_on(&['a'], &a).await;
}
