//! A refusal names the blocking waiter, and an operator can evict a waiter.

use std::time::Duration;

use lock_core::{BreakMode, Claim, ClockKind, Contention, ErrorKind, Expiry, HeldBy, Locks, Offer, Share, Space};
use tokio::task::JoinHandle;

use crate::case::cases;
use crate::context::{Context, RequestOutcome, name};
use crate::ensure::{CaseResult, check, ensure};
use crate::factory::Failure;
use crate::precondition::Missed;
use crate::requirement::Requirement;
use crate::sharing::permit_of;

cases! { "waiters";
    [Requirement::DescribesWaiters] {
        refusal_names_the_holder_and_then_the_waiter,
        eviction_ends_the_wait_and_spares_the_others,
        eviction_leaves_a_granted_lease_alone,
    }
    [Requirement::DescribesWaiters, Requirement::Offers(Offer::Read)] {
        refused_reader_is_told_of_the_waiting_writer,
        eviction_of_a_writer_admits_readers,
    }
    [Requirement::DescribesWaiters, Requirement::Offers(Offer::Permits)] {
        refused_permit_is_told_of_the_smaller_limit,
        eviction_of_a_smaller_limit_admits_permits,
    }
    [Requirement::DescribesWaiters, Requirement::TimedExpiry] { tries_alone_pass_a_dead_waiter }
}

/// The store need not know which waiter it is, but must not name another.
fn expect_waiter(by: &HeldBy, waiter: &Claim) -> CaseResult {
    let is_waiter = by.waiting && !by.vacant && by.holder.is_none_or(|holder| holder == waiter.holder());
    check!(is_waiter, "the waiter {} is ahead, but the refusal says {by:?}", waiter.holder())
}

