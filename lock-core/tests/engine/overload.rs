//! More callers with a time limit than a name can serve: the excess fails, and the lock keeps its rate.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_conformance::faults::{Call, Disturbance, Faulty};
use lock_core::internal::moving_store;
use lock_core::testing::TestStore;
use lock_core::*;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::engine::watched::{SECOND, Watched};
use crate::fixture::seeded;

const LATENCY: Duration = Duration::from_millis(5);
const WORK: Duration = Duration::from_millis(10);
const PATIENCE: Duration = Duration::from_millis(300);
const WARM_UP: Duration = Duration::from_millis(700);
const MEASURED: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug)]
enum Store {
    Queued,
    Sessions,
    LeasedEntries,
    Polled,
    Quorum,
    Moving,
}

#[derive(Clone, Copy, Debug)]
enum Workload {
    Lock,
    /// No two callers have the same TTL, so none can continue another's claim.
    DistinctTtls,
    OwnHolders,
    ReadersAndWriters,
    Permits,
    AllOf,
    AnyOf,
    Election,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Limit {
    None,
    Wait,
    /// A `tokio::time::timeout` around the wait.
    Timeout,
}

#[derive(Clone, Copy, Debug)]
struct Load {
    store: Store,
    workload: Workload,
    handles: usize,
    between_arrivals: Duration,
}

fn slow_down(store: &Faulty) {
    store.always(Call::Request, Disturbance::Delay(LATENCY));
    store.always(Call::Release, Disturbance::Delay(LATENCY));
}

fn slow_memory() -> Arc<dyn LockStore> {
    let store = Faulty::new(Arc::new(MemoryStore::new()));
    slow_down(&store);
    store
}

async fn open(store: Store, handles: usize) -> Vec<Locks> {
    let watched = |store: Watched| {
        slow_down(&store);
        (0..handles).map(|_| store.locks()).collect()
    };
    match store {
        Store::Queued => watched(Watched::new(MemoryStore::new())),
        Store::Sessions => watched(Watched::new(MemoryStore::with_sessions(Clock::system()))),
        Store::LeasedEntries => {
            let store = Watched::new(MemoryStore::new());
            *store.seen.leased_entries.lock().unwrap() = Some(SECOND);
            watched(store)
        }
        Store::Polled => {
            let store = TestStore::like(MemoryStore::new().guarantees().waiting(WaitStyle::Polled));
            slow_down(&store);
            (0..handles).map(|_| store.builder().build()).collect()
        }
        Store::Quorum => {
            let members = [slow_memory(), slow_memory(), slow_memory()];
            let mut opened = Vec::new();
            for _ in 0..handles {
                opened.push(Locks::new(Quorum::open(members.clone()).await.unwrap()));
            }
            opened
        }
        Store::Moving => {
            let store = moving_store(slow_memory(), slow_memory());
            (0..handles).map(|_| Locks::builder_of(store.clone()).build()).collect()
        }
    }
}

/// Returns `Ok` if the caller with this number did its work. It reports to `begin` that the work has begun.
async fn call(locks: Locks, workload: Workload, number: u32, wait: Duration, begin: oneshot::Sender<()>) -> Result<()> {
    let lock = locks.lock("a").wait(wait);
    let work = async {
        let _ = begin.send(());
        sleep(WORK).await;
    };
    match workload {
        Workload::Lock => lock.run_owned(|_| work).await,
        Workload::DistinctTtls => lock.ttl(30 * SECOND + LATENCY * number).run_owned(|_| work).await,
        Workload::OwnHolders => lock.as_holder(Holder::fresh()).run_owned(|_| work).await,
        Workload::ReadersAndWriters if number.is_multiple_of(4) => lock.run_owned(|_| work).await,
        Workload::ReadersAndWriters => locks.rw_lock("a").wait(wait).run_read_owned(|_| work).await,
        Workload::Permits => locks.semaphore("a", 3).wait(wait).run_owned(|_| work).await,
        Workload::AllOf => locks.all(["a", "b"]).wait(wait).run_owned(|_| work).await,
        Workload::AnyOf => locks.any_of(["a", "b"]).wait(wait).run_owned(|_| work).await,
        Workload::Election => {
            let leader = locks.election("a").wait(wait).campaign(number.to_string()).await?;
            work.await;
            leader.resign().await
        }
    }
}

impl Workload {
    /// A timeout leaves a set no time for its further locks, and ends a claim that no other caller can continue.
    fn supported_limits(self) -> &'static [Limit] {
        match self {
            Workload::AllOf | Workload::DistinctTtls | Workload::OwnHolders | Workload::Election => &[Limit::Wait],
            _ => &[Limit::Wait, Limit::Timeout],
        }
    }
}

