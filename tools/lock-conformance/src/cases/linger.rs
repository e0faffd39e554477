//! Linger: a released name stays blocked for the rest of its minimum hold.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{LockName, LockStore, Moment, Offer, ReleaseOutcome, RenewalOutcome, Share, Space};

use crate::case::cases;
use crate::context::{Context, name};
use crate::ensure::{CaseResult, check, ensure};
use crate::requirement::Requirement;

cases! { "linger";
    [Requirement::Offers(Offer::Linger)] {
        blocks_a_released_name_for_its_time_and_frees_it_afterwards,
        may_be_longer_than_the_lease,
        is_shown_as_vacant,
        is_ended_by_nobody,
        keeps_a_waiter_of_the_same_handle_out,
        of_what_is_not_held_blocks_nothing,
        goes_on_when_the_handle_is_closed_and_dropped,
        comes_after_a_guard_that_is_dropped,
        does_not_come_after_a_waived_hold,
    }
    [Requirement::Offers(Offer::Linger), Requirement::Offers(Offer::Read)] { of_a_reader_keeps_writers_out }
}

/// Checks that the name becomes free for `share`, but not before `linger` has passed since `sent`.
async fn expect_free_after(
    cx: &Context,
    store: &Arc<dyn LockStore>,
    name: &LockName,
    sent: Moment,
    linger: Duration,
) -> CaseResult {
    let next = cx.claim_of(name, Share::Write);
    cx.acquire_within(store, &next, linger + cx.expiry_timeout()).await?;
    // Allow for clock drift, as lease validity does.
    let early = cx.clock.valid_until(sent, linger).since(cx.clock.now());
    ensure!(early.is_zero(), "a linger of {linger:?} ended {early:?} early");
    cx.release_held(store, &next).await?;
    cx.expect_free(store, name).await
}

async fn blocks_a_released_name_for_its_time_and_frees_it_afterwards(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let claim = cx.claim(&job);
    cx.expect_granted(&a, &claim).await?;
    let sent = cx.clock.now();
    let found = a.release(&claim, cx.ttl).await?;
    ensure!(found == ReleaseOutcome::Held, "a release with a linger returned {found:?}");
    expect_free_after(&cx, &b, &job, sent, cx.ttl).await
}

async fn may_be_longer_than_the_lease(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let claim = cx.short_claim(&job);
    cx.expect_granted(&a, &claim).await?;
    let sent = cx.clock.now();
    let found = a.release(&claim, cx.ttl * 2).await?;
    cx.while_valid(&claim, check!(found == ReleaseOutcome::Held, "the holder's release returned {found:?}"))?;
    expect_free_after(&cx, &b, &job, sent, cx.ttl * 2).await
}

async fn is_shown_as_vacant(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let claim = cx.claim(&job);
    cx.expect_granted(&a, &claim).await?;
    a.release(&claim, cx.prompt_timeout()).await?;
    let shown = b.inspect(&job, Space::Locks).await?;
    ensure!(shown.len() == 1 && shown[0].vacant, "a lingering name is shown as {shown:?}");
    ensure!(shown[0].holder != Some(claim.holder()), "a former holder is still shown: {shown:?}");
    if let Some(remaining) = shown[0].remaining {
        let is_right = !remaining.is_zero() && remaining <= cx.prompt_timeout() + Duration::from_secs(1);
        ensure!(is_right, "the linger is {:?}, but {remaining:?} remain", cx.prompt_timeout());
    }
    let by = cx.expect_held(&b, &cx.claim(&job)).await?.by;
    ensure!(by.vacant, "a refusal names a holder where there is none: {by:?}");
    Ok(())
}

async fn is_ended_by_nobody(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let claim = cx.claim(&job);
    cx.expect_granted(&a, &claim).await?;
    a.release(&claim, cx.long_ttl()).await?;
    for who in [&claim, &cx.claim(&job)] {
        for handle in [&a, &b] {
            let found = handle.release(who, Duration::ZERO).await?;
            ensure!(found == ReleaseOutcome::NotHeld, "releasing a vacant lock returned {found:?}");
        }
        if matches!(cx.guarantees.expiry, Some(lock_core::Expiry::Ttl(_))) {
            let (_, answer) = cx.renew(&a, who).await?;
            ensure!(answer == RenewalOutcome::NotHeld, "renewing a vacant lock returned {answer:?}");
        }
        cx.expect_held(&b, &cx.claim(&job)).await?;
    }
    let shown = b.inspect(&job, Space::Locks).await?;
    ensure!(shown.len() == 1 && shown[0].vacant, "a lingering name is shown as {shown:?}");
    Ok(())
}

async fn keeps_a_waiter_of_the_same_handle_out(cx: Context) -> CaseResult {
    let (store, job) = (cx.open().await?, name("job"));
    let (holder, waiter) = (cx.queueing_claim(&job), cx.queueing_claim(&job));
    cx.expect_granted(&store, &holder).await?;
    cx.expect_held(&store, &waiter).await?;
    store.release(&holder, cx.long_ttl()).await?;
    cx.expect_held(&store, &waiter).await?;
    Ok(())
}

async fn of_what_is_not_held_blocks_nothing(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let linger = cx.long_ttl();
    let (non_holder, holder, waiter) = (cx.claim(&job), cx.claim(&job), cx.queueing_claim(&job));
    a.release(&non_holder, linger).await?;
    cx.expect_free(&b, &job).await?;
    cx.expect_granted(&b, &holder).await?;
    cx.expect_held(&a, &waiter).await?;
    for claim in [&non_holder, &waiter] {
        let found = a.release(claim, linger).await?;
        ensure!(found == ReleaseOutcome::NotHeld, "a release by a non-holder returned {found:?}");
    }
    cx.expect_holder(&a, &holder).await?;
    cx.release_held(&b, &holder).await?;
    b.release(&holder, linger).await?;
    cx.expect_free(&a, &job).await
}

async fn goes_on_when_the_handle_is_closed_and_dropped(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let (claim, linger) = (cx.claim(&job), cx.ttl * 2);
    cx.expect_granted(&a, &claim).await?;
    let sent = cx.clock.now();
    a.release(&claim, linger).await?;
    a.close().await;
    drop((a, claim));
    expect_free_after(&cx, &b, &job, sent, linger).await
}

async fn comes_after_a_guard_that_is_dropped(cx: Context) -> CaseResult {
    let (locks, b) = (cx.locks().await?, cx.open().await?);
    let (sent, time) = (cx.clock.now(), cx.ttl * 2);
    drop(locks.lock("job").hold_at_least(time).acquire().await?);
    locks.close().await;
    drop(locks);
    expect_free_after(&cx, &b, &name("job"), sent, time).await
}

async fn does_not_come_after_a_waived_hold(cx: Context) -> CaseResult {
    let (locks, b) = (cx.locks().await?, cx.open().await?);
    let guard = locks.lock("job").hold_at_least(cx.long_ttl()).acquire().await?;
    guard.waive_hold();
    guard.release().await?;
    cx.expect_free(&b, &name("job")).await
}

async fn of_a_reader_keeps_writers_out(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let readers = cx.expect_all_granted(&a, &job, &[Share::Read; 2]).await?;
    let sent = cx.clock.now();
    a.release(&readers[0], cx.ttl).await?;
    cx.release_held(&a, &readers[1]).await?;
    expect_free_after(&cx, &b, &job, sent, cx.ttl).await
}
