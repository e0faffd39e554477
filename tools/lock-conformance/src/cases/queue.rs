//! A store's queue orders locks, readers and permits, and skips dead waiters.

use std::sync::Arc;
use std::time::Duration;

use lock_core::testing::{Call, Faulty};
use lock_core::{Contention, ErrorKind, HeldBy, LockStore, Locks, Offer, Share, Space};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::case::cases;
use crate::context::{Context, name};
use crate::ensure::{CaseResult, check, ensure};
use crate::precondition::Missed;
use crate::requirement::Requirement;
use crate::sharing::permit_of;

cases! { "queue";
    [Requirement::Queue] {
        shows_its_waiters_in_order,
        a_holder_that_comes_back_goes_to_the_end,
        a_cancelled_waiter_leaves_it,
    }
    [Requirement::Queue, Requirement::Offers(Offer::Permits)] {
        serves_permits_in_order,
        a_smaller_limit_is_not_overtaken,
    }
    [Requirement::Queue, Requirement::Offers(Offer::Read)] { a_writer_does_not_block_the_readers_ahead_of_it }
    [Requirement::Queue, Requirement::Offers(Offer::Downgrade)] { a_downgrade_lets_no_reader_past_a_writer }
    [Requirement::LeasedEntries] {
        dead_waiters_are_passed_whatever_their_ttl,
        a_paused_waiter_is_passed_and_served_later,
        a_live_waiter_keeps_its_place_beyond_the_entry_ttl,
        a_crowd_of_one_handle_takes_few_places_and_is_served,
        the_vote_of_a_quorum_takes_no_place,
    }
}

/// Acquires and releases "job" past waiters that are gone, in far less than their TTL.
async fn expect_passed(locks: &Locks) -> CaseResult {
    match locks.lock("job").wait(Contention::ENTRY_TTL * 4).acquire().await {
        // Removing tickets takes several calls, which a stalled machine delays.
        Err(error) if error.kind() == ErrorKind::Contended => Err(Missed::Late(error.to_string()).into()),
        acquired => Ok(acquired?.release().await?),
    }
}

/// Returns an `on_wait` callback, and a receiver that gets a message for each call.
fn reporter() -> (impl Fn(&HeldBy) + Clone + Send + Sync + 'static, mpsc::UnboundedReceiver<()>) {
    let (sender, receiver) = mpsc::unbounded_channel();
    (move |_: &HeldBy| _ = sender.send(()), receiver)
}

