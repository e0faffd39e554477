//! Conversions: atomic downgrade of a writer, and upgrade of the only reader.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{BreakMode, Claim, ErrorKind, LockStore, Locks, LossReason, Offer, Share, Space};
use tokio::task::JoinHandle;

use crate::case::cases;
use crate::context::{Context, cancel, name, until};
use crate::ensure::{CaseResult, ensure};
use crate::factory::Failure;
use crate::faults::{Call, Disturbance, Faulty};
use crate::precondition::{expect_kind, expect_valid};
use crate::requirement::Requirement;

cases! { "conversion";
    [Requirement::Offers(Offer::Downgrade)] {
        to_a_reader_lets_readers_in_and_keeps_writers_out,
        to_a_reader_lets_no_writer_in_that_waited,
        to_a_reader_of_a_broken_lease_is_refused,
        to_a_reader_whose_reply_was_lost_is_asked_for_again,
        to_a_reader_whose_reply_never_came_is_released,
    }
    [Requirement::Offers(Offer::Downgrade), Requirement::TimedExpiry] {
        to_a_reader_whose_reply_never_came_is_renewed,
    }
    [Requirement::Offers(Offer::Upgrade)] {
        to_a_writer_succeeds_alone,
        to_a_writer_beside_another_reader_changes_nothing,
        of_two_readers_to_writers_at_once_fails_for_both,
        to_a_writer_that_is_asked_for_again_gives_the_same_token,
        to_a_writer_of_what_is_not_held_takes_nothing,
        to_a_writer_is_not_undone_when_the_reader_asks_again,
        to_a_writer_whose_reply_never_came_is_released,
    }
    [Requirement::Offers(Offer::Downgrade), Requirement::Offers(Offer::Upgrade)] {
        to_a_reader_that_is_applied_late_makes_no_writer_a_reader,
        to_a_reader_that_is_applied_again_makes_no_writer_a_reader,
    }
    [Requirement::Offers(Offer::Upgrade), Requirement::TimedExpiry] {
        to_a_writer_whose_reply_never_came_is_renewed,
    }
}

/// Calls the store's converter directly, as the core does.
async fn convert(store: &Arc<dyn LockStore>, claim: &Claim, to: Share) -> Result<Option<lock_core::Lease>, Failure> {
    let converter = store.converter().ok_or("the store offers conversion but has no converter")?;
    let holders = store.inspect(claim.name(), claim.share().space()).await?;
    let own = holders.into_iter().find(|by| by.holder == Some(claim.holder()));
    let token = own.and_then(|by| by.token).map_or(0, |token| token.number());
    Ok(converter.convert(claim, token, to).await?)
}

async fn to_a_reader_lets_readers_in_and_keeps_writers_out(cx: Context) -> CaseResult {
    let (locks, b, job) = (cx.locks().await?, cx.open().await?, name("job"));
    let writer = locks.rw_lock("job").write().await?;
    cx.expect_held(&b, &cx.claim_of(&job, Share::Read)).await?;
    let reader = writer.downgrade().await?;
    ensure!(reader.is_valid(), "the downgraded lease was lost: {:?}", reader.check());
    let shown = b.inspect(&job, Space::Locks).await?;
    ensure!(shown.len() == 1 && shown[0].share == Share::Read, "the downgraded writer is shown as {shown:?}");
    let other = cx.claim_of(&job, Share::Read);
    cx.expect_granted(&b, &other).await?;
    cx.expect_held(&b, &cx.claim_of(&job, Share::Write)).await?;
    cx.release_held(&b, &other).await?;
    cx.expect_held(&b, &cx.claim_of(&job, Share::Write)).await?;
    reader.release().await?;
    cx.expect_free(&b, &job).await
}

async fn to_a_reader_lets_no_writer_in_that_waited(cx: Context) -> CaseResult {
    let (locks, b, job) = (cx.locks().await?, cx.open().await?, name("job"));
    let writer = locks.rw_lock("job").write().await?;
    let waiting = cx.queueing_claim_of(&job, Share::Write);
    cx.expect_held(&b, &waiting).await?;
    let reader = writer.downgrade().await?;
    for _ in 0..3 {
        cx.expect_held(&b, &waiting).await?;
    }
    ensure!(reader.is_valid(), "the downgraded lease was lost: {:?}", reader.check());
    reader.release().await?;
    cx.acquire_within(&b, &waiting, cx.prompt_timeout()).await?;
    cx.release_held(&b, &waiting).await?;
    cx.expect_free(&b, &job).await
}

