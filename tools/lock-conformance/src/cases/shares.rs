//! The limit rule for readers: they share a name with each other, but never with a writer.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use lock_core::{BreakMode, Fault, Offer, ReleaseOutcome, RenewalBatch, RenewalOutcome, Share, Space};

use crate::case::cases;
use crate::context::{Context, name};
use crate::ensure::{CaseResult, check, ensure};
use crate::requirement::Requirement;

cases! { "shares";
    [Requirement::Offers(Offer::Read)] {
        two_readers_hold_at_once,
        a_reader_and_a_writer_exclude_each_other,
        a_reader_and_a_plain_lock_exclude_each_other,
        a_refusal_names_the_share_in_the_way,
        a_reader_that_asks_again_has_the_same_lease_and_is_counted_once,
        releasing_one_reader_keeps_the_others,
        releasing_one_of_two_readers_admits_no_waiting_writer,
        a_stranger_releases_no_reader,
        breaking_evicts_the_one_reader_that_was_seen,
        a_list_shows_every_holder,
        trying_beside_readers_writes_nothing,
        of_many_that_ask_at_once_none_exclude_each_other,
        readers_and_writers_of_many_tasks_never_meet,
    }
    [Requirement::Offers(Offer::Read), Requirement::TimedExpiry] { the_end_of_one_reader_ends_no_other }
    [Requirement::Offers(Offer::Read), Requirement::TtlPerLease] {
        a_renewal_of_one_reader_renews_no_other,
        a_stranger_renews_no_reader,
        a_batch_renews_only_the_readers_that_hold,
        a_short_reader_ends_alone_and_is_not_renewed,
        a_revoked_reader_is_not_renewed_but_keeps_writers_out,
    }
    [Requirement::Offers(Offer::Read), Requirement::RecordsSurvive(Fault::Crash)] { readers_survive_a_crash }
}

async fn two_readers_hold_at_once(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let (one, other) = (cx.claim_of(&job, Share::Read), cx.claim_of(&job, Share::Read));
    cx.expect_granted(&a, &one).await?;
    cx.expect_granted(&b, &other).await?;
    for handle in [&a, &b, &cx.open().await?] {
        cx.expect_holders(handle, &[&one, &other]).await?;
    }
    cx.release_held(&b, &other).await?;
    cx.release_held(&a, &one).await?;
    cx.expect_free(&a, &job).await
}

async fn a_reader_and_a_writer_exclude_each_other(cx: Context) -> CaseResult {
    expect_exclusion(cx, Share::Write).await
}

async fn a_reader_and_a_plain_lock_exclude_each_other(cx: Context) -> CaseResult {
    expect_exclusion(cx, Share::Lock).await
}

/// Checks that a reader and this share exclude each other.
async fn expect_exclusion(cx: Context, exclusive: Share) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    for (first, second) in [(Share::Read, exclusive), (exclusive, Share::Read)] {
        let holder = cx.claim_of(&job, first);
        cx.expect_granted(&a, &holder).await?;
        for handle in [&a, &b] {
            cx.expect_held(handle, &cx.claim_of(&job, second)).await?;
        }
        cx.expect_holders(&b, &[&holder]).await?;
        cx.release_held(&a, &holder).await?;
    }
    cx.expect_free(&b, &job).await
}

async fn a_refusal_names_the_share_in_the_way(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    for share in [Share::Read, Share::Write] {
        let holder = cx.claim_of(&job, share);
        cx.expect_granted(&a, &holder).await?;
        let by = cx.expect_held(&b, &cx.claim_of(&job, Share::Write)).await?.by;
        let is_right = by.share.is_exclusive() == share.is_exclusive();
        ensure!(is_right, "the lock is held for {share}, but the refusal reports {}: {by:?}", by.share);
        cx.release_held(&a, &holder).await?;
    }
    Ok(())
}

async fn a_reader_that_asks_again_has_the_same_lease_and_is_counted_once(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let (one, other) = (cx.claim_of(&job, Share::Read), cx.claim_of(&job, Share::Read));
    let first = cx.expect_granted(&a, &one).await?;
    cx.expect_granted(&b, &other).await?;
    let again = cx.expect_granted(&a, &one).await?;
    ensure!(
        again.lease.token == first.lease.token,
        "a retry changed the token from {:?} to {:?}",
        first.lease.token,
        again.lease.token
    );
    cx.expect_holders(&b, &[&one, &other]).await?;
    cx.release_held(&b, &other).await?;
    cx.release_held(&a, &one).await?;
    cx.expect_free(&b, &job).await
}

