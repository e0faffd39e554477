//! P2: a loss is on time and final.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{BreakMode, ErrorKind, LossReason, Space};

use crate::case::cases;
use crate::context::{Context, name};
use crate::ensure::{CaseResult, check, ensure};
use crate::faults::{Call, Disturbance, Faulty};
use crate::precondition::{Missed, expect_valid, while_renewed};
use crate::requirement::Requirement;

cases! { "loss";
    [Requirement::TimedExpiry] {
        is_on_time_when_renewals_hang,
        is_on_time_when_renewals_fail,
        is_on_time_when_replies_to_renewals_are_lost,
        is_on_time_after_a_renewal_that_was_answered,
        is_final_when_the_store_answers_later,
        stops_work_that_needs_the_lock,
        is_averted_when_the_store_answers_again_in_time,
        after_a_break_comes_before_a_longer_belief,
    }
    [] { comes_with_the_next_renewal_after_a_break, comes_to_every_copy_of_a_validity }
    [Requirement::EndsSessions] { comes_to_all_guards_when_the_sessions_end }
}

async fn is_on_time_when_renewals_hang(cx: Context) -> CaseResult {
    expect_loss_on_time(cx, Disturbance::Hang).await
}

async fn is_on_time_when_renewals_fail(cx: Context) -> CaseResult {
    expect_loss_on_time(cx, Disturbance::Fail).await
}

async fn is_on_time_when_replies_to_renewals_are_lost(cx: Context) -> CaseResult {
    expect_loss_on_time(cx, Disturbance::LoseReply).await
}

async fn is_on_time_after_a_renewal_that_was_answered(cx: Context) -> CaseResult {
    let faulty = Faulty::new(cx.open().await?);
    faulty.script(Call::Renew, [Disturbance::Pass]);
    expect_loss_on_time_with(cx, faulty, Disturbance::Hang).await
}

async fn expect_loss_on_time(cx: Context, step: Disturbance) -> CaseResult {
    let faulty = Faulty::new(cx.open().await?);
    expect_loss_on_time_with(cx, faulty, step).await
}

/// Checks that a guard whose renewals stop is lost before another claim can be granted.
async fn expect_loss_on_time_with(cx: Context, faulty: Arc<Faulty>, step: Disturbance) -> CaseResult {
    let (b, job) = (cx.open().await?, name("job"));
    faulty.always(Call::Renew, step);
    let guard = cx.locks_on(faulty.clone()).lock("job").ttl(cx.ttl).acquire().await?;
    let validity = guard.validity();
    let lost = tokio::spawn(async move { validity.lost().await });
    // An applied renewal keeps the lease in the store for another TTL.
    let limit = guard.ttl() * 2 + cx.expiry_timeout();
    let next = cx.claim(&job);
    cx.acquire_within(&b, &next, limit).await?;
    ensure!(!guard.is_valid(), "granted to another holder while the guard is valid");
    ensure!(guard.remaining().is_zero(), "a lost guard has {:?} left", guard.remaining());
    let why = tokio::time::timeout(cx.expiry_timeout(), lost).await.map_err(|_| "the loss was not reported")??;
    ensure!(matches!(why, LossReason::Expired | LossReason::SessionEnded), "unexpected loss reason: {why}");
    if faulty.calls(Call::Renew) == 0 {
        return Err(Missed::Late("the lease was never renewed".into()).into());
    }
    drop(guard);
    tokio::time::sleep(cx.ttl / 4).await;
    cx.expect_holder(&b, &next).await?;
    cx.release_held(&b, &next).await
}

async fn is_final_when_the_store_answers_later(cx: Context) -> CaseResult {
    let (faulty, store) = (Faulty::new(cx.open().await?), cx.open().await?);
    let locks = cx.locks_on(faulty.clone());
    faulty.always(Call::Renew, Disturbance::DelayReply(cx.ttl * 3 / 2));
    let guard = locks.lock("job").ttl(cx.ttl).acquire().await?;
    let limit = guard.ttl() + cx.expiry_timeout();
    tokio::time::timeout(limit, guard.lost()).await.map_err(|_| "the guard was not lost at its end")?;
    faulty.heal();
    let until = cx.clock.now().after(guard.ttl() * 2);
    while cx.clock.now() < until {
        ensure!(!guard.is_valid() && guard.remaining().is_zero(), "a lost guard became valid again");
        tokio::time::sleep(cx.ttl / 10).await;
    }
    let error = guard.renew().await.err().ok_or("a lost guard was renewed")?;
    ensure!(error.kind() == ErrorKind::Lost, "expected Lost from renewing a lost guard, got {error:?}");
    let error = guard.release().await.err().ok_or("releasing a lost guard succeeded")?;
    ensure!(error.kind() == ErrorKind::Lost, "expected Lost from releasing a lost guard, got {error:?}");
    cx.expect_free_soon(&store, &name("job")).await
}

async fn stops_work_that_needs_the_lock(cx: Context) -> CaseResult {
    let faulty = Faulty::new(cx.open().await?);
    faulty.always(Call::Renew, Disturbance::Hang);
    let guard = cx.locks_on(faulty).lock("job").ttl(cx.ttl).acquire().await?;
    let limit = guard.ttl() + cx.expiry_timeout();
    let work = guard.while_held(std::future::pending::<()>());
    let ended = tokio::time::timeout(limit, work).await.map_err(|_| "work continued after the loss")?;
    ensure!(ended.is_err(), "unfinished work was reported as complete");
    let after = guard.while_held(async {}).await;
    ensure!(after.is_err(), "work was done under a lost guard");
    Ok(())
}

