//! A move goes by the worse answer, whichever of its stores gives it.

use std::sync::Arc;
use std::time::Duration;

use lock_core::internal::{moving_locks, moving_store};
use lock_core::testing::{Call, Disturbance, Faulty};
use lock_core::*;
use tokio::time::{sleep, timeout};

use super::{Fleet, TTL, runs};
use crate::fixture::basic_store::BasicStore;
use crate::fixture::{SECOND, break_now, interrupted};
use crate::quorum::with_guarantees::WithGuarantees;

struct Deployment {
    both: Locks,
    /// The link from `both` to the store under test.
    link: Arc<Faulty>,
    /// A process that uses only that store.
    alone: Locks,
    store: MemoryStore,
}

/// A move from a store of `make`, and a move to one.
fn on_each_side(make: fn() -> MemoryStore) -> [Deployment; 2] {
    [true, false].map(|is_old| {
        let store = make();
        let link = Faulty::new(Arc::new(store.clone()));
        let other = Arc::new(MemoryStore::new());
        let moving = if is_old { moving_locks(link.clone(), other) } else { moving_locks(other, link.clone()) };
        Deployment { both: moving.build(), link, alone: Locks::new(store.clone()), store }
    })
}

fn with_sessions() -> MemoryStore {
    MemoryStore::with_sessions(Clock::system())
}

fn promising(guarantees: Guarantees) -> Arc<dyn LockStore> {
    Arc::new(WithGuarantees::new(MemoryStore::new(), guarantees))
}

#[test]
fn move_promises_only_what_both_stores_do() {
    let strong = MemoryStore::new().guarantees().records_survive(Faults::ALL).tokens_survive(Faults::ALL);
    let mut without_tokens = strong;
    without_tokens.tokens_survive = None;
    let limits = LeaseLimits::NONE.longest_ttl(TTL).longest_hold(TTL).ends_with_process();
    for weak in [without_tokens, MemoryStore::new().guarantees().expiry(Expiry::Ttl(ClockKind::Wall)).limits(limits)] {
        assert_eq!(moving_store(promising(strong), promising(weak)).guarantees(), weak);
        assert_eq!(moving_store(promising(weak), promising(strong)).guarantees(), weak);
    }
}

#[tokio::test(start_paused = true)]
async fn lease_on_an_aged_session_ends_with_that_session() {
    for Deployment { both, alone, store, .. } in on_each_side(with_sessions) {
        let _earlier = alone.lock("other").acquire().await.unwrap();
        sleep(TTL / 5).await;
        let guard = both.lock("job").acquire().await.unwrap();
        assert!(guard.remaining() < TTL - TTL / 5, "{guard:?}");
        store.end_sessions();
        assert_eq!(timeout(SECOND, guard.lost()).await, Ok(LossReason::SessionEnded));
    }
}

