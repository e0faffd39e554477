//! [`Withdrawal`]: releasing whatever a claim may hold.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::runtime_end::MAX_DELAY;
use super::shared::Engine;
use super::withdrawal_state::{Calls, SentRequest, WithdrawalState};
use super::withdrawals::Settlement;
use crate::contract::call::answer_within;
use crate::contract::{Attempt, Claim, ReleaseOutcome, StoreCall};
use crate::support::observe::{self, Verb};
use crate::support::retry::{Backoff, RELEASE_RETRY_TIME, Retry, final_error, freed_unverified};
use crate::types::{Error, ErrorKind, FencingToken, Moment, Result};

/// Releases whatever a claim may hold: a lease, an entry in the queue, or what a request in flight
/// will still get.
///
/// It owns its data. If it is dropped before its end, its state goes back to the engine, which
/// continues the withdrawal. If the engine's runtime has ended, the state waits there for the next
/// one.
///
/// The [`withdrawals`](super::withdrawals) module lists its states.
pub(crate) struct Withdrawal {
    engine: Arc<Engine>,
    state: WithdrawalState,
    /// True if it runs on the engine's runtime, where only a shutdown drops it early.
    in_background: bool,
    /// True if nothing is left for the engine to continue.
    done: bool,
}

const MIN_RETRY_DELAY: Duration = Duration::from_millis(20);

/// How long a caller waits for a release that fails. The background task continues it afterwards.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReleaseWait {
    /// For one attempt, because it has the output of finished work to return. A minimum hold is still retried.
    FirstAttempt,
    /// For the retries too, because it has asked for the result.
    Retries,
}

impl Withdrawal {
    /// Starts to withdraw `claim` as part of the caller's own future.
    pub(crate) fn start(engine: &Arc<Engine>, claim: Claim, is_lease: bool, now: Moment) -> Withdrawal {
        let state = engine.withdrawals.begin(claim, None, is_lease, now);
        Withdrawal { engine: engine.clone(), state, in_background: false, done: false }
    }

    /// Continues a withdrawal on the engine's runtime.
    pub(crate) fn resume(engine: &Arc<Engine>, state: WithdrawalState) -> Withdrawal {
        Withdrawal { engine: engine.clone(), state, in_background: true, done: false }
    }

    /// Releases the lease of a guard that would have been valid until `valid_until`. If no attempt succeeds or
    /// the claim stays in doubt, the withdrawal continues in the background.
    pub(crate) async fn try_until(mut self, valid_until: Moment, wait: ReleaseWait) -> Result<ReleaseOutcome> {
        match self.attempt().await {
            Ok(outcome) => {
                self.note_released();
                Ok(outcome)
            }
            Err(error)
                if wait == ReleaseWait::FirstAttempt && self.state.claim.linger(&self.engine.clock).is_zero() =>
            {
                Err(error)
            }
            // Boxed, so that the future of a release that succeeds stays small.
            Err(error) => Box::pin(self.retry(error, valid_until)).await,
        }
    }

    /// Repeats a release whose first attempt ended with `failure`, while the caller waits.
    async fn retry(&mut self, mut failure: Error, valid_until: Moment) -> Result<ReleaseOutcome> {
        let clock = self.engine.clock.clone();
        let began = self.state.began;
        // Only the release writes a minimum hold, so it is worth retrying for as long as that lasts.
        let linger = self.state.claim.linger(&clock);
        let has_hold = !linger.is_zero();
        let hold_ends = clock.now().after(linger);
        let until = began.after(RELEASE_RETRY_TIME).max(hold_ends).min(valid_until);
        // The store granted this lease, so a refusal of access may be temporary.
        let mut retry = Retry::for_holder(Some(clock.until(until))).had_access(true);

        let mut may_be_applied = false;
        let mut attempted = began;
        let outcome = loop {
            let now = clock.now();
            // A store that was silent for a whole call timeout has delayed the caller long enough.
            let was_silent = now.since(attempted) >= self.engine.call_timeout;
            let is_out_of_time = now >= until || (was_silent && !has_hold);
            if is_out_of_time || retry.back_off(failure.clone()).await.is_err() {
                // Unless it is done, dropping the withdrawal continues it in the background.
                self.done = is_final(&failure) && !may_be_applied;
                return Err(final_error(failure));
            }
            if failure.may_have_taken_effect() {
                may_be_applied = true;
            }
            attempted = clock.now();
            match self.attempt().await {
                Ok(outcome) => break outcome,
                Err(error) => failure = error,
            }
        };

        self.note_released();
        match outcome {
            ReleaseOutcome::Held => Ok(outcome),
            // The lease may have expired before any attempt arrived, and the hold is then missing.
            ReleaseOutcome::NotHeld if has_hold && clock.now() >= valid_until => Err(failure),
            // An earlier attempt may be the reason why nothing is held, but so may a break.
            ReleaseOutcome::NotHeld if may_be_applied && has_hold => Ok(ReleaseOutcome::Held),
            ReleaseOutcome::NotHeld if may_be_applied => Err(freed_unverified(failure)),
            // The lease may have expired during the retries, which is not a loss before the release.
            ReleaseOutcome::NotHeld if clock.now() >= valid_until => Err(failure),
            ReleaseOutcome::NotHeld => Ok(outcome),
        }
    }

