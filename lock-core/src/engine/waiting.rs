//! [`WaitingAcquire`]: the request-and-wait loop that all stores share.

use std::sync::Arc;
use std::time::Duration;

use super::admission::ClaimChange;
use super::call::catch_panic;
use super::pending::{Grant, Pending, RequestOutcome, too_late};
use super::place::Place;
use super::request::AcquireRequest;
use super::retries::{Retries, slow_backoff};
use super::shared::{Engine, closed};
use super::wait_mode::WaitMode;
use super::wait_queue::Ticket;
use crate::contract::{Claim, Contention, Session};
use crate::internal::{Backoff, final_error};
use crate::observe::{self, Waiter};
use crate::types::{Error, HeldBy, LossReason, Moment, Result};

/// A store that always answers "retry at once" must not keep a CPU busy.
const MIN_RETRY_AFTER: Duration = Duration::from_millis(1);

/// An acquire that waits.
///
/// It repeats three steps until it is granted or fails: wait for its turn in this process, send a request, and wait
/// for a hint or back off. It can be dropped at each of them, and its [`Place`] then gives up the claim.
///
/// It has one claim at a time, and assigning another to `place.pending` withdraws the old one. The wait limit ends
/// only the two waits, never a request in flight, which may already have been granted.
pub(super) struct WaitingAcquire<'e> {
    engine: &'e Arc<Engine>,
    wanted: AcquireRequest,
    started: Moment,
    /// The end of the wait; `None` if it has no limit.
    until: Option<Moment>,
    /// Counts this waiter in the metrics.
    _counted: Waiter,
}

/// The pauses after the store's `wait` has failed, because each call may take a connection that a holder needs.
struct FailedWaits {
    backoff: Backoff,
    /// The store's `wait` is not called before this moment.
    resumes_at: Moment,
}

