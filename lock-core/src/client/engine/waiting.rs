//! [`WaitingAcquire`]: the request-and-wait loop that all stores share.

use std::sync::Arc;
use std::time::Duration;

use super::nesting::Nesting;
use super::pending::{Answer, Grant, Pending};
use super::queue::{Place, REACTION_TIME, Step, Ticket, Wakeups};
use super::request::{AcquireRequest, Releases, WaitLimit};
use super::shared::Engine;
use crate::contract::{Claim, Contention, Session};
use crate::support::observe::{self, Waiter};
use crate::support::retry::{Backoff, Retry, final_error};
use crate::types::not_free::not_free;
use crate::types::{Error, HeldBy, Holder, LossReason, Moment, Result};

/// A store that always answers "retry at once" must not keep a CPU busy.
const MIN_RETRY_AFTER: Duration = Duration::from_millis(1);

/// How long a caller past its limit offers a grant to an older waiter: one tick of the timer, so that it can run.
const MIN_OFFER_TIME: Duration = Duration::from_millis(1);

/// An acquire that waits.
///
/// It waits for the next [`Event`] of its claim's [`Step`], and handles it, until it is granted or fails. It can be
/// dropped, or be given another claim, during any wait, because the step is kept in its [`Place`].
///
/// The wait limit does not end the caller's own request in flight, which may already have been granted.
pub(super) struct WaitingAcquire<'e> {
    engine: &'e Arc<Engine>,
    wanted: &'e AcquireRequest,
    wakeups: Arc<Wakeups>,
    started: Moment,
    /// The end of the wait; `None` if it has no limit.
    until: Option<Moment>,
    /// True once it continues its own claim past the limit.
    is_overdue: bool,
    /// The pauses between the requests of an inherited claim that does not advance.
    advance_backoff: Backoff,
    retry: Retry,
    /// No request is sent before this moment.
    paused_until: Option<Moment>,
    /// The pauses after the store's `wait` has failed, because each call may take a connection that a holder needs.
    hint_backoff: Backoff,
    /// The store's `wait` is not called before this moment.
    hints_resume_at: Moment,
    /// True once it has had to wait for another holder or waiter.
    has_waited: bool,
    /// True from when it has to wait within this process until it sends a request.
    is_parked: bool,
    nesting: Nesting,
    /// Counts this waiter in the metrics.
    counted: Option<Waiter>,
}

enum Event {
    /// It must wait within this process, for this holder if there is one.
    Parked(Option<Claim>),
    MaySend,
    Answered(Result<Answer>),
    /// The store's `wait` has returned.
    Hinted(Result<()>),
    /// A refused claim should be requested again for another reason.
    RetryDue,
    LimitReached,
    /// Another waiter has given it a claim, or checks that it is being polled.
    Woken,
    OfferEnded,
    NestingDue,
}

/// What a waiter does with a claim that the store has refused.
#[derive(Clone, Copy)]
enum AfterRefusal {
    /// Wait for a hint, or for this long.
    Wait(Duration),
    /// Request it again at once, to see whether the claims ahead of it keep leaving.
    RequestAgain,
    /// Withdraw this inherited claim, and continue with the waiter's own.
    ResumeOwnClaim,
    /// End the wait, which is already past its limit.
    GiveUp,
}

