//! [`Pending`]: a claim that is being requested.

use std::future::{pending, ready};
use std::mem;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::runtime::{self, Handle};

use super::lifecycle::Phase;
use super::passing::{MAX_PASS_AGE, may_ask};
use super::queue::{Handover, Step};
use super::request::AcquireRequest;
use super::shared::{Engine, closed};
use super::withdrawal_state::SentRequest;
use crate::contract::call::{answer_with_extensions, catch_panic};
use crate::contract::{Attempt, Claim, Contention, Lease, PassedLease, Session};
use crate::support::observe::{self, Verb};
use crate::support::runtime::current_unless_for_engine;
use crate::types::sync::locked;
use crate::types::{Effect, Error, ErrorKind, FencingToken, Moment, Result, WaitStyle};

/// A granted claim, with its session and token.
pub(crate) struct Grant {
    pub(crate) claim: Claim,
    pub(crate) session: Session,
    pub(crate) token: Option<FencingToken>,
    /// When the lease was found to be valid.
    pub(super) accepted: Moment,
}

/// The store's answer to a request.
pub(super) enum Answer {
    /// The lease is in the claim's [`Step`].
    Granted,
    Held(Arc<Contention>),
}

/// A claim that is being requested. If it is dropped before its lease is accepted, it is withdrawn.
///
/// | state | next |
/// |---|---|
/// | not ready: an earlier release of its holder may be under way | idle, after [`get_ready`](Pending::get_ready) |
/// | idle | requesting, after [`send`](Pending::send); refused, after [`begin_wait`](Pending::begin_wait) |
/// | requesting | idle, granted or decided, after [`answer`](Pending::answer) |
/// | refused | idle, after [`end_wait`](Pending::end_wait); granted, if its [`hint`](Pending::hint) is a passed lease |
/// | granted | decided, after [`accept`](Pending::accept) |
/// | decided: accepted, rejected or evicted | none |
///
/// At most one request is in flight. Whatever the store may have of the claim has exactly one owner: this value, the
/// [`Grant`] or [`Handover`] that it returns, or the withdrawal that its drop starts.
pub(super) struct Pending<'e> {
    engine: &'e Arc<Engine>,
    pub(super) claim: Claim,
    pub(super) step: Step,
    /// The last refusal of this claim.
    pub(super) refusal: Option<Arc<Contention>>,
    /// When its latest request was sent, if that asked for the lock.
    asked_at: Option<Moment>,
    hint_runtime: Option<runtime::Id>,
    /// The [`Handover::request_runtime`] of an inherited request.
    request_runtime: Option<Handle>,
    /// When it sent a request that has timed out in a backlog. The retry can inherit that place, ahead of later releases.
    in_backlog_since: Option<Moment>,
    /// True if the store may have a lease or a queue entry of this claim.
    may_be_known: bool,
    /// True if it is registered among the engine's waiters.
    is_registered: bool,
    /// True if it may be requested: its holder is fresh, or has no release under way.
    is_ready: bool,
    /// True if no waiter may continue it.
    is_decided: bool,
    /// True once a [`Grant`] owns its lease.
    is_accepted: bool,
    is_inherited: bool,
    /// True if another waiter sent its last request.
    has_inherited_request: bool,
}

