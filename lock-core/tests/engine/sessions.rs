//! Leases on a shared session.

use std::sync::Arc;

use crate::engine::watched::{SECOND, Watched};
use lock_conformance::faults::{Call, Disturbance};
use lock_core::*;
use tokio::time::{Instant, sleep, timeout};

fn sessions() -> (MemoryStore, Watched) {
    let memory = MemoryStore::with_sessions(Clock::system());
    (memory.clone(), Watched::new(memory))
}

#[tokio::test(start_paused = true)]
async fn leases_on_one_session_share_a_renewal() {
    let (_, store) = sessions();
    let locks = store.locks();
    let mut guards = Vec::new();
    for number in 0..1_000 {
        guards.push(locks.lock(format!("lock {number}")).ttl(9 * SECOND).acquire().await.unwrap());
    }
    sleep(90 * SECOND).await;
    assert!(guards.iter().all(|guard| guard.is_valid()));
    assert!((29..=31).contains(&store.calls(Call::Renew)), "{} renewals in ten TTLs", store.calls(Call::Renew));
    assert!(store.seen.batches.lock().unwrap().iter().all(|size| *size == 1));
}

#[tokio::test(start_paused = true)]
async fn session_end_reaches_every_guard_immediately() {
    let (memory, store) = sessions();
    let locks = store.locks();
    let a = locks.lock("a").acquire().await.unwrap();
    let b = locks.lock("b").acquire().await.unwrap();
    let start = Instant::now();
    memory.end_sessions();
    assert_eq!((a.lost().await, b.lost().await), (LossReason::SessionEnded, LossReason::SessionEnded));
    assert!(start.elapsed().is_zero());
    let again = locks.lock("a").acquire().await.unwrap();
    assert!(again.is_valid(), "the next acquire is on a new session");
}

#[tokio::test(start_paused = true)]
async fn waiter_requeues_on_a_new_session() {
    let (memory, store) = sessions();
    let holder = Locks::new(memory.clone()).lock("a").fixed().ttl(60 * SECOND).acquire().await.unwrap();
    let waiter = tokio::spawn(store.locks().lock("a").ttl(9 * SECOND).acquire());
    sleep(SECOND).await;
    memory.end_sessions();
    sleep(SECOND).await;
    holder.release().await.unwrap();
    let guard = waiter.await.unwrap().unwrap();
    assert!(guard.is_valid());
    sleep(60 * SECOND).await;
    assert!(guard.is_valid(), "the lease is on a renewed session");
}

#[tokio::test(start_paused = true)]
async fn break_affects_only_one_lease_of_a_session() {
    let (memory, store) = sessions();
    let locks = store.locks();
    let a = locks.lock("a").ttl(9 * SECOND).acquire().await.unwrap();
    let b = locks.lock("b").ttl(9 * SECOND).acquire().await.unwrap();
    let seen = locks.inspect("a").await.unwrap().pop().unwrap();
    Locks::new(memory).break_lock("a", &seen, BreakMode::Now).await.unwrap().unwrap();
    let start = Instant::now();
    assert_eq!(a.lost().await, LossReason::NotHeld);
    assert!(start.elapsed() <= 4 * SECOND && b.is_valid());
}

#[tokio::test(start_paused = true)]
async fn local_waiter_proceeds_when_a_local_holder_is_broken() {
    let locks = Locks::new(MemoryStore::with_sessions(Clock::system()).without_queue());
    let lock = locks.lock("a").ttl(9 * SECOND);
    let first = lock.clone().acquire().await.unwrap();
    let second = tokio::spawn(lock.clone().acquire());
    sleep(SECOND).await;
    let third = tokio::spawn(lock.clone().acquire());
    sleep(SECOND).await;
    // The process's queue serves the second, so the third waits for it without any request.
    first.release().await.unwrap();
    let second = second.await.unwrap().unwrap();
    sleep(SECOND).await;
    let seen = locks.inspect("a").await.unwrap().pop().unwrap();
    locks.break_lock("a", &seen, BreakMode::Now).await.unwrap().unwrap();
    assert_eq!(second.lost().await, LossReason::NotHeld);
    let third = timeout(SECOND, third).await.expect("the waiter should be woken by the loss");
    assert!(third.unwrap().unwrap().is_valid());
}

