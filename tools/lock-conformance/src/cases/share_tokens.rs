//! P4 for shares: of two conflicting leases, the later one has the greater token.
//!
//! The later lease is requested on a new handle, because one that remembers a token could repair the counter.

use std::cmp::Ordering;
use std::sync::Arc;

use lock_core::{Claim, Fault, FencingToken, LockName, LockStore, Offer, Share};

use crate::case::cases;
use crate::context::{Context, name};
use crate::ensure::{CaseResult, ensure};
use crate::factory::Failure;
use crate::requirement::Requirement;
use crate::sharing::permit_of;

cases! { "share_tokens";
    [Requirement::Tokens, Requirement::Offers(Offer::Read)] {
        of_readers_and_writers_rise_across_releases,
        of_a_reader_stay_the_same_when_it_asks_again,
    }
    [Requirement::Tokens, Requirement::Offers(Offer::Read), Requirement::TimedExpiry] {
        of_readers_and_writers_rise_across_ends_of_leases,
    }
    [Requirement::TokensSurvive(Fault::Crash), Requirement::Offers(Offer::Read)] {
        of_readers_and_writers_rise_across_a_crash,
    }
    [Requirement::Tokens, Requirement::Offers(Offer::Permits)] { of_one_permit_and_of_several_rise_across_releases }
    [Requirement::Tokens, Requirement::Offers(Offer::Downgrade)] { stay_the_same_at_a_downgrade }
    [Requirement::Tokens, Requirement::Offers(Offer::Upgrade)] { of_an_upgrade_are_greater_than_every_earlier_one }
}

/// Acquires each claim once the name is available, and returns the tokens. Each must exceed all tokens in `before`.
async fn expect_greater(
    cx: &Context,
    store: &Arc<dyn LockStore>,
    claims: &[Claim],
    before: &[FencingToken],
) -> Result<Vec<FencingToken>, Failure> {
    let mut tokens = Vec::new();
    for claim in claims {
        let token = cx.acquire_within(store, claim, cx.expiry_timeout()).await?.token()?;
        let earlier = before.iter().find(|earlier| token.partial_cmp(earlier) != Some(Ordering::Greater));
        ensure!(earlier.is_none(), "a lease for {} has {token}, after one with {earlier:?}", claim.share());
        tokens.push(token);
    }
    Ok(tokens)
}

/// Acquires each kind of share in turn, with several claims if it can be shared. Each kind conflicts with the previous
/// one.
async fn expect_rising(cx: &Context, name: &LockName, kinds: &[Share]) -> CaseResult {
    let mut before = Vec::new();
    for share in kinds {
        let store = cx.open().await?;
        let claims: Vec<_> = (0..share.limit().min(3)).map(|_| cx.claim_of(name, *share)).collect();
        before = expect_greater(cx, &store, &claims, &before).await?;
        for claim in &claims {
            cx.release_held(&store, claim).await?;
        }
    }
    Ok(())
}

async fn of_readers_and_writers_rise_across_releases(cx: Context) -> CaseResult {
    let kinds = [Share::Read, Share::Write, Share::Read, Share::Lock, Share::Read, Share::Write];
    expect_rising(&cx, &name("job"), &kinds).await
}

async fn of_one_permit_and_of_several_rise_across_releases(cx: Context) -> CaseResult {
    let kinds = [permit_of(3), permit_of(1), permit_of(3), permit_of(1)];
    expect_rising(&cx, &name("job"), &kinds).await
}

async fn of_a_reader_stay_the_same_when_it_asks_again(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let (one, other) = (cx.claim_of(&job, Share::Read), cx.claim_of(&job, Share::Read));
    let first = cx.expect_granted(&a, &one).await?.token()?;
    cx.expect_granted(&b, &other).await?;
    for _ in 0..2 {
        let again = cx.expect_granted(&a, &one).await?.token()?;
        ensure!(again == first, "a retry changed the reader's token from {first} to {again}");
    }
    Ok(())
}

async fn of_readers_and_writers_rise_across_ends_of_leases(cx: Context) -> CaseResult {
    let (a, b, c, job) = (cx.open().await?, cx.open().await?, cx.open().await?, name("job"));
    let mut before = Vec::new();
    for (store, share) in [(&a, Share::Read), (&b, Share::Write), (&c, Share::Read)] {
        let claims: Vec<_> = (0..share.limit().min(2)).map(|_| cx.short_claim_of(&job, share)).collect();
        before = expect_greater(&cx, store, &claims, &before).await?;
    }
    Ok(())
}

async fn of_readers_and_writers_rise_across_a_crash(cx: Context) -> CaseResult {
    let job = name("job");
    let mut before = Vec::new();
    for share in [Share::Write, Share::Read, Share::Write] {
        let store = cx.open().await?;
        let claims: Vec<_> = (0..share.limit().min(2)).map(|_| cx.claim_of(&job, share)).collect();
        before = expect_greater(&cx, &store, &claims, &before).await?;
        for claim in &claims {
            cx.release_held(&store, claim).await?;
        }
        if share == Share::Read {
            cx.deployment().inflict(Fault::Crash).await?;
        }
    }
    Ok(())
}

async fn stay_the_same_at_a_downgrade(cx: Context) -> CaseResult {
    let (locks, store, job) = (cx.locks().await?, cx.open().await?, name("job"));
    let writer = locks.rw_lock("job").write().await?;
    let before = writer.token_if_any().cloned().ok_or("a writer has no token")?;
    let reader = writer.downgrade().await?;
    let after = reader.token_if_any().cloned().ok_or("a reader has no token")?;
    ensure!(after == before, "a writer with {before} became a reader with {after}");
    ensure!(after.is_shared() && !before.is_shared(), "the tokens have the wrong shared flags: {before:?}, {after:?}");
    reader.release().await?;
    expect_greater(&cx, &store, &[cx.claim_of(&job, Share::Write)], &[after]).await?;
    Ok(())
}

async fn of_an_upgrade_are_greater_than_every_earlier_one(cx: Context) -> CaseResult {
    let (locks, store, job) = (cx.locks().await?, cx.open().await?, name("job"));
    let reader = locks.rw_lock("job").read().await?;
    let mut before = vec![reader.token_if_any().cloned().ok_or("a reader has no token")?];
    for _ in 0..2 {
        let other = cx.claim_of(&job, Share::Read);
        before.push(cx.expect_granted(&store, &other).await?.token()?);
        cx.release_held(&store, &other).await?;
    }
    let writer = reader.try_upgrade().await?.map_err(|_| "the only reader could not upgrade")?;
    let token = writer.token_if_any().cloned().ok_or("a writer has no token")?;
    let earlier = before.iter().find(|earlier| token.partial_cmp(earlier) != Some(Ordering::Greater));
    ensure!(earlier.is_none(), "an upgrade gave {token}, after a reader with {earlier:?}");
    ensure!(!token.is_shared(), "a writer's token is marked as shared");
    writer.release().await?;
    expect_greater(&cx, &cx.open().await?, &[cx.claim_of(&job, Share::Read)], &[token]).await?;
    Ok(())
}