/// Waits until the queue of "job" has a length that `is_expected`.
async fn await_length(cx: &Context, store: &Arc<dyn LockStore>, is_expected: fn(usize) -> bool) -> CaseResult {
    let until = cx.clock.now().after(cx.prompt_timeout());
    loop {
        let length = store.waiters(&name("job"), Space::Locks).await?.len();
        if is_expected(length) {
            return Ok(());
        }
        ensure!(cx.clock.now() < until, "the queue still has {length} entries");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn shows_its_waiters_in_order(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let (holder, second, third) = (cx.claim(&job), cx.queueing_claim(&job), cx.queueing_claim(&job));
    cx.expect_granted(&a, &holder).await?;
    let order = cx.queue_order();
    cx.expect_held(&b, &second).await?;
    cx.expect_held(&a, &third).await?;
    let waiters = b.waiters(&job, Space::Locks).await?;
    let shown: Vec<_> = waiters.iter().map(|by| (by.holder, by.ahead)).collect();
    order.check(check!(
        shown == [(Some(second.holder()), Some(1)), (Some(third.holder()), Some(2))],
        "unexpected waiters: {waiters:?}"
    ))?;
    cx.expect_holders(&b, &[&holder]).await?;
    let listed = b.list(Space::Locks, None, 10).await?;
    ensure!(matches!(&listed[..], [(_, holders)] if holders.len() == 1), "waiters are listed as holders: {listed:?}");
    cx.release_held(&a, &holder).await?;
    cx.acquire_within(&b, &second, cx.prompt_timeout()).await?;
    let waiters = a.waiters(&job, Space::Locks).await?;
    ensure!(waiters.iter().all(|by| by.holder == Some(third.holder())), "a holder is shown as a waiter: {waiters:?}");
    a.release(&third, Duration::ZERO).await?;
    cx.release_held(&b, &second).await
}

async fn a_holder_that_comes_back_goes_to_the_end(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let [holder, waiter, again] = [(); 3].map(|()| cx.queueing_claim(&job));
    cx.expect_granted(&a, &holder).await?;
    let order = cx.queue_order();
    cx.expect_held(&b, &waiter).await?;
    cx.release_held(&a, &holder).await?;
    order.check(cx.expect_held(&a, &again).await)?;
    cx.acquire_within(&b, &waiter, cx.prompt_timeout()).await?;
    cx.release_held(&b, &waiter).await?;
    cx.acquire_within(&a, &again, cx.prompt_timeout()).await?;
    cx.release_held(&a, &again).await?;
    cx.expect_free(&b, &job).await
}

async fn a_cancelled_waiter_leaves_it(cx: Context) -> CaseResult {
    let (a, b, store) = (cx.locks().await?, cx.locks().await?, cx.open().await?);
    let holder = a.lock("job").acquire().await?;
    let waiter = tokio::spawn(b.lock("job").acquire());
    await_length(&cx, &store, |length| length == 1).await?;
    waiter.abort();
    let _ = waiter.await;
    // Closing waits for the withdrawal, so the entry has not merely lapsed.
    b.close().await;
    let waiters = store.waiters(&name("job"), Space::Locks).await?;
    ensure!(waiters.is_empty(), "a cancelled waiter is still queued: {waiters:?}");
    holder.release().await?;
    cx.expect_free(&store, &name("job")).await
}

async fn serves_permits_in_order(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let holders = cx.expect_all_granted(&a, &job, &[permit_of(2); 2]).await?;
    let [third, fourth] = [(); 2].map(|()| cx.queueing_claim_of(&job, permit_of(2)));
    let order = cx.queue_order();
    cx.expect_held(&b, &third).await?;
    cx.expect_held(&a, &fourth).await?;
    cx.release_held(&a, &holders[0]).await?;
    order.check(cx.expect_held(&a, &fourth).await)?;
    order.check(cx.expect_held(&a, &cx.claim_of(&job, permit_of(2))).await)?;
    cx.release_held(&a, &holders[1]).await?;
    // There is room for both now, so the later one need not wait for the earlier one to retry.
    cx.acquire_within(&a, &fourth, cx.prompt_timeout()).await?;
    cx.acquire_within(&b, &third, cx.prompt_timeout()).await?;
    cx.release_held(&a, &fourth).await?;
    cx.release_held(&b, &third).await?;
    cx.expect_unshared(&a, &job, Space::Permits).await
}

async fn a_smaller_limit_is_not_overtaken(cx: Context) -> CaseResult {
    let (a, b) = (cx.open().await?, cx.open().await?);
    for limit in [1, 2] {
        let job = name(&format!("job-{limit}"));
        let holders = cx.expect_all_granted(&a, &job, &[permit_of(4); 2]).await?;
        let (small, late) = (cx.queueing_claim_of(&job, permit_of(limit)), cx.queueing_claim_of(&job, permit_of(4)));
        let order = cx.queue_order();
        cx.expect_held(&b, &small).await?;
        order.check(cx.expect_held(&a, &late).await)?;
        for holder in &holders {
            cx.release_held(&a, holder).await?;
        }
        cx.acquire_within(&b, &small, cx.prompt_timeout()).await?;
        cx.release_held(&b, &small).await?;
        cx.acquire_within(&a, &late, cx.prompt_timeout()).await?;
        cx.release_held(&a, &late).await?;
    }
    Ok(())
}

/// A writer's mark keeps readers out. If it applied to those ahead of the writer, each would wait for the other.
async fn a_writer_does_not_block_the_readers_ahead_of_it(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let shares = [Share::Write, Share::Read, Share::Read, Share::Write];
    let [holder, first, second, writer] = shares.map(|share| cx.queueing_claim_of(&job, share));
    cx.expect_granted(&a, &holder).await?;
    let order = cx.queue_order();
    cx.expect_held(&b, &first).await?;
    cx.expect_held(&b, &second).await?;
    cx.release_held(&a, &holder).await?;
    cx.acquire_within(&b, &first, cx.prompt_timeout()).await?;
    cx.expect_held(&a, &writer).await?;
    order.check(cx.expect_granted(&b, &second).await)?;
    cx.release_held(&b, &first).await?;
    cx.release_held(&b, &second).await?;
    cx.acquire_within(&a, &writer, cx.prompt_timeout()).await?;
    cx.release_held(&a, &writer).await
}

async fn a_downgrade_lets_no_reader_past_a_writer(cx: Context) -> CaseResult {
    let (a, b) = (cx.locks().await?, cx.locks().await?);
    let holder = a.rw_lock("job").write().await?;
    let (on_wait, mut waits) = reporter();
    let order = cx.queue_order();
    let writer = tokio::spawn(b.rw_lock("job").on_wait(on_wait).write());
    waits.recv().await;
    let reader = holder.downgrade().await?;
    order.check(check!(a.rw_lock("job").try_read().await?.is_none(), "a reader overtook a waiting writer"))?;
    reader.release().await?;
    writer.await??.release().await?;
    Ok(())
}

async fn dead_waiters_are_passed_whatever_their_ttl(cx: Context) -> CaseResult {
    let (store, locks, job) = (cx.open().await?, cx.locks().await?, name("job"));
    let holder = cx.claim(&job);
    cx.expect_granted(&store, &holder).await?;
    for _ in 0..8 {
        cx.expect_held(&store, &cx.queueing_claim(&job)).await?;
    }
    cx.release_held(&store, &holder).await?;
    // The limit is less than one entry's TTL for each of them.
    expect_passed(&locks).await?;
    cx.expect_free(&store, &job).await
}

async fn a_paused_waiter_is_passed_and_served_later(cx: Context) -> CaseResult {
    let (a, b) = (cx.locks().await?, cx.locks().await?);
    let holder = a.lock("job").acquire().await?;
    let (on_wait, mut waits) = reporter();
    let mut paused = Box::pin(b.lock("job").on_wait(on_wait).acquire());
    tokio::select! {
        _ = waits.recv() => {}
        early = &mut paused => return Err(format!("the waiter did not wait: {early:?}").into()),
    }
    holder.release().await?;
    expect_passed(&a).await?;
    paused.await?.release().await?;
    Ok(())
}

async fn a_live_waiter_keeps_its_place_beyond_the_entry_ttl(cx: Context) -> CaseResult {
    let counted = Faulty::new(cx.open().await?);
    let (a, b) = (cx.locks().await?, cx.locks_on(counted.clone()));
    let holder = a.lock("job").acquire().await?;
    let (on_wait, mut waits) = reporter();
    let mut sampled = cx.clock.now();
    // The waiter's last two requests were sent after these times. The earlier one has been answered.
    let (mut answered, mut last, mut requests) = (sampled, sampled, 0);
    let waiter = tokio::spawn(b.lock("job").on_wait(on_wait).acquire());
    waits.recv().await;
    let end = cx.clock.now().after(Contention::ENTRY_TTL * 5 / 4);
    while sampled < end {
        tokio::time::sleep(Duration::from_millis(20)).await;
        let (now, calls) = (cx.clock.now(), counted.calls(Call::Request));
        if calls > requests {
            (answered, last, requests) = (last, sampled, calls);
        }
        sampled = now;
    }
    // A ticket is not extended. Its time starts when the lock becomes free.
    let start = if cx.queue.has_tickets { cx.clock.now() } else { answered };
    holder.release().await?;
    if a.lock("job").try_acquire().await?.is_some() {
        let age = cx.clock.now().since(start);
        ensure!(age >= Contention::ENTRY_TTL, "a newcomer overtook a waiter whose entry was {age:.0?} old");
        return Err(Missed::Late(format!("a waiter's entry was not extended for {age:.0?}")).into());
    }
    waiter.await??.release().await?;
    Ok(())
}

async fn a_crowd_of_one_handle_takes_few_places_and_is_served(cx: Context) -> CaseResult {
    let (locks, store) = (cx.locks().await?, cx.open().await?);
    let holder = locks.lock("job").acquire().await?;
    let mut crowd = JoinSet::new();
    let mut reports = Vec::new();
    for _ in 0..80 {
        let (on_wait, waits) = reporter();
        let lock = locks.lock("job").on_wait(on_wait);
        crowd.spawn(async move { lock.acquire().await?.release().await });
        reports.push(waits);
    }
    for mut waits in reports {
        waits.recv().await;
    }
    await_length(&cx, &store, |length| (1..=64).contains(&length)).await?;
    holder.release().await?;
    while let Some(served) = crowd.join_next().await {
        served??;
    }
    Ok(())
}

async fn the_vote_of_a_quorum_takes_no_place(cx: Context) -> CaseResult {
    let (store, job) = (cx.open().await?, name("job"));
    let holder = cx.claim(&job);
    cx.expect_granted(&store, &holder).await?;
    cx.expect_held(&store, &cx.queueing_claim(&job).for_member(false)).await?;
    cx.release_held(&store, &holder).await?;
    cx.expect_free(&store, &job).await
}