impl<'e> WaitingAcquire<'e> {
    pub(super) fn new(
        engine: &'e Arc<Engine>,
        wanted: &'e AcquireRequest,
        started: Moment,
        ticket: &Ticket<'_>,
    ) -> WaitingAcquire<'e> {
        let until = wanted.wait_ends(started);
        let retry = Retry::new(until.map(|until| engine.clock.until(until)));
        let retry = if wanted.is_standby && until.is_none() {
            retry.had_access(engine.outage.has_answered())
        } else {
            retry.outage_limit(wanted.ttl + wanted.lock_delay)
        };
        WaitingAcquire {
            engine,
            wanted,
            wakeups: ticket.wakeups(),
            started,
            until,
            is_overdue: false,
            advance_backoff: Backoff::default(),
            retry,
            paused_until: None,
            hint_backoff: Backoff::slow(),
            hints_resume_at: started,
            has_waited: false,
            is_parked: false,
            nesting: Nesting::default(),
            counted: None,
        }
    }

    /// Continues after the `first` answer, if there was one.
    pub(super) async fn acquire(mut self, mut place: Place<'e>, mut first: Option<Result<Answer>>) -> Result<Grant> {
        loop {
            let event = match first.take() {
                Some(answer) => Event::Answered(answer),
                None => self.next_event(&mut place).await?,
            };
            match event {
                Event::Parked(holder) => {
                    self.is_parked = true;
                    self.report_wait(None, || place.ticket.obstacle(&place.pending.claim, holder.as_ref()));
                }
                // The store may have retired the claim during the pause.
                Event::MaySend if place.pending.claim.is_retired() => place.discard_claim(),
                Event::MaySend => {
                    self.is_parked = false;
                    self.paused_until = None;
                    // Validity counts from before the request is sent.
                    place.pending.send(self.engine.clock.now());
                }
                Event::Answered(Ok(Answer::Granted)) => {
                    if let Some(grant) = self.handle_grant(&mut place).await? {
                        return Ok(grant);
                    }
                }
                Event::Answered(Ok(Answer::Held(held))) => self.handle_refusal(&mut place, held)?,
                // The caller of that claim has left, so nobody retries it.
                Event::Answered(Err(_)) if place.set_aside.is_some() => place.discard_claim(),
                Event::Answered(Err(error)) if error.is_eviction() => {
                    // A request that raced with the eviction may have left an entry or a mark that blocks others.
                    drop(place);
                    self.engine.finish_dropped(&self.wanted.name, Releases::All).await;
                    return Err(error);
                }
                Event::Answered(Err(error)) => self.handle_failure(&mut place, &error)?,
                Event::Hinted(Ok(())) => {
                    self.hint_backoff = Backoff::slow();
                    place.pending.end_wait();
                }
                Event::Hinted(Err(_)) => {
                    self.hints_resume_at = self.engine.clock.now().after(self.hint_backoff.next_jittered());
                    place.pending.wait_without_hint(self.hints_resume_at);
                }
                Event::RetryDue => place.pending.end_wait(),
                Event::LimitReached => self.handle_limit(&mut place)?,
                Event::Woken => self.handle_handovers(&mut place),
                Event::OfferEnded => place.end_offer(),
                Event::NestingDue => self.nesting.recheck(self.engine, self.wanted),
            }
        }
    }

    async fn next_event(&self, place: &mut Place<'e>) -> Result<Event> {
        // Only a head may keep a claim that the store has seen. The claim may have an entry in the store's queue, and a
        // late copy of its request may be granted, which only another request would reveal.
        let must_withdraw = place.pending.is_between_requests() && !place.ticket.is_head();
        if must_withdraw || place.pending.is_spent() {
            place.discard_claim();
        }
        let is_requesting = matches!(place.pending.step, Step::Requesting { .. });
        place.ticket.note_next_step(self.next_step_due(&place.pending), is_requesting);
        // The caller has had its own refusal, so it does not await these further requests beyond its deadline.
        let is_extra = (place.set_aside.is_some() || self.is_overdue) && !place.pending.is_granted();
        tokio::select! {
            biased;
            error = self.engine.closed_for(self.wanted) => Err(error),
            () = self.wakeups.handover.notified() => Ok(Event::Woken),
            () = self.sleep_until(place.offer_ends_at()) => Ok(Event::OfferEnded),
            () = self.sleep_until(self.nesting.recheck_at) => Ok(Event::NestingDue),
            () = self.wait_over(), if is_extra => Ok(Event::LimitReached),
            event = self.next_event_of(&mut place.pending, &place.ticket) => event,
            never = Pending::keep_polling(place.set_aside.as_deref_mut()) => match never {},
        }
    }

    /// When a timer ends the claim's current step at the latest.
    ///
    /// A request that is awaited longer, behind its burst, makes its waiter look stalled. That costs it only its turn
    /// within this process, which a timeout would have cost it too.
    fn next_step_due(&self, pending: &Pending<'e>) -> Option<Moment> {
        match pending.step {
            Step::Requesting { sent, .. } => Some(sent.after(self.engine.call_timeout)),
            Step::Refused { retry_at, .. } => Some(retry_at),
            Step::Idle | Step::Granted { .. } => None,
        }
    }

    async fn next_event_of(&self, pending: &mut Pending<'e>, ticket: &Ticket<'_>) -> Result<Event> {
        match pending.step {
            Step::Idle => self.wait_for_turn(pending, ticket).await,
            Step::Requesting { sent, .. } => {
                // The timeout counts from the send, or a request that hangs could be passed on for ever.
                let timeout = self.engine.call_timeout.saturating_sub(self.engine.clock.now().since(sent));
                Ok(Event::Answered(pending.answer(timeout, self.until).await))
            }
            Step::Refused { retry_at, .. } => Ok(self.wait_after_refusal(pending, retry_at).await),
            Step::Granted { .. } => Ok(Event::Answered(Ok(Answer::Granted))),
        }
    }

    /// Waits until any pause is over, the ticket is a head of this process's queue, and the previous local holder has
    /// lost or released the lock.
    async fn wait_for_turn(&self, pending: &mut Pending<'e>, ticket: &Ticket<'_>) -> Result<Event> {
        if self.paused_until.is_some() {
            self.sleep_until(self.paused_until).await;
        }
        loop {
            let holder = ticket.local_holder();
            let held_back = ticket.held_back_until(self.engine.clock.now());
            if holder.is_none() && held_back.is_none() && ticket.is_head() {
                // The previous head's failure also answers a waiter that was parked until its limit. Another request
                // could add a second call timeout.
                if self.is_parked
                    && self.is_past_limit()
                    && let Some(failure) = ticket.failure()
                {
                    return Err(final_error(failure));
                }
                if !pending.is_ready() {
                    pending.get_ready(self.until).await?;
                }
                return Ok(Event::MaySend);
            }
            let holder_claim = holder.as_ref().map(|holder| &holder.claim);
            let holder_session = holder.as_ref().map(|holder| &holder.session);
            if !self.is_parked {
                return Ok(Event::Parked(holder_claim.cloned()));
            }
            tokio::select! {
                biased;
                () = self.wait_over() => {
                    if holder.is_none() && self.wait_for_answer_to_head(ticket).await {
                        continue;
                    }
                    // A store that cannot answer does not mean that the lock is held.
                    if holder.is_none() && let Some(failure) = ticket.failure() {
                        return Err(final_error(failure));
                    }
                    return Err(self.contended(&pending.claim, ticket.obstacle(&pending.claim, holder_claim)));
                }
                () = self.wakeups.turn.notified() => {}
                () = session_lost(holder_session) => {}
                () = lease_broken(holder_claim) => {}
                () = self.sleep_until(held_back) => {}
            }
        }
    }

    /// At the limit of a parked waiter, awaits a head's request in flight if the store has said nothing during the
    /// whole wait. Only that tells a busy lock from a silent store. Returns true if this waiter must check again.
    async fn wait_for_answer_to_head(&self, ticket: &Ticket<'_>) -> bool {
        if !ticket.wake_at_first_answer_since(self.started) {
            return false;
        }
        let latest = self.until.map(|until| until.after(self.engine.call_timeout));
        tokio::select! {
            biased;
            () = self.wakeups.turn.notified() => ticket.failure().is_none(),
            () = self.sleep_until(latest) => false,
        }
    }

    /// Waits for a hint, or until the current lease can have ended.
    async fn wait_after_refusal(&self, pending: &mut Pending<'e>, retry_at: Moment) -> Event {
        let session = pending.refusal.as_ref().and_then(|held| held.session.clone());
        // The wait limit comes first, so that a store whose hints are always ready cannot hide it.
        tokio::select! {
            biased;
            () = self.wait_over() => Event::LimitReached,
            hinted = pending.hint() => Event::Hinted(hinted),
            () = self.wakeups.turn.notified() => Event::RetryDue,
            () = self.engine.clock.sleep_until(retry_at) => Event::RetryDue,
            () = session_lost(session.as_ref()) => Event::RetryDue,
        }
    }

    fn handle_handovers(&mut self, place: &mut Place<'e>) {
        if !place.take_handovers() {
            return;
        }
        self.paused_until = None;
        if place.set_aside.is_some() {
            // Only a request shows whether the inherited claim moves forward.
            place.pending.end_wait();
        }
    }

    /// Returns the grant, unless it belongs to an older waiter or came too late.
    async fn handle_grant(&mut self, place: &mut Place<'e>) -> Result<Option<Grant>> {
        let now = self.engine.clock.now();
        let time_left = self.until.map_or(Duration::MAX, |until| until.since(now));
        let offer_ends_at = now.after(time_left.clamp(MIN_OFFER_TIME, REACTION_TIME));
        if place.offer_grant(offer_ends_at) {
            self.retry.note_answer();
            // It gets the older waiter's claim in exchange, so it does not start a new one yet.
            self.paused_until = Some(offer_ends_at);
            return Ok(None);
        }
        match place.pending.accept().await {
            Ok(grant) => {
                place.leave_served(&grant);
                Ok(Some(grant))
            }
            Err(error) => {
                self.handle_failure(place, &error)?;
                Ok(None)
            }
        }
    }

    fn handle_refusal(&mut self, place: &mut Place<'e>, held: Arc<Contention>) -> Result<()> {
        self.retry.note_answer();
        let claim = &place.pending.claim;
        // The queue learns of the refusal before the caller, so that a waiter that starts in response sees it too.
        place.ticket.note_refusal(claim, &held, self.engine.store.guarantees().waiting);
        if place.blocks_itself(&held.by) {
            place.discard_claim();
            place.pending.end_wait();
            return Ok(());
        }
        observe::waiting(claim.observed(), &held.by);
        self.report_wait(held.by.holder, || held.by.clone());

        let now = self.engine.clock.now();
        let usual_pause = held.retry_after.max(MIN_RETRY_AFTER);
        let next = self.decide_after_refusal(place, &held.by, usual_pause);
        let pause = match next {
            AfterRefusal::Wait(pause) => pause,
            AfterRefusal::RequestAgain => Duration::ZERO,
            AfterRefusal::ResumeOwnClaim | AfterRefusal::GiveUp => usual_pause,
        };
        // Also for a claim that leaves: the error names this refusal, and another waiter may continue the wait.
        place.pending.begin_wait(held, now.after(pause));
        if now < self.hints_resume_at {
            place.pending.wait_without_hint(self.hints_resume_at);
        }

        let is_out_of_time = self.deadline().is_some_and(|deadline| now >= deadline);
        match next {
            AfterRefusal::GiveUp => return Err(self.gave_up(place)),
            AfterRefusal::ResumeOwnClaim => place.discard_claim(),
            AfterRefusal::Wait(_) | AfterRefusal::RequestAgain if is_out_of_time => self.handle_limit(place)?,
            AfterRefusal::RequestAgain => place.pending.end_wait(),
            AfterRefusal::Wait(_) => {}
        }
        Ok(())
    }

    /// Compares the `obstacle` with the claim's previous refusal, so it must be called before that is replaced.
    fn decide_after_refusal(&mut self, place: &Place<'e>, obstacle: &HeldBy, usual_pause: Duration) -> AfterRefusal {
        if !self.is_overdue && place.set_aside.is_none() {
            return AfterRefusal::Wait(usual_pause);
        }
        // A claim whose caller's time is over stays only while those ahead of it are leaving. Otherwise a free name
        // could serve nobody, and if it stayed longer, it would take the turn of another process.
        let Some(earlier) = &place.pending.refusal else { return AfterRefusal::RequestAgain };
        if has_advanced(&earlier.by, obstacle) {
            return AfterRefusal::RequestAgain;
        }
        if self.is_overdue {
            return AfterRefusal::GiveUp;
        }
        if self.may_advance(obstacle) {
            return AfterRefusal::Wait(usual_pause.min(self.advance_backoff.next_delay()));
        }
        AfterRefusal::ResumeOwnClaim
    }

    /// True if the claims ahead may be leaving, although none has left since the last request. A withdrawal can take
    /// longer than a request.
    fn may_advance(&self, obstacle: &HeldBy) -> bool {
        // A waiter with a smaller limit, such as a writer before a reader, may itself be waiting for holders.
        let is_free = obstacle.waiting && obstacle.share.limit() >= self.wanted.share.limit();
        is_free || self.engine.is_releasing(&self.wanted.name)
    }

    /// Ends the wait, unless the next waiter cannot continue the claim. This caller then does so itself.
    fn handle_limit(&mut self, place: &mut Place<'e>) -> Result<()> {
        if self.is_overdue || self.engine.clock.now() >= self.overdue_until() || !place.ticket.lacks_heir() {
            return Err(self.gave_up(place));
        }
        self.is_overdue = true;
        place.pending.end_wait();
        Ok(())
    }

    /// The last moment for a request past the wait limit.
    fn overdue_until(&self) -> Moment {
        let limit = self.limit();
        self.started.after(limit).after(limit.min(self.engine.call_timeout))
    }

    /// Plans the retry after a failure. Returns the error if it is permanent or has lasted too long.
    fn handle_failure(&mut self, place: &mut Place<'e>, error: &Error) -> Result<()> {
        // The error may concern only the previous waiter, whose runtime may have ended.
        if place.pending.has_inherited_request() && !error.is_retryable() {
            return Ok(());
        }
        let delay = place.ticket.retry_after(error, &mut self.retry)?;
        self.engine.outage.retrying(place.pending.claim.observed(), error);
        self.paused_until = Some(self.engine.clock.now().after(delay));
        self.count_waiter();
        Ok(())
    }

    /// Notes that the caller has to wait. `by` is lazy, because it may count the waiters ahead.
    fn report_wait(&mut self, obstacle: Option<Holder>, by: impl FnOnce() -> HeldBy) {
        self.count_waiter();
        if !self.has_waited && self.wanted.wait_limit != WaitLimit::For(Duration::ZERO) {
            self.has_waited = true;
            self.nesting = Nesting::check(self.engine, self.wanted, obstacle);
        }
        if let Some(on_wait) = &self.wanted.on_wait {
            on_wait(&by());
        }
    }

    fn count_waiter(&mut self) {
        if self.counted.is_none() {
            self.counted = Some(self.wanted.meter.waiter());
        }
    }

    fn deadline(&self) -> Option<Moment> {
        if self.is_overdue { Some(self.overdue_until()) } else { self.until }
    }

    fn is_past_limit(&self) -> bool {
        self.until.is_some_and(|until| self.engine.clock.now() >= until)
    }

    async fn wait_over(&self) {
        self.sleep_until(self.deadline()).await;
    }

    async fn sleep_until(&self, moment: Option<Moment>) {
        match moment {
            Some(moment) => self.engine.clock.sleep_until(moment).await,
            None => std::future::pending().await,
        }
    }

    fn limit(&self) -> Duration {
        self.until.map_or(Duration::ZERO, |until| until.since(self.started))
    }

    fn gave_up(&self, place: &Place<'e>) -> Error {
        let pending = &place.pending;
        let by = match &pending.refusal {
            Some(held) => held.by.clone(),
            None => place.ticket.obstacle(&pending.claim, None),
        };
        self.contended(&pending.claim, by)
    }

    fn contended(&self, claim: &Claim, by: HeldBy) -> Error {
        observe::contended(claim.observed());
        not_free(claim.name(), by, self.wanted.call_limit)
    }
}

/// True if a claim has moved forward in the store's queue between these two refusals.
fn has_advanced(earlier: &HeldBy, later: &HeldBy) -> bool {
    match (earlier.ahead, later.ahead) {
        (Some(earlier), Some(later)) => later < earlier,
        _ => false,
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
