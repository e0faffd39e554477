//! [`Validity`] of a lease.

use std::fmt;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use futures_util::future::select;
use tracing::Span;
use tracing::field::Empty;

use crate::client::engine::{Lifecycle, Phase, Scope, ScopedLease};
use crate::contract::deadline::Deadline;
use crate::contract::{Claim, Session};
use crate::support::{observe, runtime};
use crate::types::{Effect, Error, ErrorKind, Holder, LockName, LossReason, Moment};

/// A view of whether a lease is still valid, which can be passed to async or blocking workers.
///
/// It shares its guard's state but does not keep the lock held: once the guard is released or dropped, it
/// reports the lease as lost. Create more with [`validity`](Validity::validity), which is cheap. It is
/// deliberately not `Clone`, so that `guard.clone()` fails to compile instead of cloning the deref target:
///
/// ```compile_fail,E0599
/// # use lock_core as leasehold;
/// # async fn f(lock: leasehold::Lock) -> leasehold::Result<()> {
/// let guard = lock.acquire().await?;
/// let second_guard = guard.clone();
/// # drop(second_guard); Ok(()) }
/// ```
///
/// Validity depends only on time: `valid until = send time of the last confirmed request + TTL − margin`,
/// measured on a clock that never steps and that counts suspended time. After that the lease is lost, even
/// if the store, the network or the renewal task hangs.
///
/// It cannot stop a process that is paused between a check and a write. For that, send the fencing token
/// with the write.
///
/// A paused virtual machine's clocks can stop. After it resumes, an expired lease looks valid until the next
/// renewal is answered. That renewal is sent within a third of the TTL. If the store is unreachable, the lease
/// looks valid for up to a whole TTL. Only a fence rejects the writes of that time.
pub struct Validity {
    claim: Claim,
    session: Session,
    lifecycle: Arc<Lifecycle>,
    /// Whether the lease has a maximum hold time, which the claim no longer shows once it is lost.
    has_limit: AtomicBool,
    /// The end of a re-entry's maximum hold time, or [`Deadline::NEVER`]. It ends only this view and its copies, and
    /// not the lease.
    ends_at: Moment,
}

/// What the end of a shutdown's grace period means for some work. The lease itself is still held then.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Revocation {
    IsLoss,
    IsIgnored,
}

impl Validity {
    pub(crate) fn new(claim: Claim, session: Session, lifecycle: Arc<Lifecycle>) -> Validity {
        Validity { claim, session, lifecycle, has_limit: AtomicBool::new(false), ends_at: Deadline::NEVER }
    }

    /// Returns another view of the lease, which also ends at `end`.
    pub(super) fn until(&self, end: Option<Moment>) -> Validity {
        Validity { ends_at: self.ends_at.min(end.unwrap_or(Deadline::NEVER)), ..self.validity() }
    }

    /// When this view ends, however often the lease is renewed.
    fn latest_end(&self) -> Moment {
        self.claim.deadline().moment().min(self.ends_at)
    }

    fn has_view_ended_at(&self, now: Moment) -> bool {
        self.ends_at <= now
    }

    pub(super) fn note_limit(&self) {
        self.has_limit.store(true, Ordering::Relaxed);
    }

    fn has_limit(&self) -> bool {
        self.has_limit.load(Ordering::Relaxed)
    }

    pub(crate) fn claim(&self) -> &Claim {
        &self.claim
    }

    pub(crate) fn session(&self) -> &Session {
        &self.session
    }

    /// Returns another view of the same lease, for example to pass to a worker.
    pub fn validity(&self) -> Validity {
        Validity {
            claim: self.claim.clone(),
            session: self.session.clone(),
            lifecycle: self.lifecycle.clone(),
            has_limit: self.has_limit().into(),
            ends_at: self.ends_at,
        }
    }

    /// The lock's name.
    pub fn name(&self) -> &LockName {
        self.claim.name()
    }

    /// The identity of this acquisition.
    pub fn holder(&self) -> Holder {
        self.claim.holder()
    }

    /// Returns the TTL that the store granted, excluding the lock delay. It can exceed the requested TTL if
    /// the store rounds to whole seconds.
    pub fn ttl(&self) -> Duration {
        self.session.validity_ttl()
    }

    /// Returns the time until the lease expires unless renewed, or zero if it is lost. It can be too long after a
    /// virtual machine was paused; see [`Validity`].
    pub fn remaining(&self) -> Duration {
        let now = self.session.now();
        if self.loss_at(now).is_some() || self.is_revoked() { Duration::ZERO } else { self.remaining_at(now) }
    }

    /// Time from `now` until the validity ends.
    pub(super) fn remaining_at(&self, now: Moment) -> Duration {
        self.valid_until().since(now)
    }

