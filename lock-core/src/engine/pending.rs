//! [`Pending`]: a claim that is being requested.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::call::answer_within;
use super::handover::{Handover, SentRequest};
use super::shared::{Engine, closed};
use crate::contract::{Attempt, Claim, Contention, Lease, Session};
use crate::observe::{self, Verb};
use crate::sync::locked;
use crate::types::{Effect, Error, ErrorKind, FencingToken, Moment, Result, WaitStyle};

/// A granted claim, with its session and token.
pub(crate) struct Grant {
    pub(crate) claim: Claim,
    pub(crate) session: Session,
    pub(crate) token: Option<FencingToken>,
}

/// Outcome of a request.
pub(super) enum RequestOutcome {
    /// The store granted a lease, which was valid when the response was handled at `answered`.
    Granted { grant: Grant, answered: Moment },
    /// The store refused the request.
    Held(Box<Contention>),
    /// It was granted, but its validity is already over.
    TooLate,
    /// It was granted, but the handle was closed meanwhile.
    Closed,
}

/// A claim that is being requested. If it is dropped before it is granted, it is withdrawn.
///
/// | state | next |
/// |---|---|
/// | not ready: an earlier release of its holder may be under way | idle, after [`get_ready`](Pending::get_ready) |
/// | idle | in flight, after [`send`](Pending::send) |
/// | in flight | idle or decided, after [`answer`](Pending::answer) |
/// | decided: granted or evicted | none |
///
/// At most one request is in flight. Whatever the store may have of the claim has exactly one owner: this value, the
/// [`Grant`] or [`Handover`] that it returns, or the withdrawal that its drop starts.
pub(super) struct Pending<'e> {
    engine: &'e Arc<Engine>,
    pub(super) claim: Claim,
    /// The request in flight.
    request: Option<SentRequest>,
    /// True if the store may have a lease or a queue entry of this claim.
    may_be_known: bool,
    /// True if it is registered among the engine's waiters.
    is_registered: bool,
    /// True if it may be requested: its holder is fresh, or has no release under way.
    is_ready: bool,
    /// True if the store has granted or evicted it, so that no other waiter may continue it.
    is_decided: bool,
}

