//! P8 for shares: later readers do not starve a waiting writer.

use std::time::Duration;

use lock_core::{Claim, Contention, HeldBy, LockGuard, Locks, Offer, Share};
use tokio::sync::{Barrier, mpsc};
use tokio::task::JoinHandle;

use crate::case::cases;
use crate::context::{Context, RequestOutcome, name};
use crate::ensure::{CaseResult, ensure};
use crate::factory::Failure;
use crate::precondition::Missed;
use crate::requirement::Requirement;

cases! { "marks";
    [Requirement::Offers(Offer::Read)] {
        a_waiting_writer_gets_in_although_readers_overlap_for_ever,
        a_waiting_writer_keeps_new_readers_out_also_when_nobody_holds,
        a_reader_that_asks_again_is_served_beside_a_waiting_writer,
        a_try_leaves_none,
        end_when_the_writer_gives_up,
        end_when_the_writer_is_cancelled,
        end_when_the_locks_of_the_writer_close,
        a_release_lets_every_waiting_reader_in,
    }
    [Requirement::Offers(Offer::Read), Requirement::TimedExpiry] { end_when_the_writer_dies }
    [Requirement::Offers(Offer::Read), Requirement::Queue] { a_queue_serves_readers_and_writers_in_order }
}

/// How many readers may overtake a waiting writer. Ideally none does, but on a stalled machine the writer's mark can
/// expire before it retries.
const MAX_LATE_READERS: usize = 20;

type Writer = JoinHandle<lock_core::Result<LockGuard>>;

/// Starts a writer, and returns when it waits.
async fn start_writer(locks: &Locks, ttl: Duration, limit: Duration) -> Result<Writer, Failure> {
    let (sender, mut receiver) = mpsc::unbounded_channel();
    let on_wait = move |_: &HeldBy| {
        // Only the first notification is awaited.
        let _ = sender.send(());
    };
    let writer = tokio::spawn(locks.rw_lock("job").ttl(ttl).wait(limit).on_wait(on_wait).write());
    receiver.recv().await.ok_or("the writer ended before it waited")?;
    Ok(writer)
}

async fn a_waiting_writer_gets_in_although_readers_overlap_for_ever(cx: Context) -> CaseResult {
    let (a, b) = (cx.locks().await?, cx.locks().await?);
    let readers = a.rw_lock("job");
    let mut reader = Some(readers.read().await?);
    // Without a queue, the writer polls within its TTL.
    let writer = start_writer(&b, cx.ttl, cx.long_ttl() * 4).await?;
    let mut late = 0;
    while !writer.is_finished() {
        match readers.try_read().await? {
            // A reader releases only after the next one has acquired.
            Some(next) => {
                late += 1;
                ensure!(late <= MAX_LATE_READERS, "{late} readers overtook a waiting writer");
                if let Some(before) = reader.replace(next) {
                    before.release().await?;
                }
                tokio::time::sleep(cx.ttl / 20).await;
            }
            None => match reader.take() {
                Some(last) => last.release().await?,
                None => tokio::time::sleep(cx.ttl / 100).await,
            },
        }
    }
    drop(reader);
    // Its lease is short, and may have ended on a machine that stalls.
    let _ = writer.await??.release().await;
    expect_reader_soon(&cx, &a).await
}

/// Checks that a reader gets in before a mark of the long TTL could have ended.
async fn expect_reader_soon(cx: &Context, locks: &Locks) -> CaseResult {
    let until = cx.clock.now().after(cx.prompt_timeout());
    while locks.rw_lock("job").try_read().await?.is_none() {
        ensure!(cx.clock.now() < until, "a departed writer still blocks readers");
        tokio::time::sleep(cx.ttl / 40).await;
    }
    Ok(())
}

async fn a_waiting_writer_keeps_new_readers_out_also_when_nobody_holds(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let (reader, late) = (cx.claim_of(&job, Share::Read), cx.claim_of(&job, Share::Read));
    let writer = cx.queueing_claim_of(&job, Share::Write);
    cx.expect_granted(&a, &reader).await?;
    let requested_at = cx.clock.now();
    let retry_after = cx.expect_held(&b, &writer).await?.retry_after;
    // A waiter with a ticket must take a free lock sooner than its retry interval.
    let retry_after = if cx.queue.has_tickets { retry_after.min(Contention::ENTRY_TTL) } else { retry_after };
    let beside = cx.request(&a, &late).await?;
    cx.release_held(&a, &reader).await?;
    let alone = cx.request(&a, &late).await?;
    let took = cx.clock.now().since(requested_at);
    if let (RequestOutcome::Held(_), RequestOutcome::Held(_)) = (beside, alone) {
        cx.acquire_within(&b, &writer, cx.prompt_timeout()).await?;
        cx.release_held(&b, &writer).await?;
        return cx.expect_free(&a, &job).await;
    }
    // That is acceptable only if the writer's retry was overdue.
    ensure!(
        took >= retry_after,
        "a reader overtook a writer after {took:?}, within its retry interval of {retry_after:?}"
    );
    Err(Missed::Expired(format!("two requests took {took:.0?}, and the writer's retry interval is {retry_after:?}"))
        .into())
}

async fn a_reader_that_asks_again_is_served_beside_a_waiting_writer(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let (reader, writer) = (cx.claim_of(&job, Share::Read), cx.queueing_claim_of(&job, Share::Write));
    let first = cx.expect_granted(&a, &reader).await?;
    cx.expect_held(&b, &writer).await?;
    let again = cx.expect_granted(&a, &reader).await?;
    ensure!(
        again.lease.token == first.lease.token,
        "a retry changed the token from {:?} to {:?}",
        first.lease.token,
        again.lease.token
    );
    b.release(&writer, Duration::ZERO).await?;
    cx.release_held(&a, &reader).await?;
    cx.expect_free(&b, &job).await
}

