//! The limit rule for permits: a name never has more holders than the smallest limit among them.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use lock_core::{Offer, Space};

use crate::case::cases;
use crate::context::{Context, name};
use crate::ensure::{CaseResult, ensure};
use crate::requirement::Requirement;
use crate::sharing::permit_of;

cases! { "permits";
    [Requirement::Offers(Offer::Permits)] {
        are_granted_as_many_as_there_are_and_no_more,
        the_smallest_limit_counts_whichever_came_first,
        a_lowered_number_waits_and_a_raised_one_lets_in,
        that_are_asked_for_again_are_counted_once,
        and_a_lock_of_one_name_are_two_names,
        of_many_that_ask_at_once_no_more_than_the_permits_are_granted,
        no_more_tasks_than_permits_are_inside_at_once,
    }
    [Requirement::Offers(Offer::Permits), Requirement::TimedExpiry] { that_end_let_others_in }
}

async fn are_granted_as_many_as_there_are_and_no_more(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let holders = cx.expect_all_granted(&a, &job, &[permit_of(3); 3]).await?;
    for handle in [&a, &b] {
        cx.expect_held(handle, &cx.claim_of(&job, permit_of(3))).await?;
    }
    cx.expect_holders(&b, &[&holders[0], &holders[1], &holders[2]]).await?;
    cx.release_held(&a, &holders[1]).await?;
    let next = cx.claim_of(&job, permit_of(3));
    cx.expect_granted(&b, &next).await?;
    cx.expect_held(&b, &cx.claim_of(&job, permit_of(3))).await?;
    for claim in [&holders[0], &holders[2], &next] {
        cx.release_held(&a, claim).await?;
    }
    cx.expect_unshared(&b, &job, Space::Permits).await
}

async fn the_smallest_limit_counts_whichever_came_first(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    for (shares, refused) in [([3, 2], [1, 2, 3]), ([2, 3], [1, 2, 3])] {
        let holders = cx.expect_all_granted(&a, &job, &shares.map(permit_of)).await?;
        for permits in refused {
            cx.expect_held(&b, &cx.claim_of(&job, permit_of(permits))).await?;
        }
        for claim in &holders {
            cx.release_held(&a, claim).await?;
        }
    }
    // Later holders with higher limits must not hide the smallest one.
    for shares in [[3, 5, 5], [5, 3, 5]] {
        let holders = cx.expect_all_granted(&a, &job, &shares.map(permit_of)).await?;
        cx.expect_held(&b, &cx.claim_of(&job, permit_of(5))).await?;
        for claim in &holders {
            cx.release_held(&a, claim).await?;
        }
    }
    cx.expect_unshared(&b, &job, Space::Permits).await
}

async fn a_lowered_number_waits_and_a_raised_one_lets_in(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let holders = cx.expect_all_granted(&a, &job, &[permit_of(3); 3]).await?;
    let lowered = cx.claim_of(&job, permit_of(2));
    for claim in &holders[..2] {
        cx.expect_held(&b, &lowered).await?;
        cx.release_held(&a, claim).await?;
    }
    cx.expect_granted(&b, &lowered).await?;
    // There are two holders. A higher limit takes effect once those with the lower limit have left.
    let raised = cx.claim_of(&job, permit_of(4));
    cx.expect_held(&b, &raised).await?;
    cx.release_held(&b, &lowered).await?;
    cx.expect_granted(&b, &raised).await?;
    cx.expect_all_granted(&b, &job, &[permit_of(3)]).await?;
    cx.expect_held(&b, &cx.claim_of(&job, permit_of(4))).await?;
    Ok(())
}

async fn that_are_asked_for_again_are_counted_once(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let (one, other) = (cx.claim_of(&job, permit_of(2)), cx.claim_of(&job, permit_of(2)));
    let first = cx.expect_granted(&a, &one).await?;
    let again = cx.expect_granted(&a, &one).await?;
    ensure!(
        again.lease.token == first.lease.token,
        "a retry changed the token from {:?} to {:?}",
        first.lease.token,
        again.lease.token
    );
    cx.expect_granted(&b, &other).await?;
    // A retry also succeeds while all permits are taken.
    cx.expect_granted(&a, &one).await?;
    cx.expect_held(&b, &cx.claim_of(&job, permit_of(2))).await?;
    cx.release_held(&a, &one).await?;
    cx.release_held(&b, &other).await?;
    cx.expect_unshared(&b, &job, Space::Permits).await
}

