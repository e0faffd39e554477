//! The callers of one handle are served in order of arrival, as by tokio's primitives.

use std::any::Any;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use lock_conformance::Random;
use lock_conformance::faults::{Call, Disturbance};
use lock_core::*;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::engine::watched::{ROUND_TRIP, SECOND, Watched};
use crate::fixture::seeded;

const MILLISECOND: Duration = Duration::from_millis(1);
const PERMITS: u32 = 3;

#[derive(Clone, Copy, Debug)]
enum Kind {
    Lock,
    Read,
    Write,
    Permit,
}

#[derive(Clone, Copy, Debug)]
struct Caller {
    kind: Kind,
    ttl: Duration,
    arrival: Duration,
    wait_limit: Duration,
    /// It is cancelled this long after its arrival, while it waits or works.
    cancelled_after: Duration,
    work: Duration,
}

type AnyGuard = Box<dyn Any + Send>;

fn erase(guard: impl Any + Send) -> AnyGuard {
    Box::new(guard)
}

fn leased_entries() -> Watched {
    let store = Watched::new(MemoryStore::new());
    *store.seen.leased_entries.lock().unwrap() = Some(10 * SECOND);
    store
}

fn queued_stores() -> [Watched; 3] {
    [Watched::new(MemoryStore::new()), Watched::new(MemoryStore::with_sessions(Clock::system())), leased_entries()]
}

fn draw_callers(random: &mut Random) -> Vec<Caller> {
    let kinds = random.one_of(&[&[Kind::Lock][..], &[Kind::Read, Kind::Read, Kind::Write], &[Kind::Permit]]);
    let ttls = random.one_of(&[&[30][..], &[30, 30, 40]]);
    let count = random.one_of(&[10, 30, 110]);
    let span = random.one_of(&[4, 40]);
    // Each arrival, limit and cancellation has its own millisecond within a second, so that no two tie.
    let draw = |number: u32| Caller {
        kind: random.one_of(kinds),
        ttl: random.one_of(ttls) * SECOND,
        arrival: random.below(span) as u32 * SECOND + 3 * number * MILLISECOND,
        wait_limit: random.one_of(&[1, 5, 9, 1000]) * SECOND + MILLISECOND,
        cancelled_after: random.one_of(&[2, 6, 1000, 1000]) * SECOND + 2 * MILLISECOND,
        work: random.one_of(&[1, 2, 3]) * SECOND,
    };
    (0..count).map(draw).collect()
}

/// Returns the time and the caller of each grant.
async fn grants(
    callers: &[Caller],
    acquire: impl Fn(Caller) -> BoxFuture<'static, Option<AnyGuard>>,
) -> Vec<(Duration, usize)> {
    let started = Instant::now();
    let grants = Arc::new(Mutex::new(Vec::new()));
    let mut tasks = JoinSet::new();
    for (number, &caller) in callers.iter().enumerate() {
        let grants = grants.clone();
        let acquire = acquire(caller);
        let call = async move {
            let Some(_guard) = acquire.await else { return };
            grants.lock().unwrap().push((started.elapsed(), number));
            // Releases fall in the second half of a second, where they tie with nothing.
            let second = Duration::from_secs(started.elapsed().as_secs());
            tokio::time::sleep_until(started + second + caller.work + (500 + number as u32) * MILLISECOND).await;
        };
        tasks.spawn(async move {
            sleep(caller.arrival).await;
            let _ = timeout(caller.cancelled_after, call).await;
        });
    }
    tasks.join_all().await;
    let mut grants = grants.lock().unwrap().clone();
    grants.sort();
    grants
}

async fn acquire(locks: Locks, kind: Kind, ttl: Duration, limit: Duration) -> Option<AnyGuard> {
    let acquired = match kind {
        Kind::Lock => locks.lock("a").ttl(ttl).wait(limit).acquire().await.map(erase),
        Kind::Read => locks.rw_lock("a").ttl(ttl).wait(limit).read().await.map(erase),
        Kind::Write => locks.rw_lock("a").ttl(ttl).wait(limit).write().await.map(erase),
        Kind::Permit => locks.semaphore("a", PERMITS).ttl(ttl).wait(limit).acquire().await.map(erase),
    };
    acquired.inspect_err(|error| assert_eq!(error.kind(), ErrorKind::Contended)).ok()
}

async fn grants_of_tokio(callers: &[Caller]) -> Vec<(Duration, usize)> {
    let mutex = Arc::new(tokio::sync::Mutex::new(()));
    let rw_lock = Arc::new(tokio::sync::RwLock::new(()));
    let semaphore = Arc::new(tokio::sync::Semaphore::new(PERMITS as usize));
    grants(callers, |caller| {
        let acquire = match caller.kind {
            Kind::Lock => mutex.clone().lock_owned().map(erase).boxed(),
            Kind::Read => rw_lock.clone().read_owned().map(erase).boxed(),
            Kind::Write => rw_lock.clone().write_owned().map(erase).boxed(),
            Kind::Permit => semaphore.clone().acquire_owned().map(erase).boxed(),
        };
        async move { timeout(caller.wait_limit, acquire).await.ok() }.boxed()
    })
    .await
}

