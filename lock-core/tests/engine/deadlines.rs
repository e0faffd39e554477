//! A guard is valid for no longer than the shortest of the times that it depends on.

use std::sync::Arc;

use lock_conformance::faults::{Call, Disturbance, Faulty};
use lock_core::internal::{moving_locks, moving_store};
use lock_core::*;
use tokio::time::{Instant, sleep, timeout};

use crate::fixture::basic_store::BasicStore;
use crate::fixture::{SECOND, break_now};

/// A store from `make` alone, on each side of a move, and as each member of a quorum that needs its vote.
async fn deployments(make: impl Fn() -> Arc<dyn LockStore>) -> [(&'static str, Locks); 5] {
    let other = || Arc::new(BasicStore::new()) as Arc<dyn LockStore>;
    let stores: [(_, Arc<dyn LockStore>); 5] = [
        ("alone", make()),
        ("old store", moving_store(make(), other())),
        ("new store", moving_store(other(), make())),
        ("first member", Arc::new(Quorum::open([make(), other()]).await.unwrap().member_timeout(4 * SECOND))),
        ("last member", Arc::new(Quorum::open([other(), make()]).await.unwrap().member_timeout(4 * SECOND))),
    ];
    stores.map(|(role, store)| (role, Locks::builder_of(store).ttl(30 * SECOND).build()))
}

fn disturbed(call: Call, disturbance: Disturbance) -> Arc<dyn LockStore> {
    let store = Faulty::new(Arc::new(BasicStore::new()));
    store.always(call, disturbance);
    store
}

#[tokio::test(start_paused = true)]
async fn shortest_confirmed_ttl_applies() {
    for (role, locks) in deployments(|| Arc::new(BasicStore::with_longest_ttl(20 * SECOND))).await {
        let guard = locks.lock("a").acquire().await.unwrap();
        assert!(guard.remaining() < 20 * SECOND, "{role}, granted: {guard:?}");
        guard.renew().await.unwrap();
        assert!(guard.remaining() < 20 * SECOND, "{role}, renewed: {guard:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn slow_reply_to_a_request_shortens_the_validity() {
    for (role, locks) in deployments(|| disturbed(Call::Request, Disturbance::DelayReply(3 * SECOND))).await {
        let guard = locks.lock("a").try_acquire().await.unwrap().unwrap();
        assert!(guard.remaining() < 27 * SECOND, "{role}: {guard:?}");
        // A move renews its old lease during a request that takes this much of the TTL.
        let guard = locks.lock("b").ttl(5 * SECOND).acquire().await.unwrap();
        assert!(role == "old store" || guard.remaining() < 2 * SECOND, "{role}: {guard:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn slow_reply_to_a_renewal_shortens_the_validity() {
    for (role, locks) in deployments(|| disturbed(Call::Renew, Disturbance::DelayReply(3 * SECOND))).await {
        let guard = locks.lock("a").acquire().await.unwrap();
        guard.renew().await.unwrap();
        assert!(guard.remaining() < 27 * SECOND, "{role}: {guard:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn renewal_by_an_earlier_heartbeat_counts_from_that_heartbeat() {
    for (role, locks) in deployments(|| Arc::new(BasicStore::with_heartbeat_at(Clock::system().now()))).await {
        let guard = locks.lock("a").acquire().await.unwrap();
        sleep(3 * SECOND).await;
        guard.renew().await.unwrap();
        assert!(guard.remaining() < 27 * SECOND, "{role}: {guard:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn lease_expires_unless_every_needed_store_renews_it() {
    for disturbance in [Disturbance::Fail, Disturbance::Hang] {
        for (role, locks) in deployments(|| disturbed(Call::Renew, disturbance)).await {
            let guard = locks.lock("a").acquire().await.unwrap();
            assert_eq!(timeout(30 * SECOND, guard.lost()).await, Ok(LossReason::Expired), "{role}, {disturbance:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn extension_fails_unless_the_store_confirms_all_of_it() {
    let shortening = Arc::new(BasicStore::with_longest_ttl(40 * SECOND));
    for store in [disturbed(Call::Renew, Disturbance::Fail), shortening] {
        let locks = Locks::builder_of(store).build();
        let holder = locks.lock("a").fixed().acquire().await.unwrap().detach().unwrap();
        locks.extend_holder("a", holder, 60 * SECOND).await.unwrap_err();
    }
}

#[tokio::test(start_paused = true)]
async fn extension_that_arrives_after_the_expiry_fails() {
    let locks = Locks::builder_of(disturbed(Call::Renew, Disturbance::Delay(2 * SECOND))).build();
    let holder = locks.lock("a").fixed().ttl(SECOND).acquire().await.unwrap().detach().unwrap();
    assert_eq!(locks.extend_holder("a", holder, SECOND).await.unwrap_err().loss(), Some(LossReason::NotHeld));
}

#[tokio::test(start_paused = true)]
async fn set_ends_with_the_earliest_limit_of_any_lease() {
    let locks = Locks::new(MemoryStore::new());
    let unlimited = locks.lock("a").acquire().await.unwrap();
    let limited = locks.lock("b").at_most(SECOND).acquire().await.unwrap();
    let set = MultiGuard::join([unlimited, limited]);
    assert_eq!(set.remaining(), SECOND);
    let started = Instant::now();
    assert_eq!(timeout(2 * SECOND, set.lost()).await, Ok(LossReason::Expired));
    assert_eq!(started.elapsed(), SECOND);
    assert_eq!(set.check(), Err(LossReason::Expired));
}

#[tokio::test(start_paused = true)]
async fn set_is_refused_if_its_first_lease_ends_before_its_last_grant() {
    let locks = Locks::builder_of(disturbed(Call::Request, Disturbance::Delay(2 * SECOND))).build();
    let set = locks.all(["a", "b"]).each(|lock| lock.ttl(3 * SECOND).fixed());
    assert_eq!(set.try_acquire().await.unwrap_err().kind(), ErrorKind::TimedOut);
}

#[tokio::test(start_paused = true)]
async fn run_reports_a_break_that_only_its_release_reveals() {
    let store = Faulty::new(Arc::new(MemoryStore::new()));
    let locks = Locks::builder_of(store.clone()).build();
    // The failed release of the first lock must not hide the loss of the second.
    store.script(Call::Release, [Disturbance::Fail]);
    let ran = locks.all(["a", "b"]).run(async |_| break_now(&locks, "b").await).await;
    assert_eq!(ran.unwrap_err().loss(), Some(LossReason::NotHeld));
}

#[tokio::test(start_paused = true)]
async fn renewal_of_the_old_lease_during_a_slow_grant_counts_from_its_send() {
    let old = Faulty::new(Arc::new(BasicStore::with_longest_ttl(6 * SECOND)));
    // It is sent after 2 s.
    old.script(Call::Renew, [Disturbance::DelayReply(2 * SECOND)]);
    let new = disturbed(Call::Request, Disturbance::DelayReply(4 * SECOND));
    let guard = moving_locks(old, new).build().lock("a").acquire().await.unwrap();
    assert!(guard.remaining() < 4 * SECOND, "{guard:?}");
}

#[tokio::test(start_paused = true)]
async fn large_set_waits_for_a_name_that_was_refused_in_an_early_batch() {
    let locks = Locks::new(MemoryStore::new());
    let _other = locks.lock("128").acquire().await.unwrap();
    let set = locks.all((0..130).map(|number| format!("{number:03}"))).wait(SECOND);
    let refusal = set.acquire().await.unwrap_err();
    assert!(refusal.to_string().contains("\"128\""), "{refusal}");
}

#[tokio::test(start_paused = true)]
async fn sequencer_is_valid_only_for_its_holder_and_not_during_a_minimum_hold() {
    let locks = Locks::new(BasicStore::new());
    let guard = locks.lock("a").hold_at_least(60 * SECOND).acquire().await.unwrap();
    let own = Sequencer::new(guard.name().clone(), FencingToken::new(locks.realm(), 1), guard.holder());
    assert!(locks.check(&own).await.unwrap());
    assert!(!locks.check(&Sequencer::new(own.name().clone(), own.token().clone(), Holder::fresh())).await.unwrap());
    guard.release().await.unwrap();
    assert!(!locks.check(&own).await.unwrap());
}

#[test]
fn lock_of_a_dropped_runtime_stays_valid_after_close() {
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let locks = Locks::new(MemoryStore::new());
    let (report, reported) = tokio::sync::oneshot::channel();
    let run = locks.lock("a").ttl(3600 * SECOND).run_to_completion(|guard| async move {
        report.send(Guard::validity(&*guard)).unwrap();
        std::future::pending::<()>().await;
    });
    let validity = runtime().block_on(async {
        tokio::spawn(run);
        reported.await.unwrap()
    });
    runtime().block_on(locks.close());
    assert_eq!(validity.check(), Ok(()));
}
