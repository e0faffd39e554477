//! Calls of a move that a store answers slowly, or applies late or twice.

use std::sync::Arc;
use std::time::Duration;

use lock_core::internal::moving_locks;
use lock_core::testing::{Call, Disturbance, Faulty};
use lock_core::{BreakMode, Clock, Holder, Locks, MemoryStore};
use tokio::time::{sleep, timeout};

use super::TTL;

const SECOND: Duration = Duration::from_secs(1);

/// One store, with a process that uses only it.
struct Side {
    alone: Locks,
    /// The server's end of the moving process's link.
    server: Arc<Faulty>,
    /// The client's end.
    client: Arc<Faulty>,
}

impl Side {
    fn new(store: MemoryStore) -> Side {
        let server = Faulty::new(Arc::new(store.clone()));
        Side { alone: Locks::new(store), client: Faulty::new(server.clone()), server }
    }

    /// Leaves the next release unanswered, and applies it three seconds after its call has timed out.
    fn hold_back_release(&self) {
        self.client.script(Call::Release, [Disturbance::LoseReply]);
        self.server.script(Call::Release, [Disturbance::ApplyLate(Locks::DEFAULT_CALL_TIMEOUT + 3 * SECOND)]);
    }

    /// Takes the lock in this store, and releases it after a second.
    async fn hold_briefly(&self) {
        let guard = self.alone.lock("job").acquire().await.unwrap();
        tokio::spawn(async move {
            sleep(SECOND).await;
            guard.release().await.unwrap();
        });
    }

    async fn assert_held_after_late_calls(&self) {
        self.server.late_calls_end().await;
        assert!(self.alone.lock("job").try_acquire().await.unwrap().is_none(), "a late release ended a later lease");
    }
}

/// Two stores. Only the old one has a queue, so a waiter withdraws from it after each refusal.
fn sides() -> (Side, Side) {
    (Side::new(MemoryStore::new()), Side::new(MemoryStore::new().without_queue()))
}

fn connect(old: &Side, new: &Side) -> Locks {
    moving_locks(old.client.clone(), new.client.clone()).build()
}

#[tokio::test(start_paused = true)]
async fn withdrawal_that_timed_out_spares_the_next_grant() {
    for is_held_in_old in [false, true] {
        for holder in [None, Some(Holder::fresh())] {
            let (old, new) = sides();
            let blocking = if is_held_in_old { &old } else { &new };
            blocking.hold_briefly().await;
            old.hold_back_release();
            let mut lock = connect(&old, &new).lock("job");
            if let Some(holder) = holder {
                lock = lock.as_holder(holder);
            }
            let _guard = lock.acquire().await.unwrap();
            old.assert_held_after_late_calls().await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn repeated_withdrawal_spares_the_next_grant() {
    for is_held_in_old in [false, true] {
        let (old, new) = sides();
        let blocking = if is_held_in_old { &old } else { &new };
        blocking.hold_briefly().await;
        old.server.script(Call::Release, [Disturbance::ApplyTwice(3 * SECOND)]);
        let _guard = connect(&old, &new).lock("job").acquire().await.unwrap();
        old.assert_held_after_late_calls().await;
    }
}

#[tokio::test(start_paused = true)]
async fn withdrawal_of_a_cancelled_acquire_spares_the_next_grant_of_its_holder() {
    let (old, new) = sides();
    old.hold_briefly().await;
    old.hold_back_release();
    let lock = connect(&old, &new).lock("job").as_holder(Holder::fresh());
    assert!(timeout(SECOND / 2, lock.acquire()).await.is_err());
    let _guard = lock.acquire().await.unwrap();
    old.assert_held_after_late_calls().await;
}

#[tokio::test(start_paused = true)]
async fn late_release_of_a_detached_lease_spares_the_next_grant_of_its_holder() {
    for deployment in 0..3 {
        let (old, new) = sides();
        let both = connect(&old, &new);
        let first = [&old.alone, &both, &new.alone][deployment];
        let holder = first.lock("job").fixed().acquire().await.unwrap().detach().unwrap();
        for side in [&old, &new] {
            side.server.script(Call::Release, [Disturbance::ApplyTwice(SECOND)]);
        }
        both.release_holder("job", holder).await.unwrap();
        assert_eq!(both.inspect("job").await.unwrap(), []);

        let _guard = both.lock("job").as_holder(holder).acquire().await.unwrap();
        old.assert_held_after_late_calls().await;
        new.assert_held_after_late_calls().await;
    }
}

#[tokio::test(start_paused = true)]
async fn mark_that_was_rewritten_in_one_store_is_reported_once() {
    let (old, new) = sides();
    // The retry copies the first write to the new store. The write that confirms it reaches only the old one.
    old.server.script(Call::ReplaceRuns, [Disturbance::FailApplied]);
    new.server.script(Call::ReplaceRuns, [Disturbance::Pass]);
    new.server.always(Call::ReplaceRuns, Disturbance::Fail);
    assert!(connect(&old, &new).lock("ledger").detect_abandonment().acquire().await.is_err());
    sleep(4 * TTL).await;
    new.server.heal();

    let is_told = async |locks: &Locks| {
        locks.lock("ledger").detect_abandonment().run(async |guard| guard.abandoned_by().is_some()).await.unwrap()
    };
    assert!(is_told(&new.alone).await);
    assert!(!is_told(&connect(&old, &new)).await, "the repaired crash was reported again");
}

#[tokio::test(start_paused = true)]
async fn delays_of_two_slow_grants_do_not_add_up() {
    let ttl = 5 * SECOND;
    let (old, new) = sides();
    for side in [&old, &new] {
        side.server.script(Call::Request, [Disturbance::DelayReply(2 * SECOND)]);
    }
    let guard = connect(&old, &new).lock("job").ttl(ttl).acquire().await.unwrap();
    assert!(guard.remaining() > ttl / 2, "granted with {:?} left", guard.remaining());
    sleep(3 * ttl).await;
    guard.release().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn loss_in_the_old_store_during_a_slow_grant_fails_the_attempt() {
    let (old, new) = sides();
    new.server.script(Call::Request, [Disturbance::DelayReply(2 * SECOND)]);
    let attempt = tokio::spawn(connect(&old, &new).lock("job").ttl(3 * SECOND).try_acquire());
    sleep(SECOND / 2).await;
    let seen = old.alone.inspect("job").await.unwrap().remove(0);
    old.alone.break_lock("job", &seen, BreakMode::Now).await.unwrap().unwrap();
    assert!(attempt.await.unwrap().unwrap_err().is_retryable());
    sleep(SECOND / 10).await;
    assert_eq!(new.alone.inspect("job").await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn late_grant_on_a_session_is_removed_although_the_claim_lives_on() {
    let old = Side::new(MemoryStore::with_sessions(Clock::system()));
    let new = Side::new(MemoryStore::new());
    let both = connect(&old, &new);
    // Keeps the session alive.
    let _other = both.lock("other").acquire().await.unwrap();
    old.server.script(Call::Request, [Disturbance::ApplyTwice(SECOND)]);
    let guard = both.lock("job").acquire().await.unwrap();
    let _view = guard.validity();
    guard.release().await.unwrap();
    sleep(3 * TTL).await;
    assert_eq!(old.alone.inspect("job").await.unwrap(), []);
}