async fn a_try_leaves_none(cx: Context) -> CaseResult {
    let (a, b) = (cx.locks().await?, cx.locks().await?);
    let reader = a.rw_lock("job").read().await?;
    for _ in 0..2 {
        ensure!(b.rw_lock("job").try_write().await?.is_none(), "a writer was granted while a reader held the lock");
        ensure!(b.lock("job").try_acquire().await?.is_none(), "a lock was granted while a reader held it");
        let next = a.rw_lock("job").try_read().await?.ok_or("a failed try blocks readers")?;
        next.release().await?;
    }
    reader.release().await?;
    ensure!(a.rw_lock("job").try_read().await?.is_some(), "a failed try blocks readers of a free lock");
    Ok(())
}

async fn end_when_the_writer_gives_up(cx: Context) -> CaseResult {
    let (a, b) = (cx.locks().await?, cx.locks().await?);
    let reader = a.rw_lock("job").read().await?;
    let writer = start_writer(&b, cx.long_ttl(), cx.ttl / 4).await?;
    ensure!(writer.await?.is_err(), "a writer was granted while a reader held the lock");
    expect_reader_soon(&cx, &a).await?;
    reader.release().await?;
    Ok(())
}

async fn end_when_the_writer_is_cancelled(cx: Context) -> CaseResult {
    let (a, b) = (cx.locks().await?, cx.locks().await?);
    let reader = a.rw_lock("job").read().await?;
    start_writer(&b, cx.long_ttl(), cx.long_ttl() * 4).await?.abort();
    expect_reader_soon(&cx, &a).await?;
    reader.release().await?;
    Ok(())
}

async fn end_when_the_locks_of_the_writer_close(cx: Context) -> CaseResult {
    let (a, b) = (cx.locks().await?, cx.locks().await?);
    let reader = a.rw_lock("job").read().await?;
    let writer = start_writer(&b, cx.long_ttl(), cx.long_ttl() * 4).await?;
    b.close().await;
    ensure!(writer.await?.is_err(), "a writer was granted after its locks were closed");
    expect_reader_soon(&cx, &a).await?;
    reader.release().await?;
    Ok(())
}

async fn end_when_the_writer_dies(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let (reader, next) = (cx.claim_of(&job, Share::Read), cx.claim_of(&job, Share::Read));
    let dead = Claim::queueing(job.clone(), cx.ttl).with_share(Share::Write);
    cx.expect_granted(&a, &reader).await?;
    cx.expect_held(&b, &dead).await?;
    if cx.queue.has_tickets {
        // Without a heartbeat, its death shows only when it does not take its turn.
        cx.release_held(&a, &reader).await?;
        cx.acquire_within(&a, &next, Contention::ENTRY_TTL + cx.expiry_timeout()).await?;
        return cx.release_held(&a, &next).await;
    }
    cx.acquire_within(&a, &next, cx.ttl + cx.expiry_timeout()).await?;
    cx.release_held(&a, &next).await?;
    cx.release_held(&a, &reader).await
}

async fn a_release_lets_every_waiting_reader_in(cx: Context) -> CaseResult {
    let (a, b) = (cx.locks().await?, cx.locks().await?);
    let writer = a.rw_lock("job").write().await?;
    let all_inside = std::sync::Arc::new(Barrier::new(4));
    let mut readers = tokio::task::JoinSet::new();
    for locks in [&a, &b, &a, &b] {
        let (all_inside, reader) = (all_inside.clone(), locks.rw_lock("job").read());
        readers.spawn(async move {
            let reader = reader.await?;
            // Each holds until the others do.
            all_inside.wait().await;
            reader.release().await
        });
    }
    tokio::time::sleep(cx.ttl / 4).await;
    writer.release().await?;
    let served = async {
        while let Some(served) = readers.join_next().await {
            served??;
        }
        CaseResult::Ok(())
    };
    let served = tokio::time::timeout(cx.prompt_timeout(), served).await;
    served.map_err(|_| "four waiting readers were not all admitted soon after the writer left")?
}

async fn a_queue_serves_readers_and_writers_in_order(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let [first, second, third, fourth] = [(); 4].map(|()| cx.queueing_claim_of(&job, Share::Read));
    let writer = cx.queueing_claim_of(&job, Share::Write);
    // The readers ahead of the writer hold the lock together.
    cx.expect_granted(&a, &first).await?;
    cx.expect_granted(&b, &second).await?;
    let order = cx.queue_order();
    cx.expect_held(&a, &writer).await?;
    order.check(cx.expect_held(&b, &third).await)?;
    order.check(cx.expect_held(&a, &fourth).await)?;
    cx.release_held(&a, &first).await?;
    cx.expect_held(&a, &writer).await?;
    order.check(cx.expect_held(&b, &third).await)?;
    cx.release_held(&b, &second).await?;
    order.check(cx.expect_held(&b, &third).await)?;
    cx.acquire_within(&a, &writer, cx.prompt_timeout()).await?;
    cx.expect_held(&a, &fourth).await?;
    cx.release_held(&a, &writer).await?;
    cx.acquire_within(&a, &fourth, cx.prompt_timeout()).await?;
    cx.acquire_within(&b, &third, cx.prompt_timeout()).await?;
    cx.expect_holders(&b, &[&third, &fourth]).await?;
    cx.release_held(&b, &third).await?;
    cx.release_held(&a, &fourth).await?;
    cx.expect_free(&a, &job).await
}