    /// When the validity ends unless the lease is renewed.
    pub(super) fn valid_until(&self) -> Moment {
        self.session.deadline().moment().min(self.latest_end())
    }

    /// True if the lease is valid now, by this machine's clock. See [`Validity`] for paused virtual machines.
    pub fn is_valid(&self) -> bool {
        self.loss().is_none()
    }

    /// Checks that the lease is valid. Call it between the steps of blocking work.
    ///
    /// # Errors
    ///
    /// Returns the reason if the lease was lost. It converts into an [`Error`] of kind
    /// [`Lost`](crate::ErrorKind::Lost), so `validity.check()?` works. `?` converts only once: for an error type that
    /// wraps [`Error`], write `validity.check().map_err(leasehold::Error::from)?`.
    pub fn check(&self) -> Result<(), LossReason> {
        match self.loss() {
            Some(reason) => Err(reason),
            None => Ok(()),
        }
    }

    /// Like [`check`](Validity::check), with an error that names the lock.
    pub(crate) fn require(&self) -> Result<(), Error> {
        self.check().map_err(|reason| self.loss_error(reason))
    }

    /// The error for a loss of this lease, which names the lock.
    pub(crate) fn loss_error(&self, reason: LossReason) -> Error {
        let name = self.name().as_str();
        let why = match reason {
            LossReason::Expired if self.has_view_ended_at(self.session.now()) => {
                "a re-entry reached its maximum hold time"
            }
            LossReason::Expired if self.has_limit() && self.claim.loss_at(self.session.now()) == Some(reason) => {
                "it reached its maximum hold time"
            }
            LossReason::Expired if self.claim.is_fixed() => "its fixed TTL ended",
            LossReason::Expired => "no renewal was confirmed before it expired",
            _ => return Error::lost(name, reason, reason),
        };
        Error::lost(name, reason, why)
    }

    fn loss(&self) -> Option<LossReason> {
        self.loss_with(Revocation::IsLoss)
    }

    pub(super) fn loss_with(&self, revocation: Revocation) -> Option<LossReason> {
        match self.loss_at(self.session.now()) {
            None if revocation == Revocation::IsLoss && self.is_revoked() => Some(LossReason::ShutDown),
            loss => loss,
        }
    }

    /// Returns true if a shutdown has told the work to stop. The store still has the lease, and it is still renewed.
    pub(super) fn is_revoked(&self) -> bool {
        self.lifecycle.has_reached(Phase::Revoked)
    }

    /// Returns the reason if the lease is lost at `now`. A [revoked](Validity::is_revoked) lease is not.
    pub(super) fn loss_at(&self, now: Moment) -> Option<LossReason> {
        let loss = self.claim.loss_at(now).or_else(|| self.session.loss_at(now));
        loss.or_else(|| self.has_view_ended_at(now).then_some(LossReason::Expired))
    }

    /// Returns the renewal error since the last confirmed renewal, if any. It helps to explain a loss.
    pub fn renewal_failure(&self) -> Option<Error> {
        let schedule = self.session.schedule();
        if let Some(failure) = schedule.failure() {
            return Some(failure);
        }
        if schedule.is_in_flight() {
            return Some(Error::new(ErrorKind::TimedOut, Effect::Unknown, "no response from the store"));
        }
        None
    }