#[tokio::test(start_paused = true)]
async fn orphan_is_deleted_at_the_next_session_renewal() {
    let (memory, store) = sessions();
    let _other = store.locks().lock("b").ttl(9 * SECOND).acquire().await.unwrap();
    // A claim that reached the store, but whose owner does not know it.
    let lost = Claim::new(LockName::new("a").unwrap(), 9 * SECOND);
    assert!(matches!(memory.request(&lost).await.unwrap(), Attempt::Granted(_)));
    drop(lost);
    sleep(4 * SECOND).await;
    assert_eq!(memory.inspect(&LockName::new("a").unwrap(), Space::Locks).await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn idle_session_is_renewed_again_when_reused() {
    let (_, store) = sessions();
    let locks = store.locks();
    locks.lock("a").ttl(9 * SECOND).acquire().await.unwrap().release().await.unwrap();
    sleep(4 * SECOND).await;
    let guard = locks.lock("a").ttl(9 * SECOND).acquire().await.unwrap();
    sleep(60 * SECOND).await;
    assert!(guard.is_valid());
}

#[tokio::test(start_paused = true)]
async fn idle_session_expires() {
    let (_, store) = sessions();
    let locks = store.locks();
    locks.lock("a").ttl(9 * SECOND).acquire().await.unwrap().release().await.unwrap();
    sleep(60 * SECOND).await;
    assert!(store.calls(Call::Renew) <= 1, "{} renewals of an idle session", store.calls(Call::Renew));
}

#[tokio::test(start_paused = true)]
async fn session_keeps_a_queue_entry_alive() {
    let (memory, store) = sessions();
    let holder = Locks::new(memory).lock("a").acquire().await.unwrap();
    let mut waiter = Box::pin(store.locks().lock("a").ttl(9 * SECOND).acquire());
    assert!(timeout(60 * SECOND, &mut waiter).await.is_err());
    let renewals = store.calls(Call::Renew);
    assert!(renewals >= 18, "{renewals} renewals");
    holder.release().await.unwrap();
    assert!(waiter.await.unwrap().is_valid());
}

#[tokio::test(start_paused = true)]
async fn unresolved_claim_is_deleted_without_harming_others() {
    let (memory, store) = sessions();
    let locks = store.builder().call_timeout(SECOND).build();
    let guard = locks.lock("b").ttl(9 * SECOND).acquire().await.unwrap();
    store.script(Call::Request, [Disturbance::LoseReply]);
    store.always(Call::Release, Disturbance::Fail);
    assert!(locks.lock("a").ttl(9 * SECOND).try_acquire().await.is_err());
    sleep(20 * SECOND).await;
    assert!(
        memory.inspect(&LockName::new("a").unwrap(), Space::Locks).await.unwrap().is_empty(),
        "the renewals should have deleted the orphan"
    );
    assert!(guard.is_valid(), "{:?}", guard.check());
}

#[tokio::test(start_paused = true)]
async fn two_engines_renew_a_shared_session() {
    let (memory, _) = sessions();
    let (a, b) = (Locks::new(memory.clone()), Locks::new(memory));
    let one = a.lock("one").ttl(3 * SECOND).acquire().await.unwrap();
    let two = b.lock("two").ttl(3 * SECOND).acquire().await.unwrap();
    sleep(10 * SECOND).await;
    one.release().await.unwrap();
    sleep(10 * SECOND).await;
    assert!(two.is_valid(), "the other engine keeps renewing");
}

#[tokio::test(start_paused = true)]
async fn late_grant_is_deleted_despite_a_live_validity() {
    let (memory, store) = sessions();
    let locks = store.locks();
    let other = locks.lock("other").ttl(3 * SECOND).acquire().await.unwrap();
    store.script(Call::Request, [Disturbance::ApplyTwice(SECOND)]);
    let guard = locks.lock("job").ttl(3 * SECOND).acquire().await.unwrap();
    let validity = guard.validity();
    guard.release().await.unwrap();
    sleep(10 * SECOND).await;
    assert!(
        memory.inspect(validity.name(), Space::Locks).await.unwrap().is_empty(),
        "the renewals should have deleted the orphan"
    );
    assert!(other.is_valid());
}

#[tokio::test(start_paused = true)]
async fn late_grant_after_a_break_is_deleted_despite_a_live_validity() {
    for is_dropped in [false, true] {
        let (memory, store) = sessions();
        store.script(Call::Request, [Disturbance::ApplyTwice(5 * SECOND)]);
        let locks = store.locks();
        let guard = locks.lock("job").ttl(3 * SECOND).acquire().await.unwrap();
        let validity = guard.validity();
        let seen = locks.inspect("job").await.unwrap().pop().unwrap();
        locks.break_lock("job", &seen, BreakMode::Now).await.unwrap().unwrap();
        assert_eq!(guard.lost().await, LossReason::NotHeld);
        if is_dropped {
            drop(guard);
        } else {
            assert_eq!(guard.release().await.unwrap_err().kind(), ErrorKind::Lost);
        }
        sleep(15 * SECOND).await;
        assert_eq!(memory.inspect(validity.name(), Space::Locks).await.unwrap(), []);
    }
}

/// Notes the remaining validity of one guard when it is woken for the loss of another.
struct Noted {
    lost: Validity,
    other: Validity,
    remaining: std::sync::Mutex<Option<std::time::Duration>>,
}

impl std::task::Wake for Noted {
    fn wake(self: std::sync::Arc<Self>) {
        if self.lost.check().is_err() {
            self.remaining.lock().unwrap().get_or_insert(self.other.remaining());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn loss_is_reported_before_the_session_is_extended() {
    let (memory, store) = sessions();
    let locks = store.locks();
    let other = locks.lock("other").ttl(9 * SECOND).acquire().await.unwrap();
    let broken = locks.lock("broken").ttl(9 * SECOND).acquire().await.unwrap();
    let name = LockName::new("broken").unwrap();
    let seen = memory.inspect(&name, Space::Locks).await.unwrap().pop().unwrap();
    memory.break_lock(&name, &seen, BreakMode::Now).await.unwrap().unwrap();
    let (lost, remaining) = (broken.validity(), std::sync::Mutex::default());
    let noted = std::sync::Arc::new(Noted { lost, other: other.validity(), remaining });
    let waker = noted.clone().into();
    let mut lost = std::pin::pin!(broken.lost());
    while broken.is_valid() {
        assert!(lost.as_mut().poll(&mut std::task::Context::from_waker(&waker)).is_pending());
        sleep(SECOND / 2).await;
    }
    assert_eq!(broken.check(), Err(LossReason::NotHeld), "there was a renewal");
    let remaining = noted.remaining.lock().unwrap().unwrap();
    assert!(remaining < 7 * SECOND, "the other lease had {remaining:?} left when the loss was reported");
}

#[tokio::test(start_paused = true)]
async fn dropped_handle_keeps_its_store_only_while_a_lease_needs_it() {
    let store = Arc::new(MemoryStore::with_sessions(Clock::system()));
    let locks = || Locks::builder_of(store.clone()).build();
    locks().lock("job").run(async |_| ()).await.unwrap();
    sleep(SECOND).await;
    assert_eq!(Arc::strong_count(&store), 1, "an unused session keeps the store and its connections");

    let guard = locks().lock("job").acquire().await.unwrap();
    sleep(90 * SECOND).await;
    assert!(guard.is_valid());
    drop(guard);
    sleep(SECOND).await;
    assert_eq!(Arc::strong_count(&store), 1);
}

#[tokio::test(start_paused = true)]
async fn session_that_aged_during_a_wait_is_renewed_before_the_guard_is_returned() {
    let (memory, store) = sessions();
    let holder = Locks::new(memory).lock("job").ttl(600 * SECOND).acquire().await.unwrap();
    store.always(Call::Renew, Disturbance::Fail);
    let waiter = tokio::spawn(store.locks().lock("job").run_owned(async |guard| guard.remaining()));
    sleep(27 * SECOND).await;
    store.heal();
    holder.release().await.unwrap();
    let remaining = waiter.await.unwrap().unwrap();
    assert!(remaining > 29 * SECOND, "the work started with {remaining:?} left");
}

#[tokio::test(start_paused = true)]
async fn late_grant_to_a_parked_waiter_does_not_block_the_head() {
    let store = Watched::polled(MemoryStore::with_sessions(Clock::system()));
    let holder = Locks::new(store.memory.clone()).lock("job").acquire().await.unwrap();
    let locks = store.locks();
    // Keeps the session alive.
    let _other = locks.lock("other").acquire().await.unwrap();

    // The first request fails, and is applied after the release. Its caller retries when the other is the head.
    store.script(Call::Request, [Disturbance::ApplyLate(2 * SECOND)]);
    let parked = tokio::spawn(locks.lock("job").run_owned(async |_| ()));
    let head = tokio::spawn(locks.lock("job").run_owned(async |_| ()));
    sleep(SECOND).await;
    // The head's next request arrives after the late one.
    store.script(Call::Request, [Disturbance::Delay(2 * SECOND)]);
    holder.release().await.unwrap();

    timeout(60 * SECOND, head).await.expect("the head is never served").unwrap().unwrap();
    parked.await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn queue_entry_of_a_late_request_does_not_hide_a_break() {
    let (_, store) = sessions();
    let locks = store.locks();
    store.script(Call::Request, [Disturbance::ApplyTwice(SECOND)]);
    let broken = locks.lock("a").acquire().await.unwrap();
    let seen = locks.inspect_in(Space::Locks, "a").await.unwrap();
    locks.break_lock("a", &seen[0], BreakMode::Now).await.unwrap().unwrap();
    let _next = locks.lock("a").try_acquire().await.unwrap().unwrap();
    store.late_calls_end().await;
    assert_eq!(broken.renew().await.unwrap_err().loss(), Some(LossReason::NotHeld));
}