async fn is_averted_when_the_store_answers_again_in_time(cx: Context) -> CaseResult {
    let faulty = Faulty::new(cx.open().await?);
    faulty.script(Call::Renew, [Disturbance::Fail, Disturbance::FailApplied]);
    let guard = cx.locks_on(faulty.clone()).lock("job").ttl(cx.ttl).acquire().await?;
    let until = cx.clock.now().after(guard.ttl() * 2);
    while cx.clock.now() < until {
        expect_valid(&guard.validity(), "a guard with two failed renewals")?;
        tokio::time::sleep(cx.ttl / 10).await;
    }
    ensure!(faulty.calls(Call::Renew) > 2, "the lease was renewed only {} times", faulty.calls(Call::Renew));
    guard.release().await?;
    Ok(())
}

async fn comes_with_the_next_renewal_after_a_break(cx: Context) -> CaseResult {
    let (locks, store, job) = (cx.locks().await?, cx.open().await?, name("job"));
    for how in [BreakMode::Now, BreakMode::Revoke] {
        let other = locks.lock("other").ttl(cx.ttl).acquire().await?;
        let guard = locks.lock("job").ttl(cx.ttl).wait(cx.prompt_timeout()).acquire().await?;
        let seen = store.inspect(&job, Space::Locks).await?.pop();
        let seen = while_renewed(&guard.validity(), seen.ok_or_else(|| "a held lock is shown as free".into()))?;
        let broken = store.break_lock(&job, &seen, how).await?;
        while_renewed(&guard.validity(), check!(broken.is_some(), "the observed holder was not evicted"))?;
        // Renewals are answered, so it is not lost by time.
        let lost = tokio::time::timeout(guard.ttl() * 2 + Duration::from_secs(5), guard.lost()).await;
        let why = lost.map_err(|_| format!("the guard is still valid after {how:?}"))?;
        while_renewed(
            &guard.validity(),
            check!(why == LossReason::NotHeld, "expected NotHeld after {how:?}, got: {why}"),
        )?;
        expect_valid(&other.validity(), format_args!("after {how:?} of one lock, another"))?;
        other.release().await?;
    }
    Ok(())
}

/// The renewal that reports the loss must not extend the validity first, even briefly. A hang in between would leave it
/// extended.
async fn after_a_break_comes_before_a_longer_belief(cx: Context) -> CaseResult {
    let (locks, store, job) = (cx.locks().await?, cx.open().await?, name("job"));
    let guard = locks.lock("job").ttl(cx.long_ttl()).acquire().await?;
    tokio::time::sleep(cx.ttl / 2).await;
    let seen = store.inspect(&job, Space::Locks).await?.pop().ok_or("a held lock is shown as free")?;
    store.break_lock(&job, &seen, BreakMode::Now).await?.ok_or("the observed holder was not evicted")?;
    let mut longest = guard.remaining();
    let mut renewal = std::pin::pin!(guard.renew());
    loop {
        tokio::select! {
            renewed = &mut renewal => {
                ensure!(renewed.is_err(), "renewing a broken lock succeeded");
                return Ok(());
            }
            () = tokio::time::sleep(Duration::from_millis(1)) => {}
        }
        let remaining = guard.remaining();
        ensure!(remaining <= longest, "the validity of a broken guard grew from {longest:?} to {remaining:?}");
        longest = remaining;
    }
}

async fn comes_to_every_copy_of_a_validity(cx: Context) -> CaseResult {
    let guard = cx.locks().await?.lock("job").acquire().await?;
    let copies: Vec<_> = (0..4).map(|_| guard.validity()).collect();
    let losses: Vec<_> = copies
        .iter()
        .map(lock_core::Validity::validity)
        .map(|copy| tokio::spawn(async move { copy.lost().await }))
        .collect();
    guard.release().await?;
    for copy in copies {
        ensure!(copy.check() == Err(LossReason::Released), "a copy of a released guard says {:?}", copy.check());
    }
    for loss in losses {
        ensure!(
            tokio::time::timeout(cx.prompt_timeout(), loss).await?? == LossReason::Released,
            "a copy reported a reason other than Released"
        );
    }
    Ok(())
}

async fn comes_to_all_guards_when_the_sessions_end(cx: Context) -> CaseResult {
    let term = cx.deployment().election_term().await?;
    let (locks, store) = (cx.locks().await?, cx.open().await?);
    let mut guards = Vec::new();
    for i in 0..5 {
        guards.push(locks.lock(format!("job/{i}")).acquire().await?);
    }
    cx.deployment().end_sessions().await?;
    for guard in &guards {
        let lost = tokio::time::timeout(cx.prompt_timeout(), guard.lost()).await;
        let why = lost.map_err(|_| "a guard is still valid after its session ended")?;
        // After an election, a renewal may open a new session without asking for the old one, and only miss the locks.
        if why == LossReason::NotHeld && cx.deployment().election_term().await? != term {
            return Err(Missed::Election(format!("the cluster elected a leader, and the loss reason is: {why}")).into());
        }
        ensure!(why == LossReason::SessionEnded, "unexpected loss reason: {why}");
    }
    cx.expect_free_soon(&store, guards[0].name()).await?;
    locks.lock("job/0").wait(cx.prompt_timeout()).acquire().await?.release().await?;
    Ok(())
}