impl<'e> Pending<'e> {
    pub(super) fn new(engine: &'e Arc<Engine>, claim: Claim) -> Pending<'e> {
        let is_ready = !claim.reuses_holder();
        Pending { engine, claim, request: None, may_be_known: false, is_registered: false, is_ready, is_decided: false }
    }

    /// Continues the claim of another waiter.
    pub(super) fn resume(engine: &'e Arc<Engine>, handover: Handover) -> Pending<'e> {
        let Handover { claim, request } = handover;
        debug_assert!(!claim.reuses_holder(), "a caller-supplied holder is never passed on");
        Pending { engine, claim, request, may_be_known: true, is_registered: true, is_ready: true, is_decided: false }
    }

    /// Gives up the claim without withdrawing it. Returns `None` and keeps it if no other waiter could use it.
    pub(super) fn hand_over(&mut self) -> Option<Handover> {
        let has_place = self.may_be_known || self.request.is_some();
        if !has_place || self.is_decided || self.claim.reuses_holder() || self.engine.is_closed() {
            return None;
        }
        // The registration and the duty to withdraw pass to the handover, so dropping this value does nothing more.
        self.register_waiter();
        self.is_registered = false;
        self.may_be_known = false;
        Some(Handover { claim: self.claim.clone(), request: self.request.take() })
    }

    /// When the request in flight was sent, if there is one.
    pub(super) fn in_flight_since(&self) -> Option<Moment> {
        self.request.as_ref().map(|request| request.sent)
    }

    pub(super) fn is_ready(&self) -> bool {
        self.is_ready
    }

    /// Waits until no earlier release of a caller-supplied holder can end the lease of this claim. `until` is
    /// the end of the caller's wait; a release in flight is awaited for the call timeout in any case.
    pub(super) async fn get_ready(&mut self, until: Option<Moment>) -> Result<()> {
        let clock = &self.engine.clock;
        let gives_up = async {
            let Some(until) = until else { return std::future::pending().await };
            let call_times_out = clock.now().after(self.engine.call_timeout);
            clock.sleep_until(until.max(call_times_out)).await;
        };
        tokio::select! {
            biased;
            () = self.engine.holders.enter(&self.claim) => {}
            () = self.engine.closing() => return Err(closed()),
            () = gives_up => return Err(release_under_way(&self.claim)),
        }
        self.is_ready = true;
        Ok(())
    }

    /// Registers the claim, so that closing withdraws it even if its future is neither polled nor dropped.
    pub(super) fn register_waiter(&mut self) {
        if !self.is_registered {
            self.is_registered = true;
            locked(&self.engine.waiters).insert(self.claim.holder(), self.claim.clone());
        }
    }

    /// Starts one request. The caller reads `sent` from the clock beforehand, so it is never later than the
    /// actual send.
    pub(super) fn send(&mut self, sent: Moment) {
        debug_assert!(self.request.is_none(), "a claim has one request in flight at a time");
        debug_assert!(self.is_ready, "an earlier release of this holder could end the lease");
        let call = self.engine.store.clone().request_owned(self.claim.clone());
        self.request = Some(SentRequest { call, sent });
    }

    /// Awaits the request in flight for at most `timeout`.
    pub(super) async fn answer(&mut self, timeout: Duration) -> Result<RequestOutcome> {
        let request = self.request.as_mut().expect("BUG: a request must be sent before it is awaited");
        let sent = request.sent;
        let call = self.claim.meter().call(Verb::Request);
        // The request stays in `self` meanwhile, so that a withdrawal can finish it if this future is dropped.
        let answer = answer_within(timeout, "a request", &mut request.call).await;
        call.ended(answer.as_ref());
        self.request = None;
        if matches!(answer, Some(Ok(_))) {
            self.engine.outage.store_answered();
        }
        match answer {
            Some(Ok(Attempt::Granted(lease))) => {
                // Set first: if a check below fails or this future is dropped, the lease must be released.
                self.may_be_known = true;
                self.is_decided = true;
                self.claim.set_token(lease.token.as_ref().map(FencingToken::number));
                self.check_ttl(lease.ttl)?;
                if let Some(session) = &lease.session
                    && self.has_aged(session, sent)
                {
                    // After a failure the lease keeps its deadline, and the background task tries again.
                    let _ = Box::pin(self.engine.renew_now(session)).await;
                }
                Ok(self.granted(lease, sent))
            }
            Some(Ok(Attempt::Held(held))) => {
                if self.claim.queues() && self.leaves_trace(&held) {
                    self.may_be_known = true;
                }
                Ok(RequestOutcome::Held(Box::new(held)))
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
                self.mark_in_doubt();
                Err(self.engine.no_answer(&format!("acquiring \"{}\"", self.claim.name())))
            }
        }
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

    /// Turns a lease into a [`Grant`]. If it cannot be used, this value keeps it, and releases it when dropped.
    fn granted(&mut self, lease: Lease, sent: Moment) -> RequestOutcome {
        let clock = &self.engine.clock;
        let session = match lease.session {
            Some(shared) => shared,
            None => Session::single(self.claim.clone(), clock, sent, lease.ttl),
        };
        // The lock delay shortens the validity, so it is applied before the check.
        session.delay_locks(self.claim.lock_delay());
        let now = clock.now();
        if session.loss_at(now).is_some() || self.claim.deadline().is_over() {
            return RequestOutcome::TooLate;
        }
        if self.engine.is_closed() {
            return RequestOutcome::Closed;
        }
        debug_assert!(!self.claim.is_settled(), "a claim that was withdrawn must not become a lease");
        // The grant owns the lease from here on.
        self.may_be_known = false;
        self.engine.track(&session);
        let token = lease.token.map(|token| token.of_share(self.claim.share()));
        let grant = Grant { claim: self.claim.clone(), session, token };
        RequestOutcome::Granted { grant, answered: now }
    }
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        if self.is_registered {
            locked(&self.engine.waiters).remove(&self.claim.holder());
        }
        let has_place = self.request.is_some() || self.may_be_known;
        // A caller-supplied holder cannot be replaced, so a withdrawal holds its next claim back for one TTL.
        let must_delay_holder = self.claim.reuses_holder() && self.claim.is_retired();
        if has_place || must_delay_holder {
            let call = self.request.take().map(|request| request.call);
            self.engine.withdraw(self.claim.clone(), call);
        }
    }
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

pub(super) fn too_late(claim: &Claim) -> Error {
    let text = format!(
        "\"{}\" was granted, but the response arrived after its validity of {:?} had ended; releasing it",
        claim.name(),
        claim.ttl()
    );
    Error::new(ErrorKind::TimedOut, Effect::None, text)
}