impl Load {
    /// Ten times as many callers as a plain lock can serve.
    fn heavy(store: Store, workload: Workload) -> Load {
        Load { store, workload, handles: 3, between_arrivals: Duration::from_millis(2) }
    }

    /// Counts the callers that finish their work, and checks that nothing is left after the last one.
    async fn completed(self, limit: Limit) -> u32 {
        let handles = open(self.store, self.handles).await;
        let done = Arc::new(AtomicU32::new(0));
        let measured = Instant::now() + WARM_UP..Instant::now() + WARM_UP + MEASURED;
        let mut callers = JoinSet::new();
        let mut number = 0;
        while Instant::now() < measured.end {
            let wait = if limit == Limit::Wait { PATIENCE } else { 3600 * SECOND };
            let deadline = if limit == Limit::Timeout { PATIENCE } else { 3600 * SECOND };
            let (begin, begun) = oneshot::channel();
            let call = call(handles[number as usize % handles.len()].clone(), self.workload, number, wait, begin);
            let done = done.clone();
            let measured = measured.clone();
            callers.spawn(async move {
                let has_worked = tokio::select! {
                    biased;
                    ended = call => ended.is_ok(),
                    Err(_) = timeout(deadline, begun) => false,
                };
                if has_worked && measured.contains(&Instant::now()) {
                    done.fetch_add(1, Ordering::SeqCst);
                }
            });
            number += 1;
            sleep(self.between_arrivals).await;
        }
        callers.shutdown().await;
        sleep(SECOND).await;
        for (space, name) in [(Space::Locks, "a"), (Space::Locks, "b"), (Space::Permits, "a")] {
            if space == Space::Locks || matches!(self.workload, Workload::Permits) {
                assert_eq!(handles[0].inspect_in(space, name).await.unwrap(), [], "{self:?}, {limit:?}");
                assert_eq!(handles[0].waiters_in(space, name).await.unwrap(), [], "{self:?}, {limit:?}");
            }
        }
        done.load(Ordering::SeqCst)
    }
}

async fn assert_half_of_the_rate(loads: impl IntoIterator<Item = Load>) {
    let mut collapsed = Vec::new();
    for load in loads {
        let unlimited = load.completed(Limit::None).await;
        assert!(unlimited > 0, "{load:?}");
        for &limit in load.workload.supported_limits() {
            let limited = load.completed(limit).await;
            let report = format!("{load:?}, {limit:?}: {limited} of {unlimited}");
            println!("{report}");
            if limited * 2 < unlimited {
                collapsed.push(report);
            }
        }
    }
    assert!(collapsed.is_empty(), "{collapsed:#?}");
}

#[test]
fn lock_keeps_its_rate_with_every_wait_style() {
    seeded(async {
        let stores =
            [Store::Queued, Store::Sessions, Store::LeasedEntries, Store::Polled, Store::Quorum, Store::Moving];
        assert_half_of_the_rate(stores.map(|store| Load::heavy(store, Workload::Lock))).await;
    });
}

const PRIMITIVES: [Workload; 5] =
    [Workload::ReadersAndWriters, Workload::Permits, Workload::AllOf, Workload::AnyOf, Workload::Election];

#[test]
fn every_primitive_keeps_its_rate() {
    seeded(async {
        assert_half_of_the_rate(PRIMITIVES.map(|workload| Load::heavy(Store::LeasedEntries, workload))).await;
    });
}

#[test]
#[ignore = "full tier"]
fn every_primitive_keeps_its_rate_with_the_other_wait_styles() {
    seeded(async {
        for store in [Store::Queued, Store::Sessions, Store::Polled, Store::Moving] {
            assert_half_of_the_rate(PRIMITIVES.map(|workload| Load::heavy(store, workload))).await;
        }
    });
}

#[test]
fn callers_with_different_options_keep_the_rate() {
    seeded(async {
        let workloads = [Workload::DistinctTtls, Workload::OwnHolders];
        assert_half_of_the_rate(workloads.map(|workload| Load::heavy(Store::LeasedEntries, workload))).await;
    });
}

#[test]
fn rate_holds_for_one_handle_and_for_many() {
    seeded(async {
        let load = Load::heavy(Store::Queued, Workload::Lock);
        assert_half_of_the_rate([1, 50].map(|handles| Load { handles, ..load })).await;
    });
}

