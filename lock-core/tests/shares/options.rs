//! Lock options: `hold_at_least`, `at_most`, `lock_delay` and `as_holder`.

use std::sync::Arc;

use lock_conformance::faults::{Call, Disturbance, Faulty};
use lock_core::*;
use tokio::time::{Instant, sleep};

use crate::fixture::{SECOND, pairs};

#[tokio::test(start_paused = true)]
async fn minimum_hold_blocks_other_hosts_after_release() {
    for (here, there) in pairs() {
        let (job, same) = (here.lock("job").hold_at_least(100 * SECOND), there.lock("job").hold_at_least(100 * SECOND));
        job.try_acquire().await.unwrap().unwrap().release().await.unwrap();
        here.close().await;
        drop(here);
        sleep(99 * SECOND).await;
        assert!(same.try_acquire().await.unwrap().is_none());
        let shown = there.inspect("job").await.unwrap().remove(0);
        assert!(shown.vacant && shown.remaining.unwrap() <= SECOND, "{shown:?}");
        sleep(SECOND).await;
        assert!(same.try_acquire().await.unwrap().is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn waived_hold_frees_the_lock_immediately() {
    for (here, there) in pairs() {
        let failed = here.lock("job").hold_at_least(100 * SECOND).acquire().await.unwrap();
        failed.waive_hold();
        failed.release().await.unwrap();
        assert!(there.lock("job").try_acquire().await.unwrap().is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn renewed_lease_is_released_at_its_hold_limit() {
    for (here, there) in pairs() {
        let started = Instant::now();
        let guard = here.lock("a").ttl(10 * SECOND).at_most(60 * SECOND).acquire().await.unwrap();
        sleep(59 * SECOND).await;
        assert!(guard.is_valid() && guard.remaining() <= SECOND);
        let next = there.lock("a").ttl(SECOND).acquire().await.unwrap();
        assert!((60 * SECOND..62 * SECOND).contains(&started.elapsed()), "{:?}", started.elapsed());
        assert_eq!(guard.check(), Err(LossReason::Expired));
        drop(guard);
        here.close().await;
        assert!(next.is_valid());
    }
}

#[tokio::test(start_paused = true)]
async fn lock_delay_applies_only_after_a_loss() {
    for (here, there) in pairs() {
        let job = here.lock("a").ttl(10 * SECOND).lock_delay(60 * SECOND);
        job.acquire().await.unwrap().release().await.unwrap();
        let held = there.lock("a").try_acquire().await.unwrap().expect("a release frees it at once");
        held.release().await.unwrap();
        let guard = job.acquire().await.unwrap();
        assert!(guard.ttl() <= 10 * SECOND && guard.remaining() <= 10 * SECOND);
        sleep(100 * SECOND).await;
        assert!(guard.is_valid(), "renewals follow the guard's TTL, and not the store's");
    }
}

#[tokio::test(start_paused = true)]
async fn lock_delay_starts_when_validity_ends() {
    for store in [MemoryStore::new(), MemoryStore::with_sessions(Clock::system())] {
        let cut_off = Faulty::new(Arc::new(store.clone()));
        let (here, there) = (Locks::builder_of(cut_off.clone()).build(), Locks::new(store));
        let guard = here.lock("a").ttl(10 * SECOND).lock_delay(60 * SECOND).acquire().await.unwrap();
        for call in [Call::Renew, Call::Release] {
            cut_off.always(call, Disturbance::Hang);
        }
        let started = Instant::now();
        guard.lost().await;
        assert!(started.elapsed() <= 10 * SECOND);
        let next = there.lock("a").ttl(SECOND).acquire().await.unwrap();
        assert!(started.elapsed() >= 69 * SECOND, "{:?}", started.elapsed());
        drop(next);
    }
}

#[tokio::test(start_paused = true)]
async fn as_holder_resumes_a_lease_except_on_sessions() {
    for (here, there) in pairs() {
        let guard = here.lock("a").acquire().await.unwrap();
        let again = there.lock("a").as_holder(guard.holder()).try_acquire().await;
        if matches!(here.guarantees().expiry, Some(Expiry::Session(_))) {
            assert_eq!(again.unwrap_err().kind(), ErrorKind::InvalidConfig);
            continue;
        }
        let again = again.unwrap().expect("it is the same holder");
        assert_eq!(again.token_if_any(), guard.token_if_any());
    }
}

#[tokio::test(start_paused = true)]
async fn memory_store_has_tokens_but_is_too_weak_for_correctness() {
    let store = MemoryStore::new();
    let locks = Locks::new(store);
    let guard = locks.lock("a/b.c").acquire().await.unwrap();
    assert!(guard.token_if_any().is_some());
    let refused = locks.for_correctness().unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::TooWeak);
}

#[tokio::test(start_paused = true)]
async fn out_of_range_durations_are_refused() {
    let (locks, _) = pairs().remove(0);
    let day = 86_400 * SECOND;
    for lock in [
        locks.lock("a").lock_delay(31 * day),
        locks.lock("a").hold_at_least(31 * day),
        locks.lock("a").at_most(std::time::Duration::ZERO),
    ] {
        let refusal = lock.try_acquire().await.unwrap_err();
        assert_eq!(refusal.kind(), ErrorKind::InvalidConfig, "{refusal}");
    }
}
