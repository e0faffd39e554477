//! A call that the store applies or answers late takes nothing from a later guard.

use std::sync::Arc;

use lock_conformance::faults::{Call, Disturbance, Faulty};
use lock_core::*;
use tokio::time::{sleep, timeout};

use crate::fixture::basic_store::BasicStore;
use crate::fixture::{SECOND, interrupted};

fn connect(store: impl LockStore + 'static) -> (Locks, Arc<Faulty>) {
    let store = Faulty::new(Arc::new(store));
    (Locks::builder_of(store.clone()).build(), store)
}

#[tokio::test(start_paused = true)]
async fn late_release_spares_the_next_lease_of_its_holder_with_or_without_tokens() {
    let new = Faulty::new(Arc::new(MemoryStore::new()));
    let moving = internal::moving_locks(Arc::new(MemoryStore::new()), new.clone()).build();
    for (locks, store) in [connect(MemoryStore::new()), connect(BasicStore::new()), (moving, new)] {
        let lock = locks.lock("a").as_holder(Holder::fresh());
        store.script(Call::Release, [Disturbance::ApplyLate(5 * SECOND)]);
        lock.run(async |_| ()).await.unwrap();
        sleep(SECOND).await;
        assert_eq!(locks.inspect("a").await.unwrap(), []);
        let guard = lock.acquire().await.unwrap();
        store.late_calls_end().await;
        guard.renew().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn holder_does_not_resume_a_lease_whose_release_was_never_answered() {
    let ttl = Locks::DEFAULT_TTL;
    let new = Faulty::new(Arc::new(MemoryStore::new()));
    let moving = internal::moving_locks(Arc::new(MemoryStore::new()), new.clone()).build();
    for (locks, store) in [connect(MemoryStore::new()), (moving, new)] {
        let lock = locks.lock("a").as_holder(Holder::fresh());
        // The request's copy keeps the lease alive beyond the last retry of its release.
        store.script(Call::Request, [Disturbance::ApplyTwice(ttl * 9 / 10)]);
        store.script(Call::Release, [Disturbance::ApplyLate(ttl * 3 / 2)]);
        store.always(Call::Release, Disturbance::Fail);
        drop(lock.acquire().await.unwrap());
        sleep(ttl * 5 / 4).await;

        store.heal();
        let guard = lock.try_acquire().await.unwrap().unwrap();
        store.late_calls_end().await;
        assert_eq!(guard.check(), Ok(()));
        guard.renew().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn reader_cannot_upgrade_while_its_downgrade_may_be_repeated() {
    let (locks, store) = connect(MemoryStore::new());
    store.script(Call::Convert, [Disturbance::ApplyLate(5 * SECOND)]);
    let reader = locks.rw_lock("a").write().await.unwrap().downgrade().await.unwrap();
    assert!(reader.try_upgrade().await.unwrap().is_err(), "the reader was upgraded");
}

#[tokio::test(start_paused = true)]
async fn reader_cannot_upgrade_while_the_correction_of_a_late_upgrade_may_be_repeated() {
    let (locks, store) = connect(MemoryStore::new());
    let other = locks.rw_lock("a").read().await.unwrap();
    // The upgrade, its retry, and the downgrade that corrects it.
    let calls = [Disturbance::ApplyLate(2 * SECOND), Disturbance::Pass, Disturbance::ApplyLate(20 * SECOND)];
    store.script(Call::Convert, calls);
    let reader = locks.rw_lock("a").read().await.unwrap().try_upgrade().await.unwrap().unwrap_err();
    other.release().await.unwrap();
    sleep(10 * SECOND).await;
    assert!(reader.try_upgrade().await.unwrap().is_err(), "the reader was upgraded");
}

#[tokio::test(start_paused = true)]
async fn upgrade_after_a_refusal_has_a_new_token_and_is_not_taken_for_a_late_one() {
    let lock = testing::TestStore::new().locks().rw_lock("a");
    let other = lock.read().await.unwrap();
    let reader = lock.read().await.unwrap().try_upgrade().await.unwrap().unwrap_err();
    other.release().await.unwrap();
    let read_token = reader.token().clone();
    assert!(read_token.is_shared());
    let writer = reader.try_upgrade().await.unwrap().unwrap();
    assert!(*writer.token() > read_token && !writer.token().is_shared(), "{writer:?}");
    sleep(Locks::DEFAULT_TTL).await;
    assert!(lock.try_read().await.unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn repeated_downgrade_spares_a_later_upgrade_in_a_move() {
    let old = MemoryStore::new();
    let store = Faulty::new(internal::moving_store(Arc::new(old.clone()), Arc::new(MemoryStore::new())));
    store.script(Call::Convert, [Disturbance::ApplyTwice(SECOND)]);
    let writer = Locks::builder_of(store.clone()).build().rw_lock("a").write().await.unwrap();
    let _writer = writer.downgrade().await.unwrap().try_upgrade().await.unwrap().unwrap();
    store.late_calls_end().await;
    assert!(Locks::new(old).rw_lock("a").try_read().await.unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn grant_that_a_later_call_of_its_holder_has_released_is_refused() {
    let (locks, store) = connect(MemoryStore::new());
    let lock = locks.lock("a").as_holder(Holder::fresh());
    store.script(Call::Request, [Disturbance::DelayReply(2 * SECOND)]);
    interrupted(lock.try_acquire(), async { lock.run(async |_| ()).await.unwrap() }).await.unwrap_err();
}

/// Cancels a waiter while its grant is on the way, and returns the result of the caller behind it.
async fn succeed_cancelled<T>(locks: &Locks, store: &Faulty, first: impl Future, next: impl Future<Output = T>) -> T {
    let holder = locks.lock("a").acquire().await.unwrap();
    let release = async {
        store.script(Call::Request, [Disturbance::DelayReply(2 * SECOND)]);
        holder.release().await.unwrap();
    };
    let (cancelled, output) = tokio::join!(interrupted(timeout(2 * SECOND, first), release), async {
        sleep(3 * SECOND / 2).await;
        next.await
    });
    assert!(cancelled.is_err(), "the first waiter was served");
    output
}

#[tokio::test(start_paused = true)]
async fn grant_is_not_inherited_with_another_share_or_lock_delay() {
    let (locks, store) = connect(MemoryStore::new());
    let writer = succeed_cancelled(&locks, &store, locks.rw_lock("a").read(), locks.rw_lock("a").write()).await;
    assert!(locks.inspect("a").await.unwrap()[0].share.is_exclusive());
    writer.unwrap().release().await.unwrap();

    let delayed = locks.lock("a").lock_delay(60 * SECOND);
    let _guard = succeed_cancelled(&locks, &store, locks.lock("a").acquire(), delayed.acquire()).await.unwrap();
    assert!(locks.inspect("a").await.unwrap()[0].remaining > Some(60 * SECOND));
}

#[tokio::test(start_paused = true)]
async fn try_has_no_effect_if_the_repeated_release_fails() {
    let (locks, store) = connect(MemoryStore::new());
    let lock = locks.lock("a").as_holder(Holder::fresh());
    store.always(Call::Release, Disturbance::FailApplied);
    drop(lock.acquire().await.unwrap());
    sleep(2 * Locks::DEFAULT_TTL).await;

    let error = lock.try_acquire().await.unwrap_err();
    assert!(error.is_retryable() && !error.may_have_taken_effect(), "{error:?}");
    assert_eq!(store.calls(Call::Request), 1);
    store.heal();
    assert!(lock.try_acquire().await.unwrap().is_some());
}