impl<'e> WaitingAcquire<'e> {
    pub(super) fn new(
        engine: &'e Arc<Engine>,
        wanted: AcquireRequest,
        started: Moment,
        until: Option<Moment>,
    ) -> WaitingAcquire<'e> {
        WaitingAcquire { _counted: wanted.meter.waiter(), engine, wanted, started, until }
    }

    /// Continues after the `first` answer, or with the ticket that `place` has in this process's queue.
    pub(super) async fn acquire(
        &self,
        mut place: Place<'e>,
        mut first: Option<Result<RequestOutcome>>,
    ) -> Result<Grant> {
        let mut retries = Retries::new(self.started, self.until);
        let mut failed_waits = FailedWaits { backoff: slow_backoff(), resumes_at: self.started };
        loop {
            let answer = match first.take() {
                Some(answer) => answer,
                None => {
                    self.wait_for_turn(&mut place).await?;
                    match self.finish_inherited_request(&mut place.pending).await {
                        Some(outcome) => Ok(outcome),
                        None => {
                            self.send_request(&mut place.pending).await?;
                            place.pending.answer(self.engine.call_timeout).await
                        }
                    }
                }
            };
            match answer {
                Ok(RequestOutcome::Granted { grant, answered }) => {
                    place.leave_served(&grant, answered);
                    observe::acquired(grant.claim.observed(), answered, answered.since(self.started));
                    return Ok(grant);
                }
                Ok(RequestOutcome::TooLate) => {
                    let error = too_late(&place.pending.claim);
                    self.back_off(&mut retries, &place.pending.claim, error).await?;
                    // Dropping the old claim releases its lease.
                    place.pending = self.fresh_request();
                }
                Ok(RequestOutcome::Closed) => return Err(closed()),
                Ok(RequestOutcome::Held(held)) => {
                    retries.note_answer();
                    self.wait_after_refusal(&mut place, &held, &mut failed_waits).await?;
                }
                Err(error) if error.is_eviction() => {
                    // A request that raced with the eviction may have left an entry or a mark that blocks others.
                    drop(place);
                    self.engine.finish_dropped(&self.wanted.name).await;
                    return Err(error);
                }
                Err(error) => {
                    if let Some(ticket) = &place.ticket {
                        self.share_failure(ticket, &error, &mut retries)?;
                    }
                    self.back_off(&mut retries, &place.pending.claim, error).await?;
                }
            }
        }
    }

    /// Records a failure in this process's queue. Fails if its heads have been refused access for too long.
    fn share_failure(&self, ticket: &Ticket, error: &Error, retries: &mut Retries) -> Result<()> {
        let since = ticket.note_failure(self.engine.clock.now(), error);
        // The failures count from when an earlier head first saw them, or each waiter would add its own.
        if ticket.takes_turns() {
            ticket.check_denials(error)?;
            retries.continue_outage(since);
        }
        Ok(())
    }

    /// Awaits the request that the claim's previous caller had sent, if there is one. An error is discarded, because it
    /// may concern only that caller, whose runtime may have ended.
    async fn finish_inherited_request(&self, pending: &mut Pending<'e>) -> Option<RequestOutcome> {
        let sent = pending.in_flight_since()?;
        // The timeout counts from the send, or a request that hangs could be passed on for ever.
        let elapsed = self.engine.clock.now().since(sent);
        let timeout = self.engine.call_timeout.saturating_sub(elapsed);
        pending.answer(timeout).await.ok()
    }

    async fn send_request(&self, pending: &mut Pending<'e>) -> Result<()> {
        if pending.claim.is_retired() {
            *pending = self.fresh_request();
        }
        if !pending.is_ready() {
            pending.get_ready(self.until).await?;
        }
        // Validity counts from before the request is sent.
        let sent = self.engine.clock.now();
        pending.send(sent);
        Ok(())
    }

    /// Joins this process's queue after the first refusal. A head then waits until another request may succeed.
    async fn wait_after_refusal(
        &self,
        place: &mut Place<'e>,
        held: &Contention,
        failed_waits: &mut FailedWaits,
    ) -> Result<()> {
        place.pending.register_waiter();
        let style = self.engine.store.guarantees().waiting;
        let mode = WaitMode::choose(style, held);
        // The ticket is taken before the refusal is reported, so that a waiter that starts in response is behind it.
        let ticket = place.ticket.get_or_insert_with(|| self.engine.queues.join(&self.wanted, self.started, mode));
        let claim = &place.pending.claim;
        ticket.note_refusal(claim, held, style);
        self.note_refusal(claim, held)?;
        if !ticket.is_head() {
            // Only a head may keep a claim that the store has seen. The claim may have an entry in the store's queue,
            // and a late copy of its request may be granted, which only another request would reveal.
            place.pending = self.fresh_request();
            return Ok(());
        }
        self.wait(claim, held, ticket, failed_waits).await?;
        // The claim's entry in the store's queue ends with its session.
        if held.session.as_ref().is_some_and(|session| !session.is_valid()) {
            place.pending = self.fresh_request();
        }
        Ok(())
    }

    fn fresh_request(&self) -> Pending<'e> {
        Pending::new(self.engine, self.wanted.claim(&self.engine.info))
    }

    fn is_wait_over(&self) -> bool {
        self.until.is_some_and(|until| self.engine.clock.now() >= until)
    }

    async fn wait_over(&self) {
        self.sleep_until(self.until).await;
    }

    async fn sleep_until(&self, moment: Option<Moment>) {
        match moment {
            Some(moment) => self.engine.clock.sleep_until(moment).await,
            None => std::future::pending().await,
        }
    }

    /// Waits until the ticket, if there is one, is a head of this process's queue, and the previous local holder has
    /// lost or released the lock.
    async fn wait_for_turn(&self, place: &mut Place<'e>) -> Result<()> {
        let Some(ticket) = &place.ticket else { return Ok(()) };
        let mut is_reported = false;
        loop {
            // Read first: a waiter is promoted and inherits in one step, so a head then finds its claim below.
            let is_head = ticket.is_head();
            match ticket.take_change() {
                ClaimChange::Keep => {}
                ClaimChange::Withdraw => {
                    place.pending = self.fresh_request();
                    continue;
                }
                ClaimChange::Replace(handover) => {
                    place.pending = Pending::resume(self.engine, handover);
                    continue;
                }
            }
            // A request in flight may have been granted, so nothing may delay its response.
            if place.pending.in_flight_since().is_some() {
                return Ok(());
            }
            let claim = &place.pending.claim;
            let holder = ticket.local_holder();
            let held_back = ticket.held_back_until(self.engine.clock.now());
            if holder.is_none() && held_back.is_none() && is_head {
                return Ok(());
            }
            let holder_claim = holder.as_ref().map(|holder| &holder.claim);
            let holder_session = holder.as_ref().map(|holder| &holder.session);
            // Lazy, because it counts the waiters ahead.
            let by = || ticket.obstacle(claim, holder_claim);
            if !is_reported {
                is_reported = true;
                self.report_wait(by);
            }
            tokio::select! {
                biased;
                () = self.engine.closing() => return Err(closed()),
                () = self.wait_over() => {
                    // A store that cannot answer does not mean that the lock is held.
                    if holder.is_none() && let Some(failure) = ticket.failure() {
                        return Err(final_error(failure));
                    }
                    return Err(self.contended(claim, by()));
                }
                () = ticket.woken() => {}
                () = session_lost(holder_session) => {}
                () = lease_broken(holder_claim) => {}
                () = self.sleep_until(held_back) => {}
            }
        }
    }

    /// Reports a refusal, and fails if the wait is over.
    fn note_refusal(&self, claim: &Claim, held: &Contention) -> Result<()> {
        observe::waiting(claim.observed(), &held.by);
        self.report_wait(|| held.by.clone());
        if self.is_wait_over() {
            return Err(self.contended(claim, held.by.clone()));
        }
        if let Some(session) = &held.session {
            // The session keeps the claim's entry in the store's queue, so it is renewed during the wait.
            self.engine.track(session);
        }
        Ok(())
    }

    /// Waits for a hint, or until the current lease can have ended. Fails if the wait is over.
    async fn wait(
        &self,
        claim: &Claim,
        held: &Contention,
        ticket: &Ticket,
        failed_waits: &mut FailedWaits,
    ) -> Result<()> {
        let clock = &self.engine.clock;
        let retry_at = clock.now().after(held.retry_after.max(MIN_RETRY_AFTER));
        // Closing and the wait limit come first, so that a store whose hints are always ready cannot hide them.
        tokio::select! {
            biased;
            () = self.engine.closing() => return Err(closed()),
            () = self.wait_over() => return Err(self.contended(claim, held.by.clone())),
            () = self.hint(claim, held, failed_waits) => {}
            () = ticket.woken() => {}
            () = clock.sleep_until(retry_at) => {}
            () = session_lost(held.session.as_ref()) => {}
        }
        Ok(())
    }

    /// Completes when the store hints that a request may succeed, or at the end of the pause after a failed `wait`.
    async fn hint(&self, claim: &Claim, held: &Contention, failed_waits: &mut FailedWaits) {
        let clock = &self.engine.clock;
        if clock.now() >= failed_waits.resumes_at {
            let is_hinted = catch_panic("a wait", self.engine.store.wait(claim, held)).await.is_ok();
            if is_hinted {
                failed_waits.backoff = slow_backoff();
                return;
            }
            failed_waits.resumes_at = clock.now().after(failed_waits.backoff.next_jittered());
        }
        clock.sleep_until(failed_waits.resumes_at).await;
    }

    /// Pauses after a retryable failure. Returns the error if it is permanent or has lasted too long.
    async fn back_off(&self, retries: &mut Retries, claim: &Claim, error: Error) -> Result<()> {
        let retry_at = retries.next_attempt(&error, self.engine.clock.now(), claim.ttl())?;
        self.engine.outage.retrying(claim.observed(), &error);
        tokio::select! {
            biased;
            () = self.engine.closing() => Err(closed()),
            () = self.engine.clock.sleep_until(retry_at) => Ok(()),
        }
    }

    fn report_wait(&self, by: impl FnOnce() -> HeldBy) {
        if let Some(on_wait) = &self.wanted.on_wait {
            on_wait(&by());
        }
    }

    fn contended(&self, claim: &Claim, by: HeldBy) -> Error {
        observe::contended(claim.observed());
        let limit = match self.until {
            Some(until) => until.since(self.started),
            None => Duration::ZERO,
        };
        let outcome =
            if limit.is_zero() { "no wait was requested".to_owned() } else { format!("was not free within {limit:?}") };
        let text = format!("\"{}\" {}, and {outcome}", claim.name(), by.obstacle());
        Error::contended(text, Some(by))
    }
}

async fn session_lost(session: Option<&Session>) {
    match session {
        Some(session) => drop(session.lost().await),
        None => std::future::pending().await,
    }
}

/// Completes when the store no longer has this lease. Its session may live on, and no release follows that would wake
/// the waiters.
async fn lease_broken(claim: Option<&Claim>) {
    let Some(claim) = claim else { return std::future::pending().await };
    loop {
        // Subscribed before the check, so that a loss in between is not missed.
        let changed = claim.deadline().changed();
        if claim.deadline().ended_by() == Some(LossReason::NotHeld) {
            return;
        }
        changed.await;
    }
}