async fn releasing_one_reader_keeps_the_others(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let readers = cx.expect_all_granted(&a, &job, &[Share::Read; 3]).await?;
    cx.release_held(&a, &readers[1]).await?;
    cx.expect_holders(&b, &[&readers[0], &readers[2]]).await?;
    cx.release_held(&a, &readers[0]).await?;
    cx.expect_holders(&b, &[&readers[2]]).await?;
    cx.expect_held(&b, &cx.claim_of(&job, Share::Write)).await?;
    cx.release_held(&a, &readers[2]).await?;
    cx.expect_free(&b, &job).await
}

async fn releasing_one_of_two_readers_admits_no_waiting_writer(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let (first, second) = (cx.claim_of(&job, Share::Read), cx.claim_of(&job, Share::Read));
    cx.expect_granted(&b, &first).await?;
    cx.expect_granted(&a, &second).await?;
    let writer = cx.queueing_claim_of(&job, Share::Write);
    cx.expect_held(&a, &writer).await?;
    cx.release_held(&a, &second).await?;
    cx.expect_held(&a, &writer).await?;
    cx.release_held(&b, &first).await
}

async fn a_stranger_releases_no_reader(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let readers = cx.expect_all_granted(&a, &job, &[Share::Read; 2]).await?;
    for share in [Share::Read, Share::Write] {
        let found = b.release(&cx.claim_of(&job, share), Duration::ZERO).await?;
        ensure!(found == ReleaseOutcome::NotHeld, "a non-holder's release returned {found:?}");
    }
    cx.expect_holders(&b, &[&readers[0], &readers[1]]).await?;
    cx.expect_held(&b, &cx.claim_of(&job, Share::Write)).await?;
    Ok(())
}

async fn breaking_evicts_the_one_reader_that_was_seen(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let readers = cx.expect_all_granted(&a, &job, &[Share::Read; 3]).await?;
    let seen = cx.expect_holders(&b, &[&readers[0], &readers[1], &readers[2]]).await?;
    let broken = b.break_lock(&job, &seen[1], BreakMode::Now).await?.ok_or("the observed reader was not evicted")?;
    ensure!(broken.evicted.holder == Some(readers[1].holder()), "another was evicted: {broken:?}");
    cx.expect_holders(&a, &[&readers[0], &readers[2]]).await?;
    let found = a.release(&readers[1], Duration::ZERO).await?;
    ensure!(found == ReleaseOutcome::NotHeld, "an evicted reader's release returned {found:?}");
    ensure!(b.break_lock(&job, &seen[1], BreakMode::Now).await?.is_none(), "the same reader was evicted twice");
    cx.expect_held(&b, &cx.claim_of(&job, Share::Write)).await?;
    cx.release_held(&a, &readers[0]).await?;
    cx.release_held(&a, &readers[2]).await?;
    cx.expect_free(&b, &job).await
}

async fn a_list_shows_every_holder(cx: Context) -> CaseResult {
    let (a, b) = (cx.open().await?, cx.open().await?);
    let readers = cx.expect_all_granted(&a, &name("read"), &[Share::Read; 3]).await?;
    let writer = cx.claim_of(&name("write"), Share::Write);
    cx.expect_granted(&a, &writer).await?;
    let listed = b.list(Space::Locks, None, 10).await?;
    let names: Vec<_> = listed.iter().map(|(name, by)| (name.as_str(), by.len())).collect();
    ensure!(names == [("read", 3), ("write", 1)], "three readers and a writer are listed as {names:?}");
    let holders: Vec<_> = listed[0].1.iter().map(|by| (by.holder, by.share)).collect();
    for reader in &readers {
        let is_listed = holders.contains(&(Some(reader.holder()), Share::Read));
        ensure!(is_listed, "a reader is missing in the list: {holders:?}");
    }
    ensure!(listed[1].1[0].share.is_exclusive(), "a writer is listed with {}", listed[1].1[0].share);
    Ok(())
}

