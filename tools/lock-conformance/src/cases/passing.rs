//! A release passes the lock only to a first waiter that has just asked, as an ordinary lease.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{BreakMode, Claim, Contention, HeldBy, LockName, LockStore, Offer, PassedLease, Space};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use crate::case::cases;
use crate::context::{Context, name, until};
use crate::ensure::{CaseResult, ensure};
use crate::factory::Failure;
use crate::precondition::Missed;
use crate::requirement::Requirement;

cases! { "passing";
    [Requirement::LeasePasser] {
        gives_an_ordinary_lease,
        repeats_the_number_of_the_latest_request,
        is_reported_without_a_wait,
        wakes_the_next_waiter,
        needs_a_fresh_ask,
        skips_no_waiter,
        needs_the_holders_release,
        to_a_waiter_that_is_not_polled_is_undone,
    }
    [Requirement::LeasePasser, Requirement::DescribesWaiters] { forgets_a_waiter_that_has_left }
    [Requirement::LeasePasser, Requirement::Offers(Offer::Linger)] { keeps_a_minimum_hold }
}

/// Two handles, of which `waiters` has received a notification about a name, and so is listening to its server.
struct Handles {
    holders: Arc<dyn LockStore>,
    waiters: Arc<dyn LockStore>,
}

impl Handles {
    async fn open(cx: &Context, name: &LockName) -> Result<Handles, Failure> {
        let handles = Handles { holders: cx.open().await?, waiters: cx.open().await? };
        let holder = handles.hold(cx, name).await?;
        let waiter = cx.queueing_claim(name);
        let held = handles.ask(cx, &waiter).await?;
        cx.release_held(&handles.holders, &holder).await?;
        handles.wait(cx, &waiter, &held).await?;
        handles.waiters.release(&waiter, Duration::ZERO).await?;
        Ok(handles)
    }

    async fn hold(&self, cx: &Context, name: &LockName) -> Result<Claim, Failure> {
        let holder = cx.claim(name);
        cx.expect_granted(&self.holders, &holder).await?;
        Ok(holder)
    }

    async fn ask(&self, cx: &Context, waiter: &Claim) -> Result<Contention, Failure> {
        waiter.ask_again();
        cx.expect_held(&self.waiters, waiter).await
    }

    async fn wait(&self, cx: &Context, waiter: &Claim, held: &Contention) -> Result<Option<PassedLease>, Failure> {
        let passer = self.waiters.lease_passer().ok_or("the store no longer passes leases")?;
        let answer = timeout(cx.prompt_timeout(), passer.wait_for_lease(waiter, held)).await;
        Ok(answer.map_err(|_| "the waiter was not woken")??)
    }

    /// Lets the waiter ask, and the holder release. Returns the waiter's refusal once it has been notified of its lease.
    async fn pass(&self, cx: &Context, holder: &Claim, waiter: &Claim) -> Result<Contention, Failure> {
        let asked = cx.clock.now();
        let held = self.ask(cx, waiter).await?;
        cx.release_held(&self.holders, holder).await?;
        let took = cx.clock.now().since(asked);
        if let Err(failure) = cx.expect_holder(&self.holders, waiter).await {
            let has_lapsed = took >= PassedLease::ASK_TTL;
            return Err(if has_lapsed {
                Missed::Expired(format!("the release took {took:?}")).into()
            } else {
                failure
            });
        }
        let passer = self.waiters.lease_passer().ok_or("the store no longer passes leases")?;
        until(|| async { passer.passed_ask(waiter).is_some() }).await;
        Ok(held)
    }

    async fn expect_not_passed(&self, waiter: &Claim) -> CaseResult {
        let holders = self.holders.inspect(waiter.name(), Space::Locks).await?;
        ensure!(holders.iter().all(|by| by.holder != Some(waiter.holder())), "the lock was passed: {holders:?}");
        Ok(())
    }
}

/// A name whose entries and asks outlast a stall, on the stores of this workspace.
fn job() -> LockName {
    name(Contention::LONG_ENTRY_MARKER)
}

