//! P3: a waiter that leaves the queue does not let the next one in beside the holder.
//!
//! A store that watches only the entry ahead sees the same event for a withdrawal as for a release.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{LockName, LockStore, Offer, Share};

use crate::case::cases;
use crate::context::{Context, name};
use crate::ensure::CaseResult;
use crate::requirement::Requirement;
use crate::sharing::permit_of;

cases! { "withdrawal";
    [Requirement::Queue] { admits_nobody_beside_a_holder }
    [Requirement::Queue, Requirement::Offers(Offer::Read)] {
        admits_no_reader_beside_a_writer,
        admits_no_writer_beside_a_reader,
    }
    [Requirement::Queue, Requirement::Offers(Offer::Permits)] { admits_nobody_to_a_full_semaphore }
}

/// The shares of the holders, and of two waiters in queue order.
struct Shares {
    held: &'static [Share],
    leaving: Share,
    staying: Share,
}

/// The handles of the same claims.
struct Handles<'a> {
    holding: &'a Arc<dyn LockStore>,
    leaving: &'a Arc<dyn LockStore>,
    staying: &'a Arc<dyn LockStore>,
}

async fn admits_nobody_beside_a_holder(cx: Context) -> CaseResult {
    on_one_handle_and_on_two(cx, Shares { held: &[Share::Lock], leaving: Share::Lock, staying: Share::Lock }).await
}

async fn admits_no_reader_beside_a_writer(cx: Context) -> CaseResult {
    on_one_handle_and_on_two(cx, Shares { held: &[Share::Write], leaving: Share::Write, staying: Share::Read }).await
}

async fn admits_no_writer_beside_a_reader(cx: Context) -> CaseResult {
    on_one_handle_and_on_two(cx, Shares { held: &[Share::Read], leaving: Share::Write, staying: Share::Write }).await
}

async fn admits_nobody_to_a_full_semaphore(cx: Context) -> CaseResult {
    const PERMIT: Share = permit_of(2);
    on_one_handle_and_on_two(cx, Shares { held: &[PERMIT; 2], leaving: PERMIT, staying: PERMIT }).await
}

/// A store may take a shortcut between claims of one handle, or after a wait.
async fn on_one_handle_and_on_two(cx: Context, shares: Shares) -> CaseResult {
    let (a, b) = (cx.open().await?, cx.open().await?);
    for (arrangement, handles) in [
        ("one-handle", Handles { holding: &a, leaving: &a, staying: &a }),
        ("holder-apart", Handles { holding: &a, leaving: &b, staying: &b }),
        ("waiters-apart", Handles { holding: &a, leaving: &a, staying: &b }),
    ] {
        for (step, waits) in [("without-wait", false), ("with-wait", true)] {
            withdraw_ahead(&cx, &name(&format!("{arrangement}/{step}")), &shares, &handles, waits).await?;
        }
    }
    Ok(())
}

async fn withdraw_ahead(cx: &Context, job: &LockName, shares: &Shares, on: &Handles<'_>, waits: bool) -> CaseResult {
    let holders = cx.expect_all_granted(on.holding, job, shares.held).await?;
    let leaving = cx.queueing_claim_of(job, shares.leaving);
    let staying = cx.queueing_claim_of(job, shares.staying);
    cx.expect_held(on.leaving, &leaving).await?;
    let held = cx.expect_held(on.staying, &staying).await?;

    if waits {
        // A wait may fail or never end. Only the request after it counts.
        let wait = tokio::time::timeout(cx.ttl / 5, on.staying.wait(&staying, &held));
        let withdraw = async {
            // The contract does not show when a wait has begun to watch.
            tokio::time::sleep(cx.ttl / 20).await;
            on.leaving.release(&leaving, Duration::ZERO).await
        };
        let (_, withdrawn) = tokio::join!(wait, withdraw);
        withdrawn?;
    } else {
        on.leaving.release(&leaving, Duration::ZERO).await?;
    }

    // The second request relies on what the first one has learnt about the queue.
    for _ in 0..2 {
        cx.while_valid(&holders[0], cx.expect_held(on.staying, &staying).await)?;
    }
    for holder in &holders {
        cx.release_held(on.holding, holder).await?;
    }
    cx.acquire_within(on.staying, &staying, cx.prompt_timeout()).await?;
    cx.release_held(on.staying, &staying).await
}