#[test]
fn grants_match_those_of_tokio() {
    seeded(async {
        for seed in 0..60 {
            let callers = draw_callers(&mut Random::new(seed));
            let expected = grants_of_tokio(&callers).await;
            for (number, store) in queued_stores().into_iter().enumerate() {
                let locks = store.locks();
                let ours = |caller: Caller| acquire(locks.clone(), caller.kind, caller.ttl, caller.wait_limit).boxed();
                assert_eq!(grants(&callers, ours).await, expected, "seed {seed}, store {number}");
            }
        }
    });
}

#[test]
fn equal_callers_keep_their_order_when_requests_overtake_each_other_or_fail() {
    seeded(async {
        for kind in [Kind::Lock, Kind::Write, Kind::Permit] {
            for store in queued_stores().into_iter().chain([Watched::polled(MemoryStore::new())]) {
                let delays = (1..10).rev().map(|millis| Disturbance::Delay(millis * MILLISECOND));
                store.script(Call::Request, [Disturbance::Fail].into_iter().chain(delays));
                let locks = store.locks();
                let served = Mutex::new(Vec::new());
                let call = async |number: usize| {
                    let _guard = acquire(locks.clone(), kind, 30 * SECOND, 60 * SECOND).await;
                    served.lock().unwrap().push(number);
                    sleep(SECOND).await;
                };
                futures_util::future::join_all((0..10).map(call)).await;
                assert_eq!(*served.lock().unwrap(), Vec::from_iter(0..10), "{kind:?}");
            }
        }
    });
}

#[test]
fn workers_that_retry_all_get_turns() {
    seeded(async {
        for workers_by_handle in [&[8][..], &[7, 1], &[3, 3, 1, 1]] {
            let store = leased_entries();
            store.always(Call::Request, Disturbance::DelayBoth(MILLISECOND));
            store.always(Call::Release, Disturbance::DelayBoth(MILLISECOND));
            let end = Instant::now() + 600 * SECOND;
            let mut workers = JoinSet::new();
            for locks in workers_by_handle.iter().flat_map(|&count| vec![store.locks(); count]) {
                let mut random = Random::new(workers.len() as u64);
                workers.spawn(async move {
                    let mut turns = 0;
                    sleep(random.duration_below(SECOND)).await;
                    while Instant::now() < end {
                        let work = SECOND * 3 / 4 + random.duration_below(SECOND / 2);
                        if locks.lock("a").wait(5 * SECOND).run_owned(|_| sleep(work)).await.is_ok() {
                            turns += 1;
                        }
                    }
                    turns
                });
            }
            let turns = workers.join_all().await;
            assert!(turns.iter().all(|&count| count >= 50), "{workers_by_handle:?}: {turns:?} of about 75 each");
        }
    });
}

#[test]
fn cancelled_waiter_does_not_let_its_handle_overtake_another() {
    seeded(async {
        for store in queued_stores() {
            let here = store.locks();
            let holder = store.locks().lock("a").acquire().await.unwrap();
            let mut waiters = Vec::new();
            for locks in [&here, &store.locks(), &here] {
                waiters.push(tokio::spawn(locks.lock("a").acquire()));
                sleep(SECOND).await;
            }
            waiters[0].abort();
            sleep(SECOND).await;
            holder.release().await.unwrap();
            sleep(SECOND).await;
            assert!(waiters[1].is_finished() && !waiters[2].is_finished());
        }
    });
}

#[tokio::test(start_paused = true)]
async fn waiter_that_is_not_polled_does_not_block_free_permits() {
    let store = leased_entries();
    let semaphore = store.locks().semaphore("a", PERMITS);
    store.script(Call::Request, [Disturbance::Delay(MILLISECOND)]);
    let mut idle = Box::pin(semaphore.acquire());
    assert!(idle.as_mut().now_or_never().is_none());
    let _permit = timeout(2 * SECOND, semaphore.acquire()).await.unwrap().unwrap();
    assert!(idle.await.unwrap().is_valid());
}

#[tokio::test(start_paused = true)]
async fn lost_reply_delays_a_later_caller_by_at_most_one_call_timeout() {
    let store = Watched::remote();
    let semaphore = store.locks().semaphore("a", PERMITS);
    store.script(Call::Request, [Disturbance::LoseReply]);
    let earlier = tokio::spawn(semaphore.acquire());
    sleep(SECOND).await;
    let later = tokio::spawn(semaphore.acquire());
    let _first = timeout(3 * ROUND_TRIP, earlier).await.unwrap().unwrap().unwrap();
    // The later caller continues the lost request, which looks like a slow one until it times out.
    let _second = timeout(Locks::DEFAULT_CALL_TIMEOUT, later).await.unwrap().unwrap().unwrap();
}