async fn gives_an_ordinary_lease(cx: Context) -> CaseResult {
    let handles = Handles::open(&cx, &job()).await?;
    let waiter = cx.queueing_claim(&job());
    // The two TTLs differ, so that a lease that inherits its expiry is noticed.
    let holder = Claim::new(job(), cx.long_ttl() / 2);
    let earlier = cx.expect_granted(&handles.holders, &holder).await?.lease.token;
    let asked = cx.clock.now();
    let held = handles.pass(&cx, &holder, &waiter).await?;
    let passed = handles.wait(&cx, &waiter, &held).await?.ok_or("the wait did not return the lease")?;

    let token = passed.lease.token;
    ensure!(!cx.has_tokens() || token > earlier, "the token {token:?} follows {earlier:?}");
    let shown = cx.expect_holder(&handles.holders, &waiter).await?;
    ensure!(shown.token == token, "the store shows {shown:?}, but passed {token:?}");
    let least = passed.lease.ttl.saturating_sub(cx.clock.now().since(asked) + cx.clock.margin(passed.lease.ttl));
    ensure!(shown.remaining.is_none_or(|left| left >= least), "only {:?} of {least:?} remain", shown.remaining);
    let waiters = handles.holders.waiters(&job(), Space::Locks).await?;
    ensure!(waiters.is_empty(), "the new holder is still queued: {waiters:?}");

    cx.expect_held(&handles.holders, &cx.claim(&job())).await?;
    let again = cx.expect_granted(&handles.waiters, &waiter).await?.lease.token;
    ensure!(again == token, "a request returned {again:?} instead of {token:?}");
    cx.release_held(&handles.waiters, &waiter).await?;
    let later = cx.expect_granted(&handles.holders, &cx.claim(&job())).await?.lease.token;
    ensure!(!cx.has_tokens() || later > token, "the token {later:?} follows {token:?}");
    Ok(())
}

async fn repeats_the_number_of_the_latest_request(cx: Context) -> CaseResult {
    let handles = Handles::open(&cx, &job()).await?;
    let holder = handles.hold(&cx, &job()).await?;
    let waiter = cx.queueing_claim(&job());
    handles.ask(&cx, &waiter).await?;
    let held = handles.pass(&cx, &holder, &waiter).await?;
    let passed = handles.wait(&cx, &waiter, &held).await?.map(|passed| passed.ask);
    ensure!(passed == waiter.ask(), "the notification has the number {passed:?} instead of {:?}", waiter.ask());
    Ok(())
}

async fn is_reported_without_a_wait(cx: Context) -> CaseResult {
    let handles = Handles::open(&cx, &job()).await?;
    let holder = handles.hold(&cx, &job()).await?;
    let waiter = cx.queueing_claim(&job());
    handles.pass(&cx, &holder, &waiter).await?;
    let passer = handles.waiters.lease_passer().ok_or("the store no longer passes leases")?;
    let reported = [passer.passed_ask(&waiter), passer.passed_ask(&cx.queueing_claim(&job()))];
    ensure!(reported == [waiter.ask(), None], "the store reports {reported:?}");
    Ok(())
}

async fn wakes_the_next_waiter(cx: Context) -> CaseResult {
    let handles = Handles::open(&cx, &job()).await?;
    let holder = handles.hold(&cx, &job()).await?;
    let [first, second] = [(); 2].map(|()| cx.queueing_claim(&job()));
    let order = cx.queue_order();
    handles.ask(&cx, &first).await?;
    let held = handles.ask(&cx, &second).await?;
    order.check(handles.pass(&cx, &holder, &first).await)?;
    let passed = order.check(handles.wait(&cx, &second, &held).await)?;
    ensure!(passed.is_none(), "the second waiter was passed {passed:?} too");
    Ok(())
}