async fn to_a_reader_of_a_broken_lease_is_refused(cx: Context) -> CaseResult {
    let (locks, b, job) = (cx.locks().await?, cx.open().await?, name("job"));
    let writer = locks.rw_lock("job").write().await?;
    let seen = b.inspect(&job, Space::Locks).await?.pop().ok_or("the writer is not shown")?;
    b.break_lock(&job, &seen, BreakMode::Now).await?.ok_or("the writer that was seen was not evicted")?;
    // With a reader as the holder, a wrongly accepted downgrade would meet no conflict.
    let next = cx.claim_of(&job, Share::Read);
    cx.expect_granted(&b, &next).await?;
    let error = writer.downgrade().await.err().ok_or("a broken lease was downgraded")?;
    expect_kind(&error, ErrorKind::Lost)?;
    cx.expect_holders(&b, &[&next]).await?;
    cx.release_held(&b, &next).await
}

async fn to_a_reader_whose_reply_was_lost_is_asked_for_again(cx: Context) -> CaseResult {
    let (faulty, b, job) = (Faulty::new(cx.open().await?), cx.open().await?, name("job"));
    let writer = cx.locks_on(faulty.clone()).rw_lock("job").write().await?;
    let before = writer.token_if_any().cloned();
    faulty.script(Call::Convert, [Disturbance::FailApplied, Disturbance::FailApplied]);
    let reader = writer.downgrade().await?;
    ensure!(faulty.calls(Call::Convert) == 3, "expected 3 conversion calls, got {}", faulty.calls(Call::Convert));
    let after = reader.token_if_any().cloned();
    ensure!(after == before, "a retry changed the token from {before:?} to {after:?}");
    let other = cx.claim_of(&job, Share::Read);
    cx.expect_granted(&b, &other).await?;
    reader.release().await?;
    cx.expect_holders(&b, &[&other]).await?;
    cx.release_held(&b, &other).await?;
    cx.expect_free(&b, &job).await
}

/// Locks with a short call timeout, on a store that applies conversions but drops the replies.
async fn locks_without_replies(cx: &Context, ttl: Duration) -> Result<(Arc<Faulty>, Locks), Failure> {
    let faulty = Faulty::new(cx.open().await?);
    faulty.always(Call::Convert, Disturbance::LoseReply);
    let call_timeout = cx.ttl.max(Duration::from_millis(400));
    Ok((faulty.clone(), Locks::builder_of(faulty).ttl(ttl).call_timeout(call_timeout).build()))
}

/// Waits until the only holder's share is as exclusive as `to`.
async fn until_converted(store: &Arc<dyn LockStore>, to: Share) {
    until(|| async {
        let shown = store.inspect(&name("job"), Space::Locks).await.unwrap_or_default();
        shown.len() == 1 && shown[0].share.is_exclusive() == to.is_exclusive()
    })
    .await;
}

async fn to_a_reader_whose_reply_never_came_is_released(cx: Context) -> CaseResult {
    let (_, locks) = locks_without_replies(&cx, cx.long_ttl()).await?;
    let b = cx.open().await?;
    let writer = locks.rw_lock("job").write().await?;
    let converting = tokio::spawn(writer.downgrade());
    until_converted(&b, Share::Read).await;
    // Cancellation releases the lease, whichever share it has.
    cancel(converting).await;
    cx.expect_free_soon(&b, &name("job")).await
}

async fn to_a_writer_whose_reply_never_came_is_released(cx: Context) -> CaseResult {
    let (_, locks) = locks_without_replies(&cx, cx.long_ttl()).await?;
    let b = cx.open().await?;
    let reader = locks.rw_lock("job").read().await?;
    let converting = tokio::spawn(reader.try_upgrade());
    until_converted(&b, Share::Write).await;
    cancel(converting).await;
    cx.expect_free_soon(&b, &name("job")).await
}

async fn to_a_reader_whose_reply_never_came_is_renewed(cx: Context) -> CaseResult {
    let (faulty, locks) = locks_without_replies(&cx, cx.ttl).await?;
    let b = cx.open().await?;
    let writer = locks.rw_lock("job").write().await?;
    let validity = writer.validity();
    let mut converting = tokio::spawn(writer.downgrade());
    expect_renewed(&cx, &b, Share::Read, &validity, &mut converting).await?;
    faulty.heal();
    converting.await??.release().await?;
    cx.expect_free(&b, &name("job")).await
}