#[tokio::test(start_paused = true)]
async fn grant_that_was_broken_before_its_session_was_renewed_is_not_extended() {
    for Deployment { both, link, alone, .. } in on_each_side(with_sessions) {
        link.script(Call::Request, [Disturbance::DelayReply(4 * SECOND)]);
        let attempt = both.lock("job").ttl(10 * SECOND).try_acquire();
        let guard = interrupted(attempt, break_now(&alone, "job")).await.unwrap().unwrap();
        assert!(guard.remaining() < 6 * SECOND, "{guard:?}");
        assert!(timeout(SECOND, guard.lost()).await.is_ok(), "{guard:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn release_downgrade_and_publication_each_report_a_break() {
    for Deployment { both, alone, .. } in on_each_side(MemoryStore::new) {
        let guard = both.lock("a").acquire().await.unwrap();
        let writer = both.rw_lock("b").write().await.unwrap();
        let leader = both.election("c").campaign("first").await.unwrap();
        for name in ["a", "b", "c"] {
            break_now(&alone, name).await;
        }
        assert_eq!(guard.release().await.unwrap_err().loss(), Some(LossReason::NotHeld));
        assert_eq!(writer.downgrade().await.unwrap_err().loss(), Some(LossReason::NotHeld));
        assert_eq!(leader.proclaim("second").await.unwrap_err().loss(), Some(LossReason::NotHeld));
    }
}

#[tokio::test(start_paused = true)]
async fn minimum_hold_is_written_to_each_store() {
    for Deployment { both, alone, .. } in on_each_side(MemoryStore::new) {
        both.lock("job").hold_at_least(TTL).run(async |_| ()).await.unwrap();
        assert!(alone.lock("job").try_acquire().await.unwrap().is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn run_does_not_start_under_a_broken_lock() {
    for Deployment { both, link, alone, .. } in on_each_side(MemoryStore::new) {
        link.script(Call::ReplaceRuns, [Disturbance::Delay(2 * SECOND)]);
        let start = interrupted(both.lock("job").once_for("monday").start(), break_now(&alone, "job")).await;
        assert_eq!(start.unwrap_err().loss(), Some(LossReason::NotHeld));
    }
}

#[tokio::test(start_paused = true)]
async fn records_that_changed_since_they_were_read_are_not_replaced() {
    for Deployment { both, link, alone, .. } in on_each_side(MemoryStore::new) {
        let start = both.lock("job").once_for("monday").start().await.unwrap();
        let Start::Started(monday) = start else { panic!("skipped") };
        break_now(&alone, "job").await;
        link.script(Call::ReadRuns, [Disturbance::DelayReply(2 * SECOND)]);
        interrupted(monday.succeed(), async { assert!(runs(&alone, "tuesday").await) }).await.unwrap_err();
        assert!(!runs(&alone, "tuesday").await, "a stale write erased its record");
    }
}

#[tokio::test(start_paused = true)]
async fn carry_over_repeats_a_copy_that_the_store_refused() {
    let [Deployment { both, link, alone: old, .. }, _] = on_each_side(MemoryStore::new);
    assert!(runs(&old, "monday").await);
    link.script(Call::ReplaceRuns, [Disturbance::Delay(2 * SECOND)]);
    interrupted(both.carry_over(CarryOver::new()), async { assert!(runs(&old, "tuesday").await) }).await.unwrap();
    let report = both.carry_over(CarryOver::new().read_only()).await.unwrap();
    assert!(report.is_complete(), "{report:?}");
}

#[tokio::test(start_paused = true)]
async fn reader_cannot_upgrade_while_the_undoing_of_an_earlier_upgrade_may_be_repeated() {
    let old = MemoryStore::new();
    let new = Faulty::new(Arc::new(MemoryStore::new()));
    let both = moving_locks(Arc::new(old.clone()), new.clone()).build();
    let other = Locks::new(old).rw_lock("data").read().await.unwrap();
    new.script(Call::Convert, [Disturbance::Pass, Disturbance::ApplyLate(TTL)]);
    let reader = both.rw_lock("data").read().await.unwrap().try_upgrade().await.unwrap().unwrap_err();
    other.release().await.unwrap();
    assert!(reader.try_upgrade().await.unwrap().is_err(), "the reader was upgraded");
}

async fn hold(locks: &Locks, time: Duration) {
    locks.lock("job").hold_at_least(time).run(async |_| ()).await.unwrap();
}

async fn is_carried_over(both: &Locks) -> bool {
    both.carry_over(CarryOver::new()).await.unwrap().is_complete()
}

#[tokio::test(start_paused = true)]
async fn another_lease_or_a_shorter_hold_does_not_complete_a_carry_over() {
    let Fleet { old, both, new, .. } = Fleet::plain();
    let guards = [old.lock("job").acquire().await.unwrap(), new.lock("job").acquire().await.unwrap()];
    assert!(!is_carried_over(&both).await);
    drop(guards);
    hold(&old, 10 * TTL).await;
    let longer_lease = new.lock("job").ttl(20 * TTL).acquire().await.unwrap();
    assert!(!is_carried_over(&both).await);
    drop(longer_lease);
    hold(&new, TTL).await;
    assert!(!is_carried_over(&both).await);
}

#[tokio::test(start_paused = true)]
async fn hold_or_record_that_the_new_store_cannot_keep_is_reported() {
    let usual = MemoryStore::new().guarantees();
    let short_holds = promising(usual.limits(LeaseLimits::NONE.longest_hold(TTL)));
    let old = MemoryStore::new();
    hold(&Locks::new(old.clone()), 10 * TTL).await;
    assert!(!is_carried_over(&moving_locks(Arc::new(old), short_holds).build()).await);

    let without_records = Arc::new(BasicStore::new());
    let old = MemoryStore::new();
    assert!(runs(&Locks::new(old.clone()), "monday").await);
    assert!(!is_carried_over(&moving_locks(Arc::new(old), without_records).build()).await);
}

#[tokio::test(start_paused = true)]
async fn part_on_a_live_session_stays_for_the_lock_delay_after_a_loss() {
    let Fleet { stores: [old, _], both, new, .. } = Fleet::of(with_sessions(), with_sessions());
    let _keeps_session = new.lock("other").ttl(2 * TTL).acquire().await.unwrap();
    let _guard = both.lock("job").lock_delay(TTL).acquire().await.unwrap();
    old.end_sessions();
    sleep(TTL).await;
    assert!(new.lock("job").try_acquire().await.unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn lease_that_ends_only_in_the_new_store_does_not_complete_a_carry_over() {
    let Fleet { old, both, .. } = Fleet::plain();
    let holder = both.lock("job").ttl(5 * SECOND).fixed().acquire().await.unwrap().detach().unwrap();
    old.extend_holder("job", holder, 100 * TTL).await.unwrap();
    assert!(!is_carried_over(&both).await);
}

#[tokio::test(start_paused = true)]
async fn read_repeats_a_copy_that_the_store_refused() {
    let [Deployment { both, link, alone: old, .. }, _] = on_each_side(MemoryStore::new);
    assert!(runs(&old, "monday").await);
    link.script(Call::ReplaceRuns, [Disturbance::Delay(2 * SECOND)]);
    let read = interrupted(both.runs("job"), async { assert!(runs(&old, "tuesday").await) }).await;
    assert_eq!(read.unwrap().len(), 2);
}