async fn needs_a_fresh_ask(cx: Context) -> CaseResult {
    let job = name("job");
    let handles = Handles::open(&cx, &job).await?;
    let holder = handles.hold(&cx, &job).await?;
    let waiter = cx.queueing_claim(&job);
    handles.ask(&cx, &waiter).await?;
    sleep(2 * PassedLease::ASK_TTL).await;
    cx.release_held(&handles.holders, &holder).await?;
    handles.expect_not_passed(&waiter).await
}

async fn skips_no_waiter(cx: Context) -> CaseResult {
    let handles = Handles::open(&cx, &job()).await?;
    let holder = handles.hold(&cx, &job()).await?;
    let [silent, asking] = [(); 2].map(|()| cx.queueing_claim(&job()));
    let order = cx.queue_order();
    cx.expect_held(&handles.waiters, &silent).await?;
    handles.ask(&cx, &asking).await?;
    cx.release_held(&handles.holders, &holder).await?;
    handles.expect_not_passed(&silent).await?;
    order.check(handles.expect_not_passed(&asking).await)
}

async fn needs_the_holders_release(cx: Context) -> CaseResult {
    let handles = Handles::open(&cx, &job()).await?;
    let holder = handles.hold(&cx, &job()).await?;
    let waiter = cx.queueing_claim(&job());
    handles.ask(&cx, &waiter).await?;
    handles.holders.release(&cx.queueing_claim(&job()), Duration::ZERO).await?;
    cx.expect_holders(&handles.holders, &[&holder]).await?;
    Ok(())
}

async fn keeps_a_minimum_hold(cx: Context) -> CaseResult {
    let handles = Handles::open(&cx, &job()).await?;
    let holder = handles.hold(&cx, &job()).await?;
    let waiter = cx.queueing_claim(&job());
    handles.ask(&cx, &waiter).await?;
    handles.holders.release(&holder, cx.long_ttl()).await?;
    handles.expect_not_passed(&waiter).await
}

async fn forgets_a_waiter_that_has_left(cx: Context) -> CaseResult {
    let handles = Handles::open(&cx, &job()).await?;
    for is_evicted in [false, true] {
        let holder = handles.hold(&cx, &job()).await?;
        let waiter = cx.queueing_claim(&job());
        handles.ask(&cx, &waiter).await?;
        if is_evicted {
            for seen in handles.holders.waiters(&job(), Space::Locks).await? {
                handles.holders.break_lock(&job(), &seen, BreakMode::Revoke).await?;
            }
        } else {
            handles.waiters.release(&waiter, Duration::ZERO).await?;
        }
        cx.release_held(&handles.holders, &holder).await?;
        cx.expect_free(&handles.holders, &job()).await?;
    }
    Ok(())
}

async fn to_a_waiter_that_is_not_polled_is_undone(cx: Context) -> CaseResult {
    let handles = Handles::open(&cx, &job()).await?;
    let holder = handles.hold(&cx, &job()).await?;
    let (sender, mut waits) = mpsc::unbounded_channel();
    let lock = cx.locks_on(handles.waiters.clone()).lock(job().as_str()).ttl(Duration::from_secs(60));
    let mut unpolled = Box::pin(lock.on_wait(move |_: &HeldBy| _ = sender.send(())).acquire());
    tokio::select! {
        biased;
        _ = waits.recv() => {}
        early = &mut unpolled => return Err(format!("the waiter did not wait: {early:?}").into()),
    }
    cx.release_held(&handles.holders, &holder).await?;
    if handles.holders.inspect(&job(), Space::Locks).await?.is_empty() {
        return Err(Missed::Late("the lock was not passed, or was released before it was seen".into()).into());
    }

    let other = cx.claim(&job());
    cx.acquire_within(&handles.holders, &other, cx.prompt_timeout().min(Duration::from_secs(30))).await?;
    let late = timeout(PassedLease::ASK_TTL, &mut unpolled).await;
    ensure!(late.is_err(), "the waiter returned {late:?} beside another holder");
    cx.release_held(&handles.holders, &other).await?;
    Ok(unpolled.await?.release().await?)
}
