//! A release passes the lock to the first waiter, and exactly one party takes that lease.

use std::pin::Pin;
use std::time::Duration;

use futures_util::FutureExt as _;
use lock_conformance::faults::{Call, Disturbance};
use lock_core::testing::TestStore;
use lock_core::*;
use tokio::time::{Instant, sleep, timeout};

use crate::engine::watched::{ROUND_TRIP, SECOND, Watched};

const MOMENT: Duration = Duration::from_millis(100);

fn watched() -> Watched {
    Watched::new(MemoryStore::new())
}

/// Polls an acquire until it waits, and returns it unpolled.
async fn waiting<F: Future>(acquire: F) -> Pin<Box<F>> {
    let mut acquire = Box::pin(acquire);
    assert!(timeout(MOMENT, &mut acquire).await.is_err(), "the caller did not wait");
    acquire
}

async fn is_held(store: &Watched) -> bool {
    !store.locks().inspect("a").await.unwrap().is_empty()
}

#[tokio::test(start_paused = true)]
async fn passed_lease_needs_no_request_and_counts_from_the_one_that_asked() {
    let store = watched();
    let holder = store.locks().lock("a").acquire().await.unwrap();
    let waiter = waiting(store.locks().lock("a").ttl(10 * SECOND).acquire()).await;
    let token = holder.token_if_any().unwrap().clone();
    holder.release().await.unwrap();

    let guard = waiter.await.unwrap();
    assert_eq!(store.calls(Call::Request), 2);
    assert_eq!(guard.remaining(), Duration::from_millis(10_000 - 102) - MOMENT);
    assert!(*guard.token_if_any().unwrap() > token);
    sleep(60 * SECOND).await;
    guard.release().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn each_waiter_asks_when_it_becomes_first() {
    let store = Watched::remote();
    let holder = store.locks().lock("a").acquire().await.unwrap();
    let mut waiters = Vec::new();
    for _ in 0..4 {
        waiters.push(tokio::spawn(store.locks().lock("a").acquire()));
        sleep(SECOND).await;
    }
    holder.release().await.unwrap();
    let mut guard = waiters.remove(0).await.unwrap().unwrap();
    for waiter in waiters {
        sleep(MOMENT).await;
        let released = Instant::now();
        drop(guard);
        guard = waiter.await.unwrap().unwrap();
        assert!(released.elapsed() <= ROUND_TRIP, "a handover took {:?}", released.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn notification_from_before_a_refusal_is_ignored() {
    let store = watched();
    let (operator, name) = (store.locks(), LockName::new("a").unwrap());
    let holder = operator.lock("a").acquire().await.unwrap();
    *store.seen.failed_waits.lock().unwrap() = Some(0);
    let waiter = waiting(store.locks().lock("a").acquire()).await;
    holder.release().await.unwrap();

    // The store loses the passed lease, as in a failover.
    let passed = operator.inspect("a").await.unwrap().remove(0);
    operator.break_lock(&name, &passed, BreakMode::Now).await.unwrap().unwrap();
    let other = operator.lock("a").try_acquire().await.unwrap().unwrap();
    *store.seen.failed_waits.lock().unwrap() = None;
    let waiter = tokio::spawn(waiter);
    sleep(5 * SECOND).await;
    assert!(!waiter.is_finished(), "the waiter accepted a lease that had ended");

    other.release().await.unwrap();
    assert_eq!(Some(waiter.await.unwrap().unwrap().holder()), passed.holder, "its claim should keep its place");
}

#[tokio::test(start_paused = true)]
async fn late_notification_is_confirmed_by_a_request() {
    let store = watched();
    let holder = store.locks().lock("a").acquire().await.unwrap();
    let waiter = waiting(store.locks().lock("a").ttl(10 * SECOND).acquire()).await;
    holder.release().await.unwrap();
    sleep(SECOND).await;

    let guard = waiter.await.unwrap();
    assert_eq!(guard.remaining(), Duration::from_millis(10_000 - 102));
    assert_eq!(guard.token_if_any().unwrap().number(), 2, "the request should return the passed lease");
}

#[tokio::test(start_paused = true)]
async fn lease_of_an_unpolled_waiter_is_released() {
    for reply_delay in [Duration::ZERO, SECOND] {
        let store = watched();
        let holder = store.locks().lock("a").acquire().await.unwrap();
        store.script(Call::Request, [Disturbance::DelayReply(reply_delay)]);
        let mut unpolled = waiting(store.locks().lock("a").acquire()).await;
        holder.release().await.unwrap();
        assert!(is_held(&store).await);

        let other = store.locks().lock("a").wait(Contention::ENTRY_TTL).acquire().await.unwrap();
        assert!(timeout(SECOND, &mut unpolled).await.is_err(), "two holders with a delay of {reply_delay:?}");
        other.release().await.unwrap();
        unpolled.await.unwrap().release().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn grant_is_refused_once_its_release_has_begun() {
    let store = watched();
    let holder = store.locks().lock("a").acquire().await.unwrap();
    // The late copy asks in place of the second request. That one finds the passed lease, but its reply is slow.
    store.script(Call::Request, [Disturbance::ApplyLate(3 * MOMENT), Disturbance::DelayBoth(15 * MOMENT)]);
    // The claim is not settled yet when the reply arrives.
    store.script(Call::Release, [Disturbance::Pass, Disturbance::DelayReply(3 * SECOND)]);
    let waiter = tokio::spawn(store.locks().lock("a").acquire());
    sleep(4 * MOMENT).await;
    holder.release().await.unwrap();
    assert!(is_held(&store).await);

    sleep(2 * SECOND).await;
    let other = store.locks().lock("a").try_acquire().await.unwrap().unwrap();
    sleep(5 * SECOND).await;
    assert!(!waiter.is_finished(), "the waiter accepted a lease that had been released");
    other.release().await.unwrap();
    waiter.await.unwrap().unwrap().release().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn ordinary_grant_waits_for_a_caller_that_is_polled_rarely() {
    let store = watched();
    store.script(Call::Request, [Disturbance::DelayReply(MOMENT)]);
    let mut acquire = Box::pin(store.locks().lock("a").acquire());
    assert!(acquire.as_mut().now_or_never().is_none());
    sleep(10 * SECOND).await;
    assert_eq!(acquire.await.unwrap().token_if_any().unwrap().number(), 1);
}

#[tokio::test(start_paused = true)]
async fn cancelled_waiter_releases_its_passed_lease() {
    let store = watched();
    let holder = store.locks().lock("a").acquire().await.unwrap();
    let waiter = waiting(store.locks().lock("a").acquire()).await;
    holder.release().await.unwrap();
    assert!(is_held(&store).await);
    drop(waiter);
    sleep(MOMENT).await;
    assert!(!is_held(&store).await);
}

#[tokio::test(start_paused = true)]
async fn only_a_plain_lock_with_a_moderate_ttl_is_passed() {
    let store = watched();
    let locks = store.locks();
    let lock = || locks.lock("a");
    let callers = [
        ("a long TTL", lock().ttl(61 * SECOND).acquire().map(drop).boxed()),
        ("a long lock delay", lock().lock_delay(31 * SECOND).acquire().map(drop).boxed()),
        ("a short TTL", lock().ttl(3 * SECOND).acquire().map(drop).boxed()),
        ("a fixed lease", lock().fixed().acquire().map(drop).boxed()),
        ("a supplied holder", lock().as_holder(Holder::fresh()).acquire().map(drop).boxed()),
        ("a writer", async { drop(locks.rw_lock("a").write().await) }.boxed()),
        ("a candidate", async { drop(locks.election("a").campaign("me").await) }.boxed()),
    ];
    for (kind, acquire) in callers {
        let holder = store.locks().lock("a").acquire().await.unwrap();
        let waiter = waiting(acquire).await;
        holder.release().await.unwrap();
        assert!(!is_held(&store).await, "{kind} was passed the lock");
        waiter.await;
    }
}

#[tokio::test(start_paused = true)]
async fn store_without_a_passer_sees_every_grant() {
    let store = TestStore::new();
    let holder = store.locks().lock("a").acquire().await.unwrap();
    let waiter = waiting(store.locks().lock("a").acquire()).await;
    holder.release().await.unwrap();
    assert_eq!(store.locks().inspect("a").await.unwrap(), []);
    waiter.await.unwrap().release().await.unwrap();
    assert_eq!(store.calls(Call::Request), 3);
}