async fn to_a_writer_whose_reply_never_came_is_renewed(cx: Context) -> CaseResult {
    let (faulty, locks) = locks_without_replies(&cx, cx.ttl).await?;
    let b = cx.open().await?;
    let reader = locks.rw_lock("job").read().await?;
    let validity = reader.validity();
    let mut converting = tokio::spawn(reader.try_upgrade());
    expect_renewed(&cx, &b, Share::Write, &validity, &mut converting).await?;
    faulty.heal();
    converting.await??.map_err(|_| "the retried upgrade was refused")?.release().await?;
    cx.expect_free(&b, &name("job")).await
}

/// Checks that a lease is kept beyond its TTL after the store has converted it.
async fn expect_renewed<T>(
    cx: &Context,
    store: &Arc<dyn LockStore>,
    to: Share,
    validity: &lock_core::Validity,
    converting: &mut JoinHandle<lock_core::Result<T>>,
) -> CaseResult {
    tokio::select! {
        () = until_converted(store, to) => tokio::time::sleep(cx.ttl * 2).await,
        _ = validity.lost() => {}
    }
    // A failed conversion releases its guard, and only its error has the cause.
    if validity.check() == Err(LossReason::Released) {
        converting.await??;
    }
    expect_valid(validity, "a guard whose share is unknown")
}

async fn to_a_writer_succeeds_alone(cx: Context) -> CaseResult {
    let (locks, b, job) = (cx.locks().await?, cx.open().await?, name("job"));
    let reader = locks.rw_lock("job").read().await?;
    let writer = reader.try_upgrade().await?.map_err(|_| "the only reader could not upgrade")?;
    for share in [Share::Read, Share::Write] {
        cx.expect_held(&b, &cx.claim_of(&job, share)).await?;
    }
    let shown = b.inspect(&job, Space::Locks).await?;
    ensure!(shown.len() == 1 && shown[0].share.is_exclusive(), "the upgraded reader is shown as {shown:?}");
    writer.release().await?;
    cx.expect_free(&b, &job).await
}

async fn to_a_writer_beside_another_reader_changes_nothing(cx: Context) -> CaseResult {
    let (locks, b, job) = (cx.locks().await?, cx.open().await?, name("job"));
    // The reader that came first is refused, and so is the one that came last.
    for is_first in [true, false] {
        let other = cx.claim_of(&job, Share::Read);
        if !is_first {
            cx.expect_granted(&b, &other).await?;
        }
        let reader = locks.rw_lock("job").read().await?;
        if is_first {
            cx.expect_granted(&b, &other).await?;
        }
        let reader =
            reader.try_upgrade().await?.err().ok_or("a reader was upgraded while another reader held the lock")?;
        ensure!(reader.is_valid(), "a refused upgrade lost the read lease: {:?}", reader.check());
        let third = cx.claim_of(&job, Share::Read);
        cx.expect_granted(&b, &third).await?;
        cx.release_held(&b, &third).await?;
        cx.release_held(&b, &other).await?;
        let writer = reader.try_upgrade().await?.map_err(|_| "the remaining reader could not upgrade")?;
        writer.release().await?;
    }
    cx.expect_free(&b, &job).await
}

async fn of_two_readers_to_writers_at_once_fails_for_both(cx: Context) -> CaseResult {
    let (a, b) = (cx.locks().await?, cx.locks().await?);
    let (one, other) = (a.rw_lock("job").read().await?, b.rw_lock("job").read().await?);
    let (one, other) = tokio::join!(one.try_upgrade(), other.try_upgrade());
    let (one, other) = (one?.err(), other?.err());
    ensure!(one.is_some() && other.is_some(), "one of two readers was upgraded: {one:?}, {other:?}");
    Ok(())
}