    /// Waits until the lease is lost, and returns the reason. It completes by the lease's deadline even if
    /// the store hangs.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub async fn lost(&self) -> LossReason {
        self.lost_with(Revocation::IsLoss).await
    }

    /// Waits until [`loss_with`](Validity::loss_with) has a reason.
    pub(super) fn lost_with(&self, revocation: Revocation) -> impl Future<Output = LossReason> {
        runtime::on_any_runtime(self.until_lost(revocation))
    }

    async fn until_lost(&self, revocation: Revocation) -> LossReason {
        loop {
            // Subscribed before the check, so that an end in between is not missed.
            let own = self.claim.deadline().changed();
            if let Some(reason) = self.loss_with(revocation) {
                return reason;
            }
            tokio::select! {
                biased;
                () = own => {}
                () = self.lifecycle.reached(Phase::Revoked), if revocation == Revocation::IsLoss => {}
                _ = self.session.lost() => {}
                () = self.session.sleep_until(self.latest_end()) => {}
            }
        }
    }

    /// Completes when a deadline moves or is ended after this call (not the first poll), or the lease is revoked. It does
    /// not notice that time passes.
    pub(super) fn changed(&self, revocation: Revocation) -> impl Future<Output = ()> {
        let own = self.claim.deadline().changed();
        let session = self.session.deadline().changed();
        async move {
            let deadlines = async {
                select(pin!(own), pin!(session)).await;
            };
            match revocation {
                Revocation::IsLoss => _ = select(pin!(deadlines), pin!(self.lifecycle.reached(Phase::Revoked))).await,
                Revocation::IsIgnored => deadlines.await,
            }
        }
    }

    /// Waits until the deadline is extended beyond its value at the time of this call (not of the first
    /// poll). Useful for forwarding the deadline to another process.
    ///
    /// # Errors
    ///
    /// Returns the reason if the lease is lost first.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub fn renewed(&self) -> impl Future<Output = Result<(), LossReason>> + Send + '_ {
        let known = self.session.deadline().moment();
        async move {
            loop {
                // Subscribe before the checks, so that a renewal in between is not missed.
                let changed = self.session.deadline().changed();
                self.check()?;
                if self.session.deadline().moment() > known {
                    return Ok(());
                }
                tokio::select! {
                    biased;
                    reason = self.lost() => return Err(reason),
                    () = changed => {}
                }
            }
        }
    }

    /// Runs `work` while the lease is valid. When the lease is lost, `work` is dropped at its
    /// current await point.
    ///
    /// `Ok` means that the lease was valid from the first poll of `work` to the last. If the lease is lost
    /// first, the result is an error even if the work completed.
    ///
    /// # Errors
    ///
    /// Returns the reason if the lease was lost.
    ///
    /// # Cancel safety
    ///
    /// As cancel safe as `work`, which is dropped with this future. Dropping it does not stop blocking work,
    /// tasks, processes or requests that it has started; see
    /// [`Lock::run_to_completion`](crate::Lock::run_to_completion).
    pub fn while_held<F: Future>(&self, work: F) -> impl Future<Output = Result<F::Output, LossReason>> {
        // Boxed, because an async block would store the future twice.
        let work = Box::pin(work);
        async move {
            let mut work = work;
            let loss = || self.loss();
            let checks = LossChecks { before_step: loss, after_last_step: loss, lost: self.lost() };
            run_while(checks, work.as_mut(), self.work_span(), self.scope()).await
        }
    }

    /// The scope for work under this lease.
    pub(crate) fn scope(&self) -> Scope {
        Scope::new([self.scoped()])
    }

    pub(super) fn scoped(&self) -> ScopedLease {
        ScopedLease { claim: self.claim.clone(), lifecycle: self.lifecycle.clone() }
    }

    /// The span for work under this lease.
    pub(crate) fn work_span(&self) -> Span {
        tracing::debug_span!(
            "while_held",
            leasehold.lock.name = %self.name(),
            leasehold.holder = %self.holder(),
            error.type = Empty,
            otel.status_code = Empty,
        )
    }
}

/// The three ways in which [`run_while`] learns of a loss.
///
/// After a pause of the process, its timers fire late. A future alone would let the work continue on an expired lease, so
/// the clock is also read before each step of the work and after the last one.
pub(super) struct LossChecks<B, A, L> {
    /// Returns the reason if a lease is already lost. It may leave that to a `lost` that reads the clock in every poll.
    pub(super) before_step: B,
    /// Returns the reason if a lease was lost during the last step.
    pub(super) after_last_step: A,
    /// Completes when a lease is lost, and so wakes work that is waiting.
    pub(super) lost: L,
}

/// Runs `work` inside `span` and `scope` until one of the checks reports a loss.
pub(super) async fn run_while<F: Future>(
    checks: LossChecks<
        impl Fn() -> Option<LossReason>,
        impl Fn() -> Option<LossReason>,
        impl Future<Output = LossReason>,
    >,
    work: Pin<&mut F>,
    span: Span,
    scope: Scope,
) -> Result<F::Output, LossReason> {
    let LossChecks { before_step, after_last_step, lost } = checks;
    let mut lost = pin!(lost);
    let mut work = pin!(observe::in_span(&span, work));
    let ended = poll_fn(|context| {
        if let Some(reason) = before_step() {
            return Poll::Ready(Err(reason));
        }
        if let Poll::Ready(reason) = lost.as_mut().poll(context) {
            return Poll::Ready(Err(reason));
        }
        let Poll::Ready(output) = scope.enter(|| work.as_mut().poll(context)) else { return Poll::Pending };
        match after_last_step() {
            Some(reason) => Poll::Ready(Err(reason)),
            None => Poll::Ready(Ok(output)),
        }
    })
    .await;
    observe::note_failure(&span, ended.as_ref().err());
    ended
}

impl fmt::Debug for Validity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Validity")
            .field("name", self.name())
            .field("holder", &self.holder())
            .field("remaining", &self.remaining())
            .field("loss", &self.loss())
            .finish()
    }
}