    /// Ends the withdrawal after the store's answer, unless a late call may still be applied.
    fn note_released(&mut self) {
        self.done = !self.state.claim.is_in_doubt() && self.state.quiet_at.is_none();
    }

    /// Retries until the store answers that nothing is held and no late request can be applied.
    ///
    /// After an interrupted call, that is never certain unless the store confirms it. Retries then stop after
    /// one TTL, when any late request's lease has expired. On a shared session such a lease becomes an orphan,
    /// which the next renewal round deletes without affecting the other leases. A successful release is
    /// repeated only to undo late requests, and no caller waits for the repeats.
    pub(crate) async fn finish(mut self) {
        if let Some(last_task) = self.state.last_task.take() {
            // A blocked worker or destructor must not keep every other task's lock, least of all on a shared session,
            // which never expires.
            let _ = tokio::time::timeout(MAX_DELAY, last_task).await;
        }
        if self.state.calls.request.is_some() {
            self.finish_request().await;
            self.repeat_cancelled_request().await;
        }
        let max_delay = (self.state.claim.ttl() / 4).max(MIN_RETRY_DELAY);
        let mut backoff = Backoff::new(MIN_RETRY_DELAY, max_delay);
        let mut retry = Retry::for_holder(None).had_access(true);
        loop {
            let result = self.attempt_in_turn().await;
            // An acquire that does not wait may now send its request, whatever the result was.
            self.state.first_attempt = None;
            match &result {
                Ok(_) if !self.state.claim.is_in_doubt() => break,
                // The call began on the caller's runtime, whose end may have cancelled it. That end waits for the next
                // attempt, and a pause would let the program's threads work on beside the next holder.
                Err(_) if self.state.runtime_delay.is_some() => continue,
                Err(error) if is_final(error) && !self.may_regain_access(error) => {
                    observe::gave_up_withdrawing(self.state.claim.observed(), error);
                    break;
                }
                _ => {}
            }
            let until = self.deadline();
            if self.engine.clock.now() >= until {
                if let Err(error) = result {
                    observe::gave_up_withdrawing(self.state.claim.observed(), &error);
                }
                break;
            }
            let mut delay = backoff.next_delay();
            // Others wait for a lease. The remaining cases are precautions, and keep the longer pauses.
            if self.is_unreleased_lease()
                && let Err(error) = &result
                && let Ok(retry_delay) = retry.next_delay(error)
            {
                delay = retry_delay.min(max_delay);
            }
            let retry_at = self.engine.clock.now().after(delay);
            self.engine.clock.sleep_until(retry_at.min(until)).await;
        }
        if let Some(quiet_at) = self.state.quiet_at {
            // Settled before the sleep, which must delay only a new claim of this holder, and not closing.
            self.settle(Settlement::GaveUp);
            self.engine.clock.sleep_until(quiet_at).await;
        }
        self.done = true;
    }

    /// True if this is a refusal of access that a caller's own release would still retry.
    fn may_regain_access(&self, error: &Error) -> bool {
        let is_recent = self.engine.clock.now() < self.state.began.after(RELEASE_RETRY_TIME);
        error.kind() == ErrorKind::Denied && self.state.is_lease && is_recent
    }