impl<'e> Pending<'e> {
    /// A new claim for this caller.
    pub(super) fn new(engine: &'e Arc<Engine>, wanted: &AcquireRequest) -> Pending<'e> {
        let mut claim = wanted.claim(&engine.info);
        if claim.reuses_holder() && engine.store.guarantees().tokens_survive.is_some() {
            claim = claim.sparing_unseen_leases();
        }
        Pending::of(engine, claim)
    }

    fn of(engine: &'e Arc<Engine>, claim: Claim) -> Pending<'e> {
        Pending {
            engine,
            is_ready: !claim.reuses_holder(),
            claim,
            step: Step::Idle,
            refusal: None,
            asked_at: None,
            hint_runtime: None,
            request_runtime: None,
            in_backlog_since: None,
            may_be_known: false,
            is_registered: false,
            is_decided: false,
            is_accepted: false,
            is_inherited: false,
            has_inherited_request: false,
        }
    }

    /// Continues the claim of another waiter.
    pub(super) fn resume(engine: &'e Arc<Engine>, handover: Handover) -> Pending<'e> {
        debug_assert!(!handover.claim.reuses_holder(), "a caller-supplied holder is never passed on");
        let is_registered = handover.has_place();
        let mut pending = Pending::of(engine, handover.claim);
        pending.step = handover.step;
        pending.refusal = handover.refusal;
        pending.asked_at = handover.asked_at;
        pending.hint_runtime = handover.hint_runtime;
        pending.may_be_known = handover.may_be_known;
        pending.is_registered = is_registered;
        pending.is_inherited = true;
        pending.has_inherited_request = true;
        // The other runtime may be idle or gone, and would never deliver the hint.
        if pending.hint_runtime != current_runtime() {
            pending.end_wait();
        }
        if let Some(origin) = handover.request_runtime {
            pending.inherit_request_from(origin);
        }
        pending
    }

    /// Makes a request from another runtime fail when that runtime ends, because its timers would then panic.
    fn inherit_request_from(&mut self, origin: Handle) {
        if Some(origin.id()) == current_runtime() {
            self.request_runtime = Some(origin);
            return;
        }
        let Step::Requesting { call, sent } = mem::take(&mut self.step) else {
            unreachable!("BUG: only a request in flight has a runtime");
        };
        let call = self.engine.runtime_ends.of(&origin).cancel_at_end(&origin, &self.claim, call);
        self.step = Step::Requesting { call, sent };
    }

    /// Gives up the claim without withdrawing it. Returns `None` and keeps it if no other waiter could use it.
    pub(super) fn hand_over(&mut self) -> Option<Handover> {
        if self.is_decided || self.claim.reuses_holder() || self.engine.is_closed() {
            return None;
        }
        // The registration and the duty to withdraw pass to the handover, so dropping this value does nothing more.
        if self.has_place() {
            self.register_waiter();
            self.is_registered = false;
        } else {
            self.unregister_waiter();
        }
        self.is_decided = true;
        let request_runtime = match self.step {
            Step::Requesting { .. } if self.has_inherited_request => self.request_runtime.take(),
            Step::Requesting { .. } => current_unless_for_engine(),
            Step::Idle | Step::Refused { .. } | Step::Granted { .. } => None,
        };
        Some(Handover {
            claim: self.claim.clone(),
            step: mem::take(&mut self.step),
            refusal: self.refusal.take(),
            asked_at: self.asked_at,
            may_be_known: mem::take(&mut self.may_be_known),
            hint_runtime: self.hint_runtime,
            request_runtime,
        })
    }

    /// True if it may have a place in the store, or is about to get one.
    pub(super) fn has_place(&self) -> bool {
        self.may_be_known || matches!(self.step, Step::Requesting { .. })
    }

    pub(super) fn is_granted(&self) -> bool {
        matches!(self.step, Step::Granted { .. })
    }

    /// True if the store has seen it, and it has neither a request in flight nor a lease.
    pub(super) fn is_between_requests(&self) -> bool {
        let is_seen = self.may_be_known || self.refusal.is_some();
        is_seen && matches!(self.step, Step::Idle | Step::Refused { .. })
    }

    /// True if the next request needs a new claim.
    pub(super) fn is_spent(&self) -> bool {
        // An entry in the store's queue ends with its session.
        let session = self.refusal.as_ref().and_then(|held| held.session.as_ref());
        let has_lost_entry = session.is_some_and(|session| !session.is_valid());
        matches!(self.step, Step::Idle) && (self.is_decided || has_lost_entry)
    }

    pub(super) fn is_inherited(&self) -> bool {
        self.is_inherited
    }

    pub(super) fn has_inherited_request(&self) -> bool {
        self.has_inherited_request
    }

    pub(super) fn is_ready(&self) -> bool {
        self.is_ready
    }

    /// Waits until no earlier release of a caller-supplied holder can end the lease of this claim. `until` is
    /// the end of the caller's wait; a release in flight is awaited for the call timeout in any case.
    pub(super) async fn get_ready(&mut self, until: Option<Moment>) -> Result<()> {
        let clock = &self.engine.clock;
        let gives_up = async {
            let Some(until) = until else { return pending().await };
            let call_times_out = clock.now().after(self.engine.call_timeout);
            clock.sleep_until(until.max(call_times_out)).await;
        };
        tokio::select! {
            biased;
            () = self.engine.reused_holders.enter(&self.claim) => {}
            () = self.engine.closing() => return Err(closed()),
            () = gives_up => return Err(release_under_way(&self.claim)),
        }
        self.is_ready = true;
        Ok(())
    }

    /// Registers the claim, so that closing withdraws it even if its future is neither polled nor dropped.
    fn register_waiter(&mut self) {
        if !self.is_registered {
            self.is_registered = true;
            locked(&self.engine.waiting_claims).insert(self.claim.holder(), self.claim.clone());
        }
    }

    fn unregister_waiter(&mut self) {
        if self.is_registered {
            self.is_registered = false;
            locked(&self.engine.waiting_claims).remove(&self.claim.holder());
        }
    }

    /// Starts one request. The caller reads `sent` from the clock beforehand, so it is never later than the
    /// actual send.
    pub(super) fn send(&mut self, sent: Moment) {
        debug_assert!(matches!(self.step, Step::Idle), "a claim has one request in flight at a time");
        debug_assert!(self.is_ready, "an earlier release of this holder could end the lease");
        let claim = self.claim.clone();
        let has_asked = self.asked_at.is_some();
        let asks = has_asked || (may_ask(&claim) && self.engine.store.lease_passer().is_some());
        if asks {
            claim.ask_again();
            self.asked_at = Some(sent);
        }
        let call = match self.engine.unanswered_releases.before(&claim) {
            None if asks && !has_asked => self.engine.first_asking_call(claim, sent),
            None => self.engine.request_call(claim),
            Some(earlier) => Box::pin(release_then_request(self.engine.clone(), earlier, claim)),
        };
        self.step = Step::Requesting { call, sent };
        self.has_inherited_request = false;
    }

    /// Awaits the request in flight for `timeout`, and longer if it waits behind its burst. `until` is the end of
    /// the caller's wait.
    pub(super) async fn answer(&mut self, timeout: Duration, until: Option<Moment>) -> Result<Answer> {
        let Step::Requesting { call: ref mut request, sent } = self.step else {
            unreachable!("BUG: a request must be sent before it is awaited");
        };
        let call = self.claim.meter().call(Verb::Request);
        // The request stays in `self` meanwhile, so that a withdrawal can finish it if this future is dropped.
        let request = self.engine.backlog.track(sent, request);
        let extension = || extension_of_request(self.engine, &self.claim, sent, until);
        let answer = answer_with_extensions(timeout, extension, "a request", request).await;
        call.ended(answer.as_ref());
        self.step = Step::Idle;
        let first_sent = self.in_backlog_since.take().unwrap_or(sent);
        if matches!(answer, Some(Ok(_))) {
            self.engine.outage.store_answered();
            if first_sent != sent {
                self.engine.backlog.note_answer(first_sent);
            }
        }
        match answer {
            Some(Ok(Attempt::Granted(lease))) => {
                self.note_grant(lease, sent);
                Ok(Answer::Granted)
            }
            Some(Ok(Attempt::Held(held))) => {
                if self.claim.queues() && self.leaves_trace(&held) {
                    self.may_be_known = true;
                }
                Ok(Answer::Held(Arc::new(held)))
            }
            Some(Err(error)) => {
                if error.is_eviction() {
                    self.is_decided = true;
                }
                if error.may_have_taken_effect() {
                    self.mark_in_doubt();
                }
                Err(error)
            }
            None => {
                if self.engine.backlog.is_advancing_before(first_sent) {
                    self.in_backlog_since = Some(first_sent);
                }
                self.mark_in_doubt();
                Err(self.engine.no_answer(&format!("acquiring \"{}\"", self.claim.name())))
            }
        }
    }

    /// Starts to wait for the store's hint after a refusal, until `retry_at` at the latest.
    pub(super) fn begin_wait(&mut self, held: Arc<Contention>, retry_at: Moment) {
        self.register_waiter();
        if let Some(session) = &held.session {
            // The session keeps the claim's entry in the store's queue, so it is renewed during the wait.
            self.engine.track(session);
        }
        self.refusal = Some(held.clone());
        let store = self.engine.store.shared().clone();
        let claim = self.claim.clone();
        let hint = Box::pin(async move {
            match store.lease_passer() {
                Some(passer) if claim.ask().is_some() => passer.wait_for_lease(&claim, &held).await,
                _ => store.wait(&claim, &held).await.map(|()| None),
            }
        });
        self.step = Step::Refused { hint: Some(hint), retry_at };
        self.hint_runtime = current_runtime();
    }

    /// Completes when the store's `wait` returns, and never if there is none. The claim may then be granted.
    pub(super) async fn hint(&mut self) -> Result<()> {
        let Step::Refused { hint, .. } = &mut self.step else { return pending().await };
        let Some(call) = hint else { return pending().await };
        let hinted = catch_panic("a wait", call).await;
        *hint = None;
        if let Some(passed) = hinted? {
            self.take_passed(passed);
        }
        Ok(())
    }

    /// Treats a passed lease as the answer to the latest request, if it is that. Otherwise the next request decides.
    fn take_passed(&mut self, passed: PassedLease) {
        let Some(sent) = self.asked_at else { return };
        if self.claim.ask() != Some(passed.ask) {
            return;
        }
        if self.engine.clock.now().since(sent) > MAX_PASS_AGE {
            return;
        }
        self.note_grant(passed.lease, sent);
    }

    fn note_grant(&mut self, lease: Lease, sent: Moment) {
        self.may_be_known = true;
        self.claim.set_token(lease.token.as_ref().map(FencingToken::number));
        self.step = Step::Granted { lease, sent };
    }

    /// Makes a refused claim wait only for a timer, which ends at `until` at the latest.
    pub(super) fn wait_without_hint(&mut self, until: Moment) {
        if let Step::Refused { retry_at, .. } = self.step {
            self.step = Step::Refused { hint: None, retry_at: retry_at.min(until) };
        }
    }

    /// Makes the next request of a refused claim due.
    pub(super) fn end_wait(&mut self) {
        if let Step::Refused { .. } = self.step {
            self.step = Step::Idle;
        }
    }

    /// Finishes the call of a claim that is set aside, and keeps its result. The call may have a connection or a turn
    /// that other claims need.
    pub(super) async fn keep_polling(set_aside: Option<&mut Pending<'e>>) -> ! {
        if let Some(own) = set_aside {
            if let Step::Requesting { call, .. } = &mut own.step {
                let answer = catch_panic("a request", &mut *call).await;
                *call = Box::pin(ready(answer));
            } else {
                let _ = own.hint().await;
                own.end_wait();
            }
        }
        pending().await
    }

    /// Turns the granted lease into a [`Grant`]. If it cannot be used, this value keeps it, and releases it when dropped.
    pub(super) async fn accept(&mut self) -> Result<Grant> {
        let Step::Granted { lease, sent } = mem::take(&mut self.step) else {
            unreachable!("BUG: only a granted claim can be accepted");
        };
        self.is_decided = true;
        self.check_ttl(lease.ttl)?;
        if let Some(session) = &lease.session
            && self.has_aged(session, sent)
        {
            // After a failure the lease keeps its deadline, and the background task tries again.
            let _ = Box::pin(self.engine.renew_now(session)).await;
        }
        self.granted(lease, sent)
    }

    /// True if a waiting claim has an entry in the store's queue, or may have left a mark against the shared
    /// holders that block it.
    fn leaves_trace(&self, held: &Contention) -> bool {
        self.engine.store.guarantees().waiting == WaitStyle::Queued || !held.by.share.is_exclusive()
    }

    fn mark_in_doubt(&mut self) {
        self.may_be_known = true;
        self.claim.set_in_doubt();
    }

    /// Applies the limits to the TTL that the store gave, since not every store knows them in advance.
    fn check_ttl(&self, given: Duration) -> Result<()> {
        let claim = &self.claim;
        // Stores count in milliseconds.
        if claim.ttl().saturating_sub(given) < Duration::from_millis(1) {
            return Ok(());
        }
        let limits = self.engine.store.guarantees().limits.longest_ttl(given);
        let lock_delay = claim.lock_delay();
        limits.check(claim.ttl() - lock_delay, lock_delay, claim.is_fixed(), None)?;
        let was_reported = self.engine.has_reported_ttl.swap(true, Ordering::Relaxed);
        if !was_reported {
            observe::ttl_lowered(claim.observed(), claim.ttl(), given);
        }
        Ok(())
    }

    /// True if the session had used half of its validity before the request. Some stores do not renew a waiter's
    /// session, and its work would otherwise start with a lease that is about to expire.
    fn has_aged(&self, session: &Session, sent: Moment) -> bool {
        if self.claim.is_fixed() {
            return false;
        }
        let age = sent.since(session.schedule().last_renewal());
        let validity = session.ttl().saturating_sub(self.claim.lock_delay());
        age > validity / 2 && session.is_valid()
    }

    fn granted(&mut self, lease: Lease, sent: Moment) -> Result<Grant> {
        let clock = &self.engine.clock;
        let session = match lease.session {
            Some(shared) => shared,
            None => Session::single(self.claim.clone(), clock, sent, lease.ttl),
        };
        // The lock delay shortens the validity, so it is applied before the check.
        session.delay_locks(self.claim.lock_delay());
        let now = clock.now();
        if session.loss_at(now).is_some() || self.claim.deadline().is_over() {
            return Err(too_late(&self.claim));
        }
        if self.engine.is_closed() {
            return Err(closed());
        }
        if !self.claim.close_ask() {
            return Err(not_taken(&self.claim));
        }
        debug_assert!(!self.claim.is_settled(), "a claim that was withdrawn must not become a lease");
        self.is_accepted = true;
        self.claim.set_accepted();
        self.may_be_known = false;
        self.engine.track(&session);
        let token = lease.token.map(|token| token.of_share(self.claim.share()));
        Ok(Grant { claim: self.claim.clone(), session, token, accepted: now })
    }
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        self.unregister_waiter();
        // Only the guard may end an accepted lease, even if the store has retired its claim during the request.
        if self.is_accepted {
            return;
        }
        // A caller-supplied holder cannot be replaced, so its next claim must wait for the withdrawal of this one.
        let must_delay_holder = self.claim.reuses_holder() && self.claim.is_retired();
        if self.has_place() || must_delay_holder {
            let request = match mem::take(&mut self.step) {
                Step::Requesting { call, sent } => Some(SentRequest { call, sent }),
                Step::Idle | Step::Refused { .. } | Step::Granted { .. } => None,
            };
            self.engine.withdraw(self.claim.clone(), request);
        }
    }
}

/// Repeats the unanswered release of the holder's `earlier` claim, so that `claim` cannot resume a lease which a late copy
/// of that release would end.
async fn release_then_request(engine: Arc<Engine>, earlier: Claim, claim: Claim) -> Result<Attempt> {
    if let Err(error) = engine.store.release(&earlier, earlier.linger(&engine.clock)).await {
        // Whatever became of that release, nothing was requested for `claim`.
        let text = format!("an earlier release of this holder must be repeated first, which failed: {error}");
        return Err(error.reworded(text));
    }
    engine.unanswered_releases.note_answered(&earlier);
    engine.store.request(&claim).await
}

/// How much longer to await a request that has used up its call timeout. `until` is the end of the caller's wait.
fn extension_of_request(engine: &Engine, claim: &Claim, sent: Moment, until: Option<Moment>) -> Duration {
    // A shutdown allows one call timeout for the calls under way.
    if engine.lifecycle.has_reached(Phase::Draining) {
        return Duration::ZERO;
    }
    // Validity counts from the send, so a later answer would start the work with a lease that is nearly over.
    let validity = claim.ttl().saturating_sub(claim.lock_delay());
    let mut latest = sent.after(validity / 2);
    if let Some(until) = until {
        latest = latest.min(until.after(engine.call_timeout));
    }
    let time_left = engine.backlog.time_left_in_burst(sent).min(engine.clock.until(latest));
    // It is extended in short steps, so that it notices a shutdown.
    time_left.min(engine.backlog.burst_time())
}

fn current_runtime() -> Option<runtime::Id> {
    Handle::try_current().ok().map(|runtime| runtime.id())
}

fn release_under_way(claim: &Claim) -> Error {
    let name = claim.name();
    let holder = claim.holder();
    let text = format!(
        "an earlier release of \"{name}\" by holder {holder} may still be applied; retry after one TTL, or acquire \
         with a new holder"
    );
    Error::refused(ErrorKind::Unavailable, text)
}

fn too_late(claim: &Claim) -> Error {
    let text = format!(
        "\"{}\" was granted, but the response arrived after its validity of {:?} had ended; releasing it",
        claim.name(),
        claim.ttl()
    );
    Error::new(ErrorKind::TimedOut, Effect::None, text)
}

fn not_taken(claim: &Claim) -> Error {
    let name = claim.name();
    let text = format!(
        "\"{name}\" was granted, but released again because the caller did not take it within {MAX_PASS_AGE:?}"
    );
    Error::new(ErrorKind::TimedOut, Effect::None, text)
}