/// Waits until "job" has this many waiters, and returns the first.
async fn first_of(cx: &Context, locks: &Locks, space: Space, count: usize) -> Result<HeldBy, Failure> {
    let until = cx.clock.now().after(cx.prompt_timeout());
    loop {
        let mut waiters = locks.waiters_in(space, "job").await?;
        if waiters.len() == count {
            return Ok(waiters.remove(0));
        }
        ensure!(cx.clock.now() < until, "expected {count} waiters, but the queue has {waiters:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Evicts a waiter, and checks that its acquire ends.
async fn evict<T>(cx: &Context, locks: &Locks, seen: &HeldBy, wait: JoinHandle<lock_core::Result<T>>) -> CaseResult {
    // On a machine that stalls, the entry or the marker of its eviction can lapse.
    let late = |text: &str| Missed::Late(text.to_owned());
    let eviction = locks.break_lock("job", seen, BreakMode::Revoke).await?;
    let eviction = eviction.ok_or_else(|| late("a queued waiter was not evicted"))?;
    let is_plain = eviction.token.is_none() && eviction.free_in.is_zero();
    ensure!(is_plain && eviction.evicted.holder == seen.holder, "evicting {seen:?} returned {eviction:?}");
    let ended = tokio::time::timeout(cx.prompt_timeout(), wait).await;
    let error =
        ended.map_err(|_| late("an evicted waiter still waits"))??.err().ok_or("an evicted waiter was served")?;
    ensure!(error.kind() == ErrorKind::Contended && !error.is_retryable(), "an evicted waiter failed with {error:?}");
    let again = locks.break_lock("job", seen, BreakMode::Revoke).await?;
    check!(again.is_none(), "a waiter was evicted twice: {again:?}")
}

async fn refusal_names_the_holder_and_then_the_waiter(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let (holder, first, second) = (cx.claim(&job), cx.queueing_claim(&job), cx.queueing_claim(&job));
    cx.expect_granted(&a, &holder).await?;
    let order = cx.queue_order();
    for claim in [&first, &cx.claim(&job)] {
        let by = cx.expect_held(&b, claim).await?.by;
        ensure!(!by.waiting && by.holder == Some(holder.holder()), "the lock is held, but the refusal says {by:?}");
    }
    cx.release_held(&a, &holder).await?;
    for claim in [&cx.claim(&job), &second] {
        let by = order.check(cx.expect_held(&a, claim).await)?.by;
        // On some stores, the release itself makes the first waiter the holder.
        match a.inspect(&job, Space::Locks).await?.pop() {
            Some(now) => ensure!(!by.waiting && by.holder == now.holder, "{now:?} holds, but the refusal says {by:?}"),
            None => order.check(expect_waiter(&by, &first))?,
        }
    }
    a.release(&second, Duration::ZERO).await?;
    b.release(&first, Duration::ZERO).await?;
    Ok(())
}

async fn refused_reader_is_told_of_the_waiting_writer(cx: Context) -> CaseResult {
    expect_refusal_names_waiter(&cx, Share::Read, Share::Write).await
}

async fn refused_permit_is_told_of_the_smaller_limit(cx: Context) -> CaseResult {
    expect_refusal_names_waiter(&cx, permit_of(4), permit_of(1)).await
}

/// The holder of `shared` would admit another, but a waiter for `exclusive` is ahead.
async fn expect_refusal_names_waiter(cx: &Context, shared: Share, exclusive: Share) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let (holder, waiter) = (cx.claim_of(&job, shared), cx.queueing_claim_of(&job, exclusive));
    cx.expect_granted(&a, &holder).await?;
    let order = cx.queue_order();
    let by = cx.expect_held(&b, &waiter).await?.by;
    ensure!(!by.waiting, "the lock is held, but the refusal says {by:?}");
    for late in [cx.claim_of(&job, shared), cx.queueing_claim_of(&job, shared)] {
        let by = order.check(cx.expect_held(&a, &late).await)?.by;
        expect_waiter(&by, &waiter)?;
        a.release(&late, Duration::ZERO).await?;
    }
    b.release(&waiter, Duration::ZERO).await?;
    cx.release_held(&a, &holder).await
}

async fn eviction_ends_the_wait_and_spares_the_others(cx: Context) -> CaseResult {
    let (a, b, c) = (cx.locks().await?, cx.locks().await?, cx.locks().await?);
    let holder = a.lock("job").acquire().await?;
    let evicted = tokio::spawn(b.lock("job").acquire());
    let seen = first_of(&cx, &a, Space::Locks, 1).await?;
    let spared = tokio::spawn(c.lock("job").acquire());
    first_of(&cx, &a, Space::Locks, 2).await?;
    evict(&cx, &a, &seen, evicted).await?;
    let left = first_of(&cx, &a, Space::Locks, 1).await?;
    ensure!(left.holder != seen.holder, "the evicted waiter is still queued: {left:?}");
    holder.release().await?;
    spared.await??.release().await?;
    // The eviction ended one wait, and did not ban the process.
    b.lock("job").wait(cx.prompt_timeout()).acquire().await?.release().await?;
    Ok(())
}

async fn eviction_leaves_a_granted_lease_alone(cx: Context) -> CaseResult {
    let (a, b) = (cx.locks().await?, cx.locks().await?);
    let holder = a.lock("job").acquire().await?;
    let waiter = tokio::spawn(b.lock("job").acquire());
    let seen = first_of(&cx, &a, Space::Locks, 1).await?;
    holder.release().await?;
    let guard = waiter.await??;
    for how in [BreakMode::Revoke, BreakMode::Now] {
        let eviction = a.break_lock("job", &seen, how).await?;
        ensure!(eviction.is_none(), "a holder was evicted as a waiter: {eviction:?}");
    }
    guard.renew().await?;
    Ok(guard.release().await?)
}

async fn eviction_of_a_writer_admits_readers(cx: Context) -> CaseResult {
    let (a, b) = (cx.locks().await?, cx.locks().await?);
    let reader = a.rw_lock("job").read().await?;
    let writer = tokio::spawn(b.rw_lock("job").write());
    let seen = first_of(&cx, &a, Space::Locks, 1).await?;
    evict(&cx, &a, &seen, writer).await?;
    a.rw_lock("job").try_read().await?.ok_or("an evicted writer keeps readers out")?.release().await?;
    Ok(reader.release().await?)
}

async fn eviction_of_a_smaller_limit_admits_permits(cx: Context) -> CaseResult {
    let (a, b) = (cx.locks().await?, cx.locks().await?);
    let permit = a.semaphore("job", 4).acquire().await?;
    let waiter = tokio::spawn(b.semaphore("job", 1).acquire());
    let seen = first_of(&cx, &a, Space::Permits, 1).await?;
    evict(&cx, &a, &seen, waiter).await?;
    a.semaphore("job", 4).try_acquire().await?.ok_or("an evicted waiter keeps permits out")?.release().await?;
    Ok(permit.release().await?)
}

/// Under cron every attempt is a new process, and none of them stays to watch the dead waiter.
async fn tries_alone_pass_a_dead_waiter(cx: Context) -> CaseResult {
    let (store, job) = (cx.open().await?, name("job"));
    let holder = cx.claim(&job);
    cx.expect_granted(&store, &holder).await?;
    cx.expect_held(&store, &Claim::queueing(job.clone(), cx.ttl)).await?;
    cx.release_held(&store, &holder).await?;
    let until = cx.clock.now().after(cx.prompt_timeout());
    // Without a server clock, only a process that keeps watching can see anything expire.
    let guarantees = store.guarantees();
    let has_clock = guarantees.holder_times || guarantees.expiry != Some(Expiry::Ttl(ClockKind::BootTime));
    loop {
        let (process, claim) = (if has_clock { cx.open().await? } else { store.clone() }, cx.claim(&job));
        match cx.request(&process, &claim).await? {
            RequestOutcome::Granted(_) => return cx.release_held(&process, &claim).await,
            RequestOutcome::Held(held) => ensure!(cx.clock.now() < until, "a dead waiter stays: {:?}", held.by),
        }
        tokio::time::sleep(Contention::ENTRY_TTL / 2).await;
    }
}