async fn trying_beside_readers_writes_nothing(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let first = cx.claim_of(&job, Share::Read);
    cx.expect_granted(&a, &first).await?;
    for share in [Share::Write, Share::Lock] {
        cx.expect_held(&b, &cx.claim_of(&job, share)).await?;
    }
    let second = cx.claim_of(&job, Share::Read);
    cx.expect_granted(&a, &second).await?;
    cx.release_held(&a, &first).await?;
    cx.expect_holders(&b, &[&second]).await?;
    cx.release_held(&a, &second).await?;
    cx.expect_free(&b, &job).await
}

async fn of_many_that_ask_at_once_none_exclude_each_other(cx: Context) -> CaseResult {
    let handles = [cx.open().await?, cx.open().await?, cx.open().await?];
    let cx = Arc::new(cx);
    for round in 0..6 {
        let job = name(&format!("job/{round}"));
        let share = |i: u32| if i % 4 == round % 4 { Share::Write } else { Share::Read };
        let claims = (0..12).map(|i| cx.claim_of(&job, share(i))).collect();
        let granted = cx.request_at_once(&handles, claims).await?;
        let shares: Vec<Share> = granted.iter().map(lock_core::Claim::share).collect();
        let is_compatible = shares.len() < 2 || shares.iter().all(|share| *share == Share::Read);
        ensure!(is_compatible, "conflicting shares were granted to 12 concurrent requests: {shares:?}");
    }
    Ok(())
}

async fn readers_and_writers_of_many_tasks_never_meet(cx: Context) -> CaseResult {
    // A writer counts as more than all readers.
    const WRITER: i64 = 1000;
    let inside = Arc::new(AtomicI64::new(0));
    let mut tasks = tokio::task::JoinSet::new();
    for _ in 0..3 {
        let lock = cx.locks().await?.rw_lock("job");
        for task in 0..3 {
            let (lock, inside) = (lock.clone(), inside.clone());
            tasks.spawn(async move {
                for round in 0..3 {
                    if (task + round) % 3 == 0 {
                        let writer = lock.write().await?;
                        let others = inside.fetch_add(WRITER, Ordering::SeqCst);
                        ensure!(
                            others == 0,
                            "a writer overlapped with {} writers and {} readers",
                            others / WRITER,
                            others % WRITER
                        );
                        tokio::task::yield_now().await;
                        inside.fetch_sub(WRITER, Ordering::SeqCst);
                        writer.release().await?;
                    } else {
                        let reader = lock.read().await?;
                        let others = inside.fetch_add(1, Ordering::SeqCst);
                        ensure!(others < WRITER, "a reader overlapped with a writer");
                        tokio::task::yield_now().await;
                        inside.fetch_sub(1, Ordering::SeqCst);
                        reader.release().await?;
                    }
                }
                CaseResult::Ok(())
            });
        }
    }
    while let Some(done) = tasks.join_next().await {
        done??;
    }
    Ok(())
}

async fn the_end_of_one_reader_ends_no_other(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let (brief, long) = (cx.short_claim_of(&job, Share::Read), cx.claim_of(&job, Share::Read));
    let granted = cx.expect_granted(&a, &brief).await?;
    cx.expect_granted(&a, &long).await?;
    let limit = granted.sent.after(granted.lease.ttl).after(cx.expiry_timeout());
    while b.inspect(&job, Space::Locks).await?.len() > 1 {
        ensure!(cx.clock.now() < limit, "a reader whose lease ended is still shown");
        tokio::time::sleep(cx.ttl / 20).await;
    }
    ensure!(cx.clock.now() >= granted.valid_until, "a reader with a valid lease is no longer shown");
    cx.expect_holders(&b, &[&long]).await?;
    cx.expect_held(&b, &cx.claim_of(&job, Share::Write)).await?;
    cx.release_held(&a, &long).await?;
    cx.expect_free(&b, &job).await
}

