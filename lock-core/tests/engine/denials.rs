//! A refusal of access is retried for long enough to rotate a credential, and then ends the call.

use std::sync::atomic::Ordering;
use std::time::Duration;

use lock_conformance::faults::{Call, Disturbance};
use lock_core::internal::DENIAL_LIMIT;
use lock_core::*;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::engine::watched::{SECOND, Watched};

const TTL: Duration = Duration::from_secs(3);

/// A store with a queue and one without, each with both ways of reporting a refusal.
fn stores() -> impl Iterator<Item = Watched> {
    [false, true].into_iter().flat_map(|as_outage| {
        let stores = [Watched::new(MemoryStore::new()), Watched::polled(MemoryStore::new())];
        stores.iter().for_each(|store| store.seen.denies_as_outage.store(as_outage, Ordering::SeqCst));
        stores
    })
}

fn deny(store: &Watched, is_denied: bool) {
    store.seen.is_denied.store(is_denied, Ordering::SeqCst);
}

/// Checks that the tasks outlast a rotation, and all end with the reason soon after the limit of a lasting refusal.
async fn assert_bounded<T: std::fmt::Debug>(store: &Watched, tasks: Vec<JoinHandle<Result<T>>>) {
    for _ in 0..2 {
        deny(store, true);
        sleep(DENIAL_LIMIT - 5 * SECOND).await;
        deny(store, false);
        sleep(2 * DENIAL_LIMIT).await;
        assert!(!tasks.iter().any(JoinHandle::is_finished), "a rotation ended the call");
    }
    deny(store, true);
    let denied = Instant::now();
    for task in tasks {
        let error = timeout(10 * DENIAL_LIMIT, task).await.expect("it retries without end").unwrap().unwrap_err();
        assert!(error.kind() == ErrorKind::Denied && error.to_string().contains("forbidden"), "{error:?}");
        assert!((DENIAL_LIMIT..DENIAL_LIMIT + 12 * SECOND).contains(&denied.elapsed()), "{:?}", denied.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn waiters_give_up_together_whatever_their_limits() {
    for store in stores() {
        let _holder = store.locks().lock("a").acquire().await.unwrap();
        let lock = store.locks().lock("a").ttl(TTL);
        let locks = [lock.clone(), lock.clone().wait(Duration::MAX), lock.wait(3600 * SECOND)];
        let waiters = locks.map(|lock| tokio::spawn(lock.acquire()));
        sleep(SECOND).await;
        assert_bounded(&store, waiters.into()).await;
    }
}

#[tokio::test(start_paused = true)]
async fn shorter_wait_ends_with_the_refusal() {
    for store in stores() {
        let _holder = store.locks().lock("a").acquire().await.unwrap();
        let waiter = tokio::spawn(store.locks().lock("a").ttl(TTL).wait(10 * SECOND).acquire());
        sleep(SECOND).await;
        deny(&store, true);
        assert_eq!(waiter.await.unwrap().unwrap_err().kind(), ErrorKind::Denied);
    }
}

#[tokio::test(start_paused = true)]
async fn timeouts_between_refusals_do_not_prolong_the_retries() {
    let store = Watched::new(MemoryStore::new());
    let _holder = store.locks().lock("a").acquire().await.unwrap();
    let waiter = tokio::spawn(store.locks().lock("a").ttl(TTL).wait(Duration::MAX).acquire());
    sleep(SECOND).await;
    deny(&store, true);
    store.script(Call::Request, [Disturbance::Pass, Disturbance::Hang].repeat(100));
    let error = timeout(2 * DENIAL_LIMIT, waiter).await.unwrap().unwrap().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Denied);
}

#[tokio::test(start_paused = true)]
async fn outage_after_a_refusal_is_waited_for() {
    let store = Watched::new(MemoryStore::new());
    let holder = store.locks().lock("a").acquire().await.unwrap();
    let waiter = tokio::spawn(store.locks().lock("a").ttl(TTL).wait(Duration::MAX).acquire());
    sleep(SECOND).await;
    deny(&store, true);
    sleep(5 * SECOND).await;
    store.always(Call::Request, Disturbance::Fail);
    sleep(10 * DENIAL_LIMIT).await;
    // A server that is starting refuses everybody for a moment.
    store.heal();
    sleep(5 * SECOND).await;
    deny(&store, false);
    drop(holder);
    assert!(waiter.await.unwrap().is_ok());
}

#[tokio::test(start_paused = true)]
async fn leader_that_lost_its_lease_campaigns_until_the_limit() {
    for store in stores() {
        let election = store.locks().election("a").ttl(TTL);
        // Each term ends with a loss, so that a new campaign meets the refusal.
        store.always(Call::Renew, Disturbance::Fail);
        let leader = tokio::spawn(election.lead_owned("me", |_| std::future::pending::<()>()));
        sleep(SECOND).await;
        assert_bounded(&store, vec![leader]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn schedule_ends_although_its_periods_are_shorter_than_the_limit() {
    for store in stores() {
        let locks = store.builder().clock(Clock::for_tests().0).build();
        let job = locks.lock("a").on_schedule("*/5 * * * * *".parse().unwrap());
        let repeating = tokio::spawn(job.repeat(|_| async { Ok::<_, String>(()) }));
        sleep(10 * SECOND).await;
        assert_bounded(&store, vec![repeating]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn observer_ends_at_the_limit() {
    for store in stores() {
        let election = store.locks().election("a");
        let mut seen = election.observe().await.unwrap();
        let observer = tokio::spawn(async move {
            while seen.changed().await.is_ok() {}
            election.leader().await.map_err(internal::final_error)
        });
        assert_bounded(&store, vec![observer]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn observer_that_ends_shows_no_leader() {
    let store = Watched::new(MemoryStore::new());
    let election = store.locks().election("a");
    let _leader = election.campaign("me").await.unwrap();
    let seen = election.observe().await.unwrap();
    deny(&store, true);
    sleep(2 * DENIAL_LIMIT).await;
    assert!(seen.has_changed().is_err() && seen.borrow().is_none());
}