async fn and_a_lock_of_one_name_are_two_names(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let (lock, permit) = (cx.claim(&job), cx.claim_of(&job, permit_of(1)));
    cx.expect_granted(&a, &lock).await?;
    cx.expect_granted(&a, &permit).await?;
    cx.expect_holders(&b, &[&lock]).await?;
    cx.expect_holders(&b, &[&permit]).await?;
    for (space, claim) in [(Space::Locks, &lock), (Space::Permits, &permit)] {
        let listed = b.list(space, None, 10).await?;
        let holders: Vec<_> = listed.iter().flat_map(|(_, by)| by).map(|by| by.holder).collect();
        ensure!(holders == [Some(claim.holder())], "the list of {space:?} has {listed:?}");
    }
    cx.release_held(&a, &lock).await?;
    cx.expect_holders(&b, &[&permit]).await?;
    cx.expect_free(&b, &job).await?;
    cx.release_held(&a, &permit).await?;
    cx.expect_unshared(&b, &job, Space::Permits).await
}

async fn of_many_that_ask_at_once_no_more_than_the_permits_are_granted(cx: Context) -> CaseResult {
    let handles = [cx.open().await?, cx.open().await?, cx.open().await?];
    let cx = Arc::new(cx);
    for round in 0..12 {
        let job = name(&format!("job/{round}"));
        // A store may create a name's record and update it in different ways.
        if round % 3 != 0 {
            cx.expect_unshared(&handles[0], &job, Space::Permits).await?;
        }
        let claims = (0..12).map(|_| cx.claim_of(&job, permit_of(3))).collect();
        let granted = cx.request_at_once(&handles, claims).await?.len();
        ensure!(granted <= 3, "{granted} of 12 concurrent requests for 3 permits were granted");
        // Concurrent requests may all be refused, but the remaining permits must be free.
        for _ in granted..3 {
            cx.acquire_within(&handles[0], &cx.claim_of(&job, permit_of(3)), cx.prompt_timeout()).await?;
        }
        cx.expect_held(&handles[1], &cx.claim_of(&job, permit_of(3))).await?;
    }
    Ok(())
}

async fn no_more_tasks_than_permits_are_inside_at_once(cx: Context) -> CaseResult {
    let inside = Arc::new(AtomicI64::new(0));
    let mut tasks = tokio::task::JoinSet::new();
    for _ in 0..3 {
        let semaphore = cx.locks().await?.semaphore("job", 2);
        for _ in 0..2 {
            let (semaphore, inside) = (semaphore.clone(), inside.clone());
            tasks.spawn(async move {
                for _ in 0..3 {
                    let permit = semaphore.acquire().await?;
                    let others = inside.fetch_add(1, Ordering::SeqCst);
                    ensure!(others < 2, "{others} other tasks held one of 2 permits");
                    tokio::task::yield_now().await;
                    inside.fetch_sub(1, Ordering::SeqCst);
                    permit.release().await?;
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

async fn that_end_let_others_in(cx: Context) -> CaseResult {
    let (a, b, job) = (cx.open().await?, cx.open().await?, name("job"));
    let (brief, long) = (cx.short_claim_of(&job, permit_of(2)), cx.claim_of(&job, permit_of(2)));
    let granted = cx.expect_granted(&a, &brief).await?;
    cx.expect_granted(&a, &long).await?;
    let next = cx.claim_of(&job, permit_of(2));
    cx.acquire_within(&b, &next, granted.lease.ttl + cx.expiry_timeout()).await?;
    ensure!(cx.clock.now() >= granted.valid_until, "a third permit was granted while both others were valid");
    cx.expect_holders(&b, &[&long, &next]).await?;
    cx.expect_held(&b, &cx.claim_of(&job, permit_of(2))).await?;
    Ok(())
}
