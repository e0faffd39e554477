//! A re-entry's protections are kept or refused.

use std::future::pending;
use std::time::Duration;

use lock_core::*;
use tokio::time::{Instant, sleep};

use super::{NAME, enters};
use crate::application::{SECOND, is_free, processes};

const TTL: Duration = Duration::from_secs(30);

/// Re-enters with both methods, a second after the grant, and returns their errors.
async fn nest(outer: Lock<FencedGuard>, inner: Lock<FencedGuard>) -> [Option<Error>; 2] {
    let work = async {
        sleep(SECOND).await;
        let inner = inner.reentrant();
        [inner.run(async |_| {}).await.err(), inner.run_or_skip(async |_| {}).await.err()]
    };
    outer.run_owned(|_| work).await.unwrap()
}

fn protected(locks: &FencedLocks) -> Lock<FencedGuard> {
    locks.lock(NAME).detect_abandonment().hold_at_least(TTL).at_most(10 * SECOND).lock_delay(TTL).fixed()
}

#[tokio::test(start_paused = true)]
async fn missing_or_weaker_protection_is_refused() {
    let (locks, _) = processes();
    let plain = || locks.lock(NAME);
    for (setting, outer, inner) in [
        ("detect_abandonment", plain(), plain().detect_abandonment()),
        ("hold_at_least", plain(), plain().hold_at_least(TTL)),
        ("hold_at_least", protected(&locks).hold_at_least(TTL / 2), protected(&locks)),
        ("lock_delay", plain(), plain().lock_delay(TTL)),
        ("lock_delay", protected(&locks).lock_delay(TTL / 2), protected(&locks)),
        ("fixed", plain(), plain().fixed()),
    ] {
        for error in nest(outer, inner).await {
            let error = error.expect(setting);
            assert!(error.kind() == ErrorKind::InvalidConfig && error.to_string().contains(setting), "{error}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn protections_that_the_lease_has_are_accepted() {
    let (locks, _) = processes();
    let weaker = locks.lock(NAME).hold_at_least(SECOND).at_most(TTL).lock_delay(SECOND);
    for inner in [protected(&locks), weaker] {
        let errors = nest(protected(&locks), inner).await;
        assert!(errors.iter().all(Option::is_none), "{errors:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn ttl_of_the_outer_lease_stands() {
    let (locks, _) = processes();
    let inner = locks.lock(NAME).ttl(SECOND).reentrant();
    locks.lock(NAME).run_owned(|_| inner.run(async |_| sleep(3 * TTL).await)).await.unwrap().unwrap();
    assert!(is_free(&locks, NAME).await);
}

#[tokio::test(start_paused = true)]
async fn maximum_hold_ends_only_the_inner_work() {
    let (locks, other) = processes();
    let limited = locks.lock(NAME).at_most(2 * TTL).reentrant();
    let work = async |outer: &FencedGuard| {
        let began = Instant::now();
        let error = limited.run(async |_| pending::<()>().await).await.unwrap_err();
        assert_eq!((error.loss(), began.elapsed().as_secs()), (Some(LossReason::Expired), 60));
        assert!(error.to_string().contains("maximum hold time") && error.may_have_taken_effect(), "{error}");
        assert!(outer.is_valid() && enters(&locks).await && !is_free(&other, NAME).await);
    };
    locks.lock(NAME).run(work).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn maximum_hold_starts_with_the_turn_and_covers_deeper_work() {
    let (locks, _) = processes();
    let plain = locks.lock(NAME).reentrant();
    let limited = locks.lock(NAME).at_most(2 * SECOND).reentrant();
    let work = async {
        let first = plain.run(async |_| sleep(5 * SECOND).await);
        let second = limited.run(async |_| plain.run(async |guard| guard.remaining()).await);
        let (first, remaining) = tokio::join!(biased; first, second);
        first.unwrap();
        remaining.unwrap().unwrap()
    };
    assert_eq!(locks.lock(NAME).run_owned(|_| work).await.unwrap(), 2 * SECOND);
}

#[tokio::test(start_paused = true)]
async fn inner_work_that_is_cut_short_is_reported_to_the_next_holder() {
    for (work_seconds, is_reported) in [(1, false), (9, true)] {
        let (locks, other) = processes();
        let outer = locks.lock(NAME).detect_abandonment();
        let inner = outer.clone().at_most(2 * SECOND).reentrant();
        let ended = outer.run_owned(|_| inner.run(async |_| sleep(work_seconds * SECOND).await)).await.unwrap();
        assert_eq!(ended.is_err(), is_reported);
        let next = other.lock(NAME).detect_abandonment().acquire().await.unwrap();
        assert_eq!(next.abandoned_by().is_some(), is_reported, "after {work_seconds} s of work");
    }
}

#[tokio::test(start_paused = true)]
async fn waived_hold_does_not_refuse_the_next_reentry() {
    let (locks, other) = processes();
    let lock = locks.lock(NAME).hold_at_least(TTL).reentrant();
    let work = async |_: &FencedGuard| {
        lock.run(async |guard| guard.waive_hold()).await?;
        lock.run(async |_| {}).await
    };
    lock.run(work).await.unwrap().unwrap();
    assert!(is_free(&other, NAME).await);
}