#[test]
fn rate_holds_when_callers_are_served_just_before_their_timeout() {
    seeded(async {
        for workload in [Workload::Lock, Workload::AllOf] {
            let load = Load { handles: 1, ..Load::heavy(Store::Queued, workload) };
            let loads = [4, 8, 12].map(|millis| Load { between_arrivals: Duration::from_millis(millis), ..load });
            assert_half_of_the_rate(loads).await;
        }
    });
}

/// Starts callers with a timeout, far more than the lock can serve, until the task is dropped.
async fn overload(locks: Locks) {
    let mut callers = JoinSet::new();
    loop {
        callers.spawn(timeout(PATIENCE, locks.lock("a").run_owned(|_| sleep(WORK))));
        sleep(Duration::from_millis(2)).await;
    }
}

#[test]
fn patient_waiters_are_served_during_an_overload() {
    seeded(async {
        for store in [Store::Queued, Store::LeasedEntries, Store::Polled] {
            let handles = open(store, 2).await;
            let load = tokio::spawn(overload(handles[0].clone()));
            sleep(SECOND).await;
            for locks in &handles {
                // A second caller arrives at once, so that the first is not the newest.
                let lock = locks.lock("a").wait(10 * PATIENCE);
                let (first, second) = tokio::join!(lock.run(async |_| ()), lock.run(async |_| ()));
                assert!(first.is_ok() && second.is_ok(), "{store:?}: {first:?}, {second:?}");
            }
            load.abort();
        }
    });
}

#[test]
fn waiters_that_are_cancelled_together_do_not_change_the_order() {
    seeded(async {
        let locks = open(Store::Queued, 1).await.remove(0);
        let holder = locks.lock("a").acquire().await.unwrap();
        let served = Arc::new(Mutex::new(Vec::new()));
        let mut waiters = Vec::new();
        for number in 0..20 {
            let served = served.clone();
            let work = move |_| async move { served.lock().unwrap().push(number) };
            waiters.push(tokio::spawn(locks.lock("a").run_owned(work)));
            sleep(WORK).await;
        }
        waiters.drain(..10).for_each(|waiter| waiter.abort());
        holder.release().await.unwrap();
        for waiter in waiters {
            waiter.await.unwrap().unwrap();
        }
        assert_eq!(*served.lock().unwrap(), (10..20).collect::<Vec<_>>());
    });
}

/// Returns a waiter whose granted request will be answered after two seconds.
async fn waiter_with_a_late_grant(store: &Watched, locks: &Locks) -> tokio::task::JoinHandle<Result<LockGuard>> {
    let holder = store.locks().lock("a").acquire().await.unwrap();
    let waiter = tokio::spawn(locks.lock("a").acquire());
    sleep(4 * SECOND).await;
    store.script(Call::Request, [Disturbance::DelayReply(2 * SECOND)]);
    holder.release().await.unwrap();
    sleep(SECOND).await;
    waiter
}

#[tokio::test(start_paused = true)]
async fn inherited_grant_is_valid_from_its_send() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    let leaving = waiter_with_a_late_grant(&store, &locks).await;
    let granted = store.locks().inspect("a").await.unwrap().remove(0);
    let heir = tokio::spawn(locks.lock("a").acquire());
    sleep(WORK).await;
    leaving.abort();
    let guard = heir.await.unwrap().unwrap();
    assert_eq!(Some(guard.holder()), granted.holder);
    assert!(guard.remaining() < Locks::DEFAULT_TTL - 2 * SECOND, "{:?}", guard.remaining());
}

#[tokio::test(start_paused = true)]
async fn claim_is_not_inherited_with_another_ttl() {
    let store = Watched::new(MemoryStore::new());
    let locks = store.locks();
    let leaving = waiter_with_a_late_grant(&store, &locks).await;
    let next = tokio::spawn(locks.lock("a").ttl(90 * SECOND).acquire());
    sleep(WORK).await;
    leaving.abort();
    assert_eq!(next.await.unwrap().unwrap().ttl(), 90 * SECOND);
}

#[tokio::test(start_paused = true)]
async fn inherited_grant_is_released_if_its_heir_never_takes_it() {
    for is_closed in [false, true] {
        let store = Watched::new(MemoryStore::new());
        let locks = store.locks();
        let leaving = waiter_with_a_late_grant(&store, &locks).await;
        let mut heir = Box::pin(locks.lock("a").acquire());
        assert!(timeout(WORK, &mut heir).await.is_err());
        leaving.abort();
        sleep(WORK).await;
        if is_closed {
            locks.close().await;
        } else {
            drop(heir);
            sleep(2 * SECOND).await;
        }
        assert_eq!(store.locks().inspect("a").await.unwrap(), []);
    }
}