    /// Awaits the request in flight, if there is one. The release that follows undoes a grant.
    async fn finish_request(&mut self) {
        let Some(request) = self.state.calls.request.as_mut() else { return };
        // The timeout counts from the send, because the name may be blocked until the release.
        let timeout = self.engine.call_timeout.saturating_sub(self.engine.clock.now().since(request.sent));
        let call = self.engine.backlog.track(request.sent, &mut request.call);
        let answer = answer_within(timeout, "a request", call).await;
        self.state.calls.request = None;
        if self.state.claim.reuses_holder()
            && let Some(Ok(Attempt::Granted(lease))) = &answer
        {
            // Its release ends only a lease that it has seen.
            self.state.claim.set_token(lease.token.as_ref().map(FencingToken::number));
        }
        let may_still_be_applied = match answer {
            Some(Ok(_)) => false,
            Some(Err(error)) => error.may_have_taken_effect(),
            None => true,
        };
        if may_still_be_applied {
            self.state.claim.set_in_doubt();
        }
        // The request may have retired the claim after this withdrawal began.
        self.state.delay_holder_if_retired(self.engine.clock.now());
    }

    /// Repeats the request of a caller-supplied holder, if a runtime's end has made it fail.
    ///
    /// That request may have been granted, but the release of such a holder ends only a lease whose token it has seen.
    /// The repetition resumes the lease, and its answer has the token.
    async fn repeat_cancelled_request(&mut self) {
        let claim = self.state.claim.clone();
        if !claim.is_stranded() || claim.token() != Some(0) || claim.is_retired() {
            return;
        }
        // Only `releasing` keeps the holder's later claims out. The request would change the TTL of such a claim's lease.
        if self.state.releasing.is_none() {
            return;
        }
        let sent = self.engine.clock.now();
        self.state.calls.request = Some(SentRequest { call: self.engine.request_call(claim), sent });
        self.finish_request().await;
    }

    /// End of the retries: a lease of any earlier request has expired one TTL later.
    fn deadline(&self) -> Moment {
        let claim = &self.state.claim;
        let began = self.state.began;
        let mut since = claim.in_doubt_since().unwrap_or(began);
        if !self.state.settled {
            // Until the store has answered, the claim may also have a lease that was renewed up to the withdrawal.
            since = since.max(began);
        }
        since.after(claim.ttl())
    }

    /// One attempt, with a permit: the releases of thousands of dropped guards must not all be in
    /// flight at once.
    async fn attempt_in_turn(&mut self) -> Result<ReleaseOutcome> {
        let engine = self.engine.clone();
        let _permit = engine.withdrawals.turn().await;
        self.attempt().await
    }

    /// One attempt, unless the holder has acquired the name again.
    async fn attempt(&mut self) -> Result<ReleaseOutcome> {
        if self.state.releasing.is_none() && self.engine.reused_holders.is_used() {
            let Ok(releasing) = self.engine.reused_holders.begin_release(&self.state.claim) else {
                self.settle(Settlement::Confirmed);
                return Ok(ReleaseOutcome::NotHeld);
            };
            self.state.releasing = Some(releasing);
        }
        let answer = self.release().await;
        let claim = &self.state.claim;
        let may_be_applied_late = answer.as_ref().is_err_and(Error::may_have_taken_effect);
        if claim.reuses_holder() {
            let unanswered = &self.engine.unanswered_releases;
            if answer.is_ok() {
                unanswered.note_answered(claim);
            } else if may_be_applied_late && !self.engine.store.hints().refuses_reused_holders {
                unanswered.note_unanswered(claim);
            }
            // Checked afterwards, because the last handle may be dropped at any moment.
            if self.engine.is_orphaned.load(Ordering::SeqCst) {
                unanswered.clear();
            }
        }
        // On a store without tokens, a late release would end the next lease of the same holder.
        if may_be_applied_late && claim.reuses_holder() && claim.token().is_none() {
            self.state.quiet_at = Some(self.engine.clock.now().after(claim.ttl()));
        }
        if self.state.settled && self.state.quiet_at.is_none() {
            // The holder may acquire the name again.
            self.state.releasing = None;
        }
        answer
    }