async fn a_renewal_of_one_reader_renews_no_other(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let (renewed, other) = (cx.short_claim_of(&job, Share::Read), cx.short_claim_of(&job, Share::Read));
    cx.expect_granted(&a, &renewed).await?;
    let granted = cx.expect_granted(&a, &other).await?;
    let limit = granted.sent.after(granted.lease.ttl).after(cx.expiry_timeout());
    while b.inspect(&job, Space::Locks).await?.len() > 1 {
        ensure!(cx.clock.now() < limit, "renewing one reader extended another");
        let (_, answer) = cx.renew(&a, &renewed).await?;
        cx.while_valid(&renewed, check!(answer != RenewalOutcome::NotHeld, "the renewal of a reader was refused"))?;
        tokio::time::sleep(cx.ttl / 10).await;
    }
    cx.expect_holders(&b, &[&renewed]).await?;
    cx.release_held(&a, &renewed).await
}

async fn a_stranger_renews_no_reader(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let reader = cx.claim_of(&job, Share::Read);
    cx.expect_granted(&a, &reader).await?;
    for share in [Share::Read, Share::Write] {
        let (_, answer) = cx.renew(&b, &cx.claim_of(&job, share)).await?;
        ensure!(answer == RenewalOutcome::NotHeld, "a non-holder's renewal returned {answer:?}");
    }
    cx.expect_holders(&b, &[&reader]).await?;
    cx.release_held(&a, &reader).await
}

async fn a_batch_renews_only_the_readers_that_hold(cx: Context) -> CaseResult {
    let (store, job) = (cx.open().await?, name("job"));
    let readers = cx.expect_all_granted(&store, &job, &[Share::Read; 3]).await?;
    cx.release_held(&store, &readers[1]).await?;
    let batch = RenewalBatch::new(&cx.clock, readers.iter().cloned());
    store.renew(&batch).await?;
    for (entry, is_held) in batch.iter().zip([true, false, true]) {
        let answer = entry.outcome().ok_or("a reader's renewal was not answered")?;
        ensure!((answer != RenewalOutcome::NotHeld) == is_held, "held: {is_held}, but the renewal returned {answer:?}");
    }
    Ok(())
}

async fn a_short_reader_ends_alone_and_is_not_renewed(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let (long, brief) = (cx.claim_of(&job, Share::Read), cx.short_claim_of(&job, Share::Read));
    cx.expect_granted(&a, &long).await?;
    // It comes last, so that a store that keeps one expiry for the name would take this one.
    let granted = cx.expect_granted(&a, &brief).await?;
    let limit = granted.sent.after(granted.lease.ttl).after(cx.expiry_timeout());
    while b.inspect(&job, Space::Locks).await?.len() > 1 {
        ensure!(cx.clock.now() < limit, "a reader whose lease ended is still shown");
        tokio::time::sleep(cx.ttl / 20).await;
    }
    let (_, answer) = cx.renew(&a, &brief).await?;
    ensure!(answer == RenewalOutcome::NotHeld, "renewing an expired reader returned {answer:?}");
    cx.while_valid(&long, cx.expect_held(&b, &cx.claim(&job)).await)?;
    Ok(())
}

async fn a_revoked_reader_is_not_renewed_but_keeps_writers_out(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let reader = cx.claim_of(&job, Share::Read);
    cx.expect_granted(&a, &reader).await?;
    let seen = cx.expect_holder(&b, &reader).await?;
    b.break_lock(&job, &seen, BreakMode::Revoke).await?.ok_or("the observed reader was not evicted")?;
    cx.while_valid(&reader, cx.expect_held(&b, &cx.claim(&job)).await)?;
    let (_, answer) = cx.renew(&a, &reader).await?;
    ensure!(answer == RenewalOutcome::NotHeld, "renewing a revoked reader returned {answer:?}");
    Ok(())
}

async fn readers_survive_a_crash(cx: Context) -> CaseResult {
    let job = name("job");
    let (one, other) = (cx.claim_of(&job, Share::Read), cx.claim_of(&job, Share::Read));
    let store = cx.open().await?;
    let valid_until = cx.expect_granted(&store, &one).await?.valid_until;
    cx.expect_granted(&store, &other).await?;
    cx.deployment().inflict(Fault::Crash).await?;
    let store = cx.open().await?;
    let refused = cx.expect_held(&store, &cx.claim_of(&job, Share::Write)).await;
    // The leases may have expired during the fault.
    if cx.clock.now() < valid_until {
        refused?;
        cx.expect_holders(&store, &[&one, &other]).await?;
    }
    Ok(())
}