async fn to_a_writer_that_is_asked_for_again_gives_the_same_token(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let claim = cx.claim_of(&job, Share::Read);
    cx.expect_granted(&a, &claim).await?;
    let first = convert(&a, &claim, Share::Write).await?.ok_or("the only reader could not upgrade")?;
    for _ in 0..2 {
        let again = convert(&a, &claim, Share::Write).await?.ok_or("the retried upgrade was refused")?;
        ensure!(again.token == first.token, "a retry changed the token from {:?} to {:?}", first.token, again.token);
    }
    cx.expect_held(&b, &cx.claim_of(&job, Share::Read)).await?;
    cx.release_held(&a, &claim).await?;
    cx.expect_free(&b, &job).await
}

async fn to_a_writer_of_what_is_not_held_takes_nothing(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    // A waiting reader cannot upgrade either, even when the lock is free.
    let (writer, waiter) = (cx.claim_of(&job, Share::Write), cx.queueing_claim_of(&job, Share::Read));
    cx.expect_granted(&b, &writer).await?;
    cx.expect_held(&a, &waiter).await?;
    ensure!(convert(&a, &waiter, Share::Write).await?.is_none(), "a waiting reader was upgraded");
    cx.release_held(&b, &writer).await?;
    ensure!(convert(&a, &waiter, Share::Write).await?.is_none(), "a waiting reader was upgraded");
    a.release(&waiter, Duration::ZERO).await?;
    let never = cx.claim_of(&job, Share::Read);
    ensure!(convert(&a, &never, Share::Write).await?.is_none(), "a reader that never held the lock was upgraded");
    cx.expect_free(&b, &job).await?;
    let released = cx.claim_of(&job, Share::Read);
    cx.expect_granted(&a, &released).await?;
    cx.release_held(&a, &released).await?;
    let next = cx.claim_of(&job, Share::Read);
    cx.expect_granted(&b, &next).await?;
    ensure!(convert(&a, &released, Share::Write).await?.is_none(), "a released reader was upgraded");
    cx.expect_holders(&b, &[&next]).await?;
    cx.release_held(&b, &next).await
}

async fn to_a_writer_is_not_undone_when_the_reader_asks_again(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let claim = cx.claim_of(&job, Share::Read);
    cx.expect_granted(&a, &claim).await?;
    convert(&a, &claim, Share::Write).await?.ok_or("the only reader could not upgrade")?;
    // Simulates a late request from the reader. Whatever the reply, the share must not change.
    cx.request(&a, &claim).await?;
    cx.expect_held(&b, &cx.claim_of(&job, Share::Read)).await?;
    let shown = b.inspect(&job, Space::Locks).await?;
    ensure!(shown.len() == 1 && shown[0].share.is_exclusive(), "the upgraded reader is shown as {shown:?}");
    cx.release_held(&a, &claim).await?;
    cx.expect_free(&b, &job).await
}

async fn to_a_reader_that_is_applied_late_makes_no_writer_a_reader(cx: Context) -> CaseResult {
    let (faulty, b, job) = (Faulty::new(cx.open().await?), cx.open().await?, name("job"));
    faulty.script(Call::Convert, [Disturbance::ApplyLate(cx.ttl / 2)]);
    let reader = cx.locks_on(faulty.clone()).rw_lock("job").write().await?.downgrade().await?;
    let upgraded = reader.try_upgrade().await?;
    faulty.late_calls_end().await;
    match upgraded {
        Ok(writer) => {
            cx.expect_held(&b, &cx.claim_of(&job, Share::Read)).await?;
            ensure!(writer.is_valid(), "the writer was lost: {:?}", writer.check());
            writer.release().await?;
        }
        // The upgrade may be refused while the downgrade can still be applied.
        Err(reader) => reader.release().await?,
    }
    cx.expect_free(&b, &job).await
}

async fn to_a_reader_that_is_applied_again_makes_no_writer_a_reader(cx: Context) -> CaseResult {
    let (faulty, b, job) = (Faulty::new(cx.open().await?), cx.open().await?, name("job"));
    faulty.script(Call::Convert, [Disturbance::ApplyTwice(cx.ttl / 2)]);
    let reader = cx.locks_on(faulty.clone()).rw_lock("job").write().await?.downgrade().await?;
    let writer = reader.try_upgrade().await?.ok().ok_or("the only reader could not upgrade")?;
    faulty.late_calls_end().await;
    cx.expect_held(&b, &cx.claim_of(&job, Share::Read)).await?;
    ensure!(writer.is_valid(), "the writer was lost: {:?}", writer.check());
    writer.release().await?;
    cx.expect_free(&b, &job).await
}