    /// Makes one call to the store, or continues the one that is in flight.
    async fn release(&mut self) -> Result<ReleaseOutcome> {
        debug_assert!(self.state.calls.request.is_none(), "a release could overtake the request in flight");
        let engine = &self.engine;
        let claim = &self.state.claim;
        let is_from_callers_runtime = self.state.runtime_delay.is_some() && self.state.calls.release.is_some();
        // The call is kept in the state, so that the engine can finish it if this future is dropped.
        let release = self.state.calls.release.get_or_insert_with(|| start_release(engine, claim));
        let call = claim.meter().call(Verb::Release);
        // A background retry is a new call. Its answer must not count as progress on the earlier ones.
        let sent = if self.in_background { engine.clock.now() } else { self.state.began };
        let answer =
            engine.withdrawals.progress().answer_within(&engine.backlog, engine.call_timeout, sent, release).await;
        call.ended(answer.as_ref());
        self.state.calls.release = None;

        let answer = match answer {
            Some(answer) => answer,
            None => Err(engine.no_answer(&format!("releasing \"{}\"", claim.name()))),
        };
        match &answer {
            Ok(outcome) => {
                observe::released(claim.observed());
                self.engine.outage.store_answered();
                // The waiter of a retired claim continues with a new one. Waking it here would make it send
                // requests without a pause.
                if *outcome == ReleaseOutcome::Held || !claim.is_retired() {
                    self.engine.queues.wake_head(claim.name(), claim.share().space());
                }
                self.settle(Settlement::Confirmed);
            }
            // It may have failed only because that runtime is ending. So it is no sign of an outage, and the runtime
            // waits for the next attempt.
            Err(_) if is_from_callers_runtime => {}
            Err(error) => {
                self.engine.outage.release_failed(claim.observed(), error);
                self.state.runtime_delay = None;
            }
        }
        answer
    }

    fn is_unreleased_lease(&self) -> bool {
        self.state.is_lease && !self.state.settled
    }

    /// Stops counting this withdrawal among those that closing and a runtime's end wait for. Only the first call has an
    /// effect.
    fn settle(&mut self, how: Settlement) {
        let was_last = self.engine.withdrawals.settle(&mut self.state, how);
        self.state.runtime_delay = None;
        // A guard may outlive the last handle. The task then waits only for its release, and has no timer left.
        if was_last && self.engine.is_orphaned.load(Ordering::SeqCst) {
            self.engine.task_wakeup.notify_one();
        }
    }
}

/// Returns the call that releases `claim`, preceded by its `before_release` call if it has one.
fn start_release(engine: &Engine, claim: &Claim) -> StoreCall<ReleaseOutcome> {
    let linger = claim.linger(&engine.clock);
    if linger.is_zero() && !claim.is_in_doubt() {
        // Noted before the store is called, so that a waiter that the release wakes already sees the end of a turn.
        engine.queues.note_release(claim);
    }
    let store = engine.store.shared().clone();
    let claim = claim.clone();
    let Some(before_release) = claim.before_release() else {
        return Box::pin(async move { store.release(&claim, linger).await });
    };
    Box::pin(async move {
        match before_release().await {
            Err(error) if error.is_retryable() => return Err(error),
            Err(error) => tracing::warn!(name = %claim.name(), %error, "the lock will show as abandoned"),
            Ok(()) => {}
        }
        store.release(&claim, linger).await
    })
}

/// True if a retry cannot help and the call certainly had no effect.
fn is_final(error: &Error) -> bool {
    !error.is_retryable() && !error.may_have_taken_effect()
}

impl Drop for Withdrawal {
    fn drop(&mut self) {
        if self.done {
            self.state.claim.settle();
            self.settle(Settlement::GaveUp);
            return;
        }
        let mut calls = std::mem::take(&mut self.state.calls);
        if self.in_background {
            // The calls' connections end with the runtime: a request may still be applied.
            if calls.request.is_some() {
                self.state.claim.set_in_doubt();
            }
            calls = Calls::default();
        }
        let state = &mut self.state;
        self.engine.resume_withdrawal(WithdrawalState {
            claim: state.claim.clone(),
            calls,
            began: state.began,
            settled: state.settled,
            is_lease: state.is_lease,
            releasing: state.releasing.take(),
            quiet_at: state.quiet_at,
            first_attempt: state.first_attempt.take(),
            runtime_delay: state.runtime_delay.take(),
            last_task: state.last_task.take(),
        });
    }
}
