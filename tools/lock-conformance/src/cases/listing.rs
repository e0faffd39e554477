//! P7: a listing has every name that was held throughout, and a short page is the last one.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use lock_core::{HeldBy, LockName, LockStore, Offer, Share, Space};

use crate::case::cases;
use crate::context::{Context, name};
use crate::ensure::{CaseResult, ensure};
use crate::factory::Failure;
use crate::requirement::Requirement;
use crate::sharing::permit_of;

cases! { "listing";
    [] { of_locks_is_complete_while_others_come_and_go }
    [Requirement::Offers(Offer::Permits)] { of_permits_is_complete_while_others_come_and_go }
}

/// The number of names that are held throughout. As many others come and go, one before each.
const NAMES: usize = 6;
const PAGE_SIZE: usize = 2;
const ROUNDS: usize = 5;
/// Lets a store without I/O alternate between the listing and the changes, also in paused time.
const PAUSE: Duration = Duration::from_millis(1);

async fn of_locks_is_complete_while_others_come_and_go(cx: Context) -> CaseResult {
    expect_complete_listings(&cx, Share::Lock).await
}

async fn of_permits_is_complete_while_others_come_and_go(cx: Context) -> CaseResult {
    expect_complete_listings(&cx, permit_of(2)).await
}

async fn expect_complete_listings(cx: &Context, share: Share) -> CaseResult {
    let (writer, reader) = (cx.open().await?, cx.open().await?);
    let mut kept = Vec::new();
    for number in 0..NAMES {
        let claim = cx.claim_of(&name(&format!("job/{number}/kept")), share);
        cx.expect_granted(&writer, &claim).await?;
        kept.push(claim);
    }
    let names: Vec<_> = kept.iter().map(|claim| claim.name().clone()).collect();
    let is_done = AtomicBool::new(false);
    let changing = async {
        let changed = come_and_go(cx, &writer, share).await;
        is_done.store(true, Ordering::Relaxed);
        changed
    };
    let listing = async {
        while !is_done.load(Ordering::Relaxed) {
            expect_listed(cx, &reader, share.space(), &names).await?;
            tokio::time::sleep(PAUSE).await;
        }
        CaseResult::Ok(())
    };
    let (changed, listed) = tokio::join!(changing, listing);
    changed?;
    cx.while_valid(&kept[0], listed)
}

/// Acquires and releases names that sort between the kept ones.
async fn come_and_go(cx: &Context, store: &Arc<dyn LockStore>, share: Share) -> CaseResult {
    for round in 0..ROUNDS {
        let mut claims = Vec::new();
        for number in 0..NAMES {
            let claim = cx.claim_of(&name(&format!("job/{number}/brief-{round}")), share);
            cx.expect_granted(store, &claim).await?;
            claims.push(claim);
        }
        for claim in &claims {
            tokio::time::sleep(PAUSE).await;
            cx.release_held(store, claim).await?;
        }
    }
    Ok(())
}

async fn expect_listed(cx: &Context, store: &Arc<dyn LockStore>, space: Space, kept: &[LockName]) -> CaseResult {
    let paged = list_by_pages(store, space).await?;
    let listing = store.list_all(cx.long_ttl()).await?;
    let (whole, other_space) = match space {
        Space::Locks => (listing.locks, listing.permits),
        Space::Permits => (listing.permits, listing.locks),
    };
    ensure!(other_space.is_empty(), "only {space:?} are held, but the other space has {other_space:?}");
    for (method, listed) in [("list", paged), ("list_all", whole)] {
        let names: Vec<_> = listed.iter().map(|(name, _)| name).collect();
        ensure!(names.is_sorted_by(|a, b| a < b), "{method} is unordered or repeats a name: {names:?}");
        ensure!(kept.iter().all(|name| names.contains(&name)), "{method} lacks some of {kept:?}: {names:?}");
        ensure!(listed.iter().all(|(_, holders)| !holders.is_empty()), "{method} has a free name: {listed:?}");
    }
    Ok(())
}

/// Reads pages up to the first short one, as a program does.
async fn list_by_pages(store: &Arc<dyn LockStore>, space: Space) -> Result<Vec<(LockName, Vec<HeldBy>)>, Failure> {
    let mut listed: Vec<(LockName, Vec<HeldBy>)> = Vec::new();
    loop {
        let page = store.list(space, listed.last().map(|(name, _)| name), PAGE_SIZE).await?;
        let is_last = page.len() < PAGE_SIZE;
        listed.extend(page);
        if is_last {
            return Ok(listed);
        }
        ensure!(listed.len() <= NAMES * (ROUNDS + 1), "the pages have more names than were ever held");
    }
}
