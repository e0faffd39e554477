//! [`HeldLease`]: the lease of a guard, whatever share it has.

use std::fmt;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tracing::field::Empty;

use super::upkeep::{Corrections, leave_time_for_hold};
use super::validity::Validity;
use crate::client::engine::{Caller, Engine, Grant, ReleaseWait, Withdrawal};
use crate::contract::{Claim, ReleaseOutcome, StoreCall, refusal};
use crate::support::observe::Verb;
use crate::support::retry::Retry;
use crate::support::{observe, runtime};
use crate::types::{
    Error, ErrorKind, Expiry, FencingToken, Guarantees, HeldBy, Holder, LeaseNeeds, LossReason, Moment, Result, Share,
};

/// A lease that is held until it is released or lost. Every guard has one, and adds what its
/// share allows.
///
/// It starts as *held*. A release, a drop, `detach` or `leave_behind` makes it *released* (`is_released`), after which
/// dropping it sends nothing to the store. A loss does not change this state, because the store may still have an entry
/// to release. The validity always ends before a release is sent. A shutdown waits for the lease from the grant until
/// `abandon`, which is called on drop at the latest.
pub struct HeldLease {
    engine: Arc<Engine>,
    validity: Validity,
    token: Option<FencingToken>,
    /// Set by the first conversion or publication.
    corrections: OnceLock<Arc<Corrections>>,
    is_released: AtomicBool,
    /// True while a shutdown waits for this lease.
    is_counted: AtomicBool,
    /// The task or thread that received the guard.
    caller: OnceLock<Caller>,
    pub(crate) marked: Option<Arc<Marked>>,
}

impl HeldLease {
    pub(crate) fn granted(engine: &Arc<Engine>, grant: Grant) -> HeldLease {
        engine.lifecycle.add_lease();
        let validity = Validity::new(grant.claim, grant.session, engine.lifecycle.clone());
        HeldLease {
            engine: engine.clone(),
            validity,
            token: grant.token,
            corrections: OnceLock::new(),
            is_released: AtomicBool::new(false),
            is_counted: AtomicBool::new(true),
            caller: OnceLock::new(),
            marked: None,
        }
    }

    /// The same lease for a re-entry. It starts as released and uncounted, so dropping it does nothing. Its guard must
    /// reach the work only by reference, which rules out a release or a conversion. It is valid until `end` at the
    /// latest.
    pub(super) fn lend(&self, end: Option<Moment>) -> HeldLease {
        HeldLease {
            engine: self.engine.clone(),
            validity: self.validity.until(end),
            token: self.token.clone(),
            corrections: OnceLock::new(),
            is_released: AtomicBool::new(true),
            is_counted: AtomicBool::new(false),
            caller: OnceLock::new(),
            marked: self.marked.clone(),
        }
    }

    /// The error of a re-entry whose enclosing work has ended, although the lease is still valid.
    pub(super) fn reentry_loss(&self) -> Error {
        Error::lost(self.claim().name().as_str(), LossReason::Released, "the work that this call re-entered has ended")
    }

    /// Starts the minimum and the maximum hold time, when the work can begin. From then on, the calling task counts as
    /// the holder.
    pub(crate) fn start_times(&self, at_least: Option<Duration>, at_most: Option<Duration>) {
        self.caller.get_or_init(|| self.engine.guards.add(self.claim()));
        if let Some(marked) = &self.marked {
            marked.set_restores_previous(false);
        }
        if let Some(length) = at_least {
            self.claim().hold_for(self.engine.clock.now(), length);
            if self.claim().is_fixed() {
                leave_time_for_hold(&self.engine, &self.validity);
            }
        }
        if let Some(length) = at_most {
            self.validity.note_limit();
            self.engine.limit(self.claim(), self.engine.clock.now().after(length));
        }
    }

    /// Stops counting the whole task as the holder, because the lease has ended or covers only the work of a scope.
    pub(super) fn leave_task(&self) {
        if let Some(caller) = self.caller.get() {
            self.engine.guards.remove(*caller);
        }
    }

    pub(crate) fn engine(&self) -> &Arc<Engine> {
        &self.engine
    }

    pub(crate) fn validity(&self) -> &Validity {
        &self.validity
    }

    pub(crate) fn claim(&self) -> &Claim {
        self.validity.claim()
    }

    pub(crate) fn token(&self) -> Option<&FencingToken> {
        self.token.as_ref()
    }

    /// Returns the token of a store that guarantees one.
    pub(crate) fn promised_token(&self) -> Result<FencingToken> {
        self.token.clone().ok_or_else(|| {
            Error::refused(ErrorKind::Protocol, "the store guarantees fencing tokens but granted a lease without one")
        })
    }

    /// Cancels the minimum hold time.
    pub(crate) fn waive_hold(&self) {
        self.claim().waive_hold(self.engine.clock.now());
        if let Some(marked) = &self.marked {
            marked.set_restores_previous(true);
        }
    }

    /// Makes the release keep the abandonment mark, if there is one.
    pub(crate) fn mark_abandoned(&self) {
        if let Some(marked) = &self.marked {
            marked.is_kept.store(true, Ordering::Release);
        }
    }

    pub(crate) async fn renew(&self) -> Result<()> {
        // Without this, a caller's loop over a lost lease would starve other tasks.
        tokio::task::coop::consume_budget().await;
        self.validity.require()?;
        let renewed = runtime::on_any_runtime(self.engine.renew_now(self.validity.session())).await;
        // A loss during the call takes precedence over the call's result.
        self.validity.require()?;
        renewed
    }

    pub(crate) async fn release(self) -> Result<()> {
        self.release_in_place(ReleaseWait::Retries).await
    }

    /// Releases a lease whose guard others may still refer to.
    pub(crate) async fn release_in_place(&self, wait: ReleaseWait) -> Result<()> {
        // Without this, a caller's loop over a store that answers at once would starve other tasks.
        tokio::task::coop::consume_budget().await;
        let now = self.engine.clock.now();
        // Read this first, because `end` ends the validity.
        let valid_until = now.after(self.validity.remaining_at(now));
        let lost = self.end(now);
        if self.settle_if_gone(lost) {
            return Err(self.validity.loss_error(LossReason::NotHeld));
        }
        let withdrawal = Withdrawal::start(&self.engine, self.claim().clone(), self.is_stored_at(now), now);
        let span = tracing::debug_span!(
            "release",
            otel.kind = "client",
            leasehold.store = observe::store_kind(&self.engine.store.realm()),
            leasehold.lock.name = %self.claim().name(),
            leasehold.holder = %self.claim().holder(),
            error.type = Empty,
            otel.status_code = Empty,
        );
        // Pinned first, so that the wrappers do not copy it.
        let release = pin!(withdrawal.try_until(valid_until, wait));
        let released = observe::in_span(&span, runtime::on_any_runtime(release)).await;
        let released = match (lost, released) {
            (Some(reason), _) => Err(self.validity.loss_error(reason)),
            (None, Ok(ReleaseOutcome::Held)) => Ok(()),
            (None, Ok(ReleaseOutcome::NotHeld)) => Err(self.validity.loss_error(LossReason::NotHeld)),
            (None, Err(error)) => Err(error),
        };
        observe::note_failure(&span, released.as_ref().err().map(Error::kind));
        released
    }

    /// Converts the share to `to`. Returns false and changes nothing if other holders conflict, or could after a late
    /// call. A conversion is idempotent, so it is retried until the store has answered, or the lease is lost.
    pub(crate) async fn convert(&mut self, to: Share) -> Result<bool> {
        runtime::on_any_runtime(self.convert_here(to)).await
    }

    /// Downgrades to a reader, which no other holder can block.
    pub(crate) async fn downgrade(&mut self) -> Result<()> {
        let is_converted = self.convert(Share::Read).await?;
        if !is_converted {
            return Err(self.validity.loss_error(LossReason::NotHeld));
        }
        Ok(())
    }

    async fn convert_here(&mut self, to: Share) -> Result<bool> {
        let engine = self.engine.clone();
        let claim = self.claim().clone();
        let Some(converter) = engine.store.converter() else {
            return Err(Error::refused(
                ErrorKind::TooWeak,
                "this store does not support upgrading or downgrading a lease",
            ));
        };
        let corrections = self.corrections.get_or_init(Arc::default).clone();
        let mut turn = corrections.turn.lock().await;
        if to.is_exclusive() && turn.may_be_downgraded {
            // Applied after the upgrade, that call would let readers in beside the writer.
            return Ok(false);
        }
        claim.converting_to(to);
        let own_token = self.token.as_ref().map(FencingToken::number);
        let token = turn.stored_token.or(own_token).unwrap_or_default();
        if to.is_exclusive() {
            // An upgrade takes a new number, even if its response is lost.
            claim.set_token(None);
        }
        let mut retry = Retry::for_holder(None);
        let converted = loop {
            self.validity.require()?;
            match corrections.track(engine.bounded(Verb::Convert, converter.convert(&claim, token, to))).await {
                Err(error) if error.is_retryable() => {
                    if !to.is_exclusive() && error.may_have_taken_effect() {
                        turn.may_be_downgraded = true;
                    }
                    retry.back_off(error).await?;
                }
                answer => break answer?,
            }
        };
        self.validity.require()?;
        let Some(lease) = converted else {
            // The store refuses in the same way if the lease is gone.
            let holders = engine.bounded(Verb::Inspect, engine.store.inspect(claim.name(), to.space())).await;
            if holders.is_ok_and(|holders| holders.iter().all(|by| by.vacant || by.holder != Some(claim.holder()))) {
                // A listing can miss a holder while others come and go, so a renewal decides.
                let _ = engine.renew_now(self.validity.session()).await;
            }
            self.validity.require()?;
            corrections.watch(&engine, &self.validity);
            return Ok(false);
        };
        turn.stored_token = None;
        claim.converted_to(to);
        claim.set_token(lease.token.as_ref().map(FencingToken::number));
        self.token = lease.token.map(|token| token.of_share(to));
        engine.queues.wake_head(claim.name(), to.space());
        Ok(true)
    }

    /// Replaces the value that this lease publishes.
    pub(crate) async fn publish(&self, value: &[u8]) -> Result<()> {
        self.validity.require()?;
        let Some(publisher) = self.engine.store.publisher() else {
            return Err(Error::refused(ErrorKind::TooWeak, "this store does not support publishing values"));
        };
        let corrections = self.corrections.get_or_init(Arc::default);
        corrections.watch(&self.engine, &self.validity);
        let _turn = corrections.turn.lock().await;
        check_value(value)?;
        // Set it before the call, so that a correction publishes this value if the call is lost.
        self.claim().set_value(value);
        let is_held =
            corrections.track(self.engine.bounded(Verb::Publish, publisher.publish(self.claim(), value))).await?;
        if is_held {
            return Ok(());
        }
        let reason = self.validity.check().err().unwrap_or(LossReason::NotHeld);
        self.claim().lose(reason);
        Err(self.validity.loss_error(reason))
    }

    /// Gives up the lease without releasing it.
    pub(crate) fn detach(self) -> Result<Holder> {
        let engine = &self.engine;
        let claim = self.claim();
        let least = Guarantees::NONE.leases(LeaseNeeds::NONE.outlives_process());
        refusal::require(&*engine.store, &least, "this store", || "; keep the guard instead of detaching it".into())?;
        self.validity.require()?;
        let has_times = !claim.linger(&engine.clock).is_zero() || claim.has_limit();
        if !claim.is_fixed() || has_times || self.marked.is_some() {
            let name = claim.name();
            let text = format!(
                "cannot detach \"{name}\": acquire it with fixed(), and without hold_at_least or at_most{}",
                if self.marked.is_some() { " or detect_abandonment" } else { "" }
            );
            return Err(Error::invalid_config(text));
        }
        self.end(engine.clock.now());
        if !matches!(engine.store.guarantees().expiry, Some(Expiry::Ttl(_))) {
            // The client may close a session that is dropped, or keep alive one that is not. So the engine
            // keeps it, and releases it at its end. Nobody can have extended it.
            engine.track(self.validity.session());
        }
        Ok(claim.holder())
    }

    /// Ends the validity of the lease, before the store may grant the name to another holder. Returns
    /// the reason if it was lost before.
    fn end(&self, now: Moment) -> Option<LossReason> {
        let lost = self.validity.loss_at(now);
        observe::guard_released(self.claim().observed(), now, lost, || self.validity.remaining_at(now));
        self.is_released.store(true, Ordering::Release);
        // After a loss or a shutdown's grace period, the work may have been cut short, so its mark stays.
        if let Some(marked) = &self.marked
            && lost.is_none()
            && !self.validity.is_revoked()
        {
            marked.remove_at_release(self.claim());
        }
        self.engine.unlimit(self.claim());
        self.claim().deadline().end(LossReason::Released);
        self.engine.forget(self.validity.session());
        lost
    }

    /// Hands the lease to the engine, which renews it until the handle is closed. The guard no longer releases it.
    pub(super) fn leave_behind(&self) {
        if self.is_released.swap(true, Ordering::AcqRel) {
            return;
        }
        tracing::warn!(
            name = %self.claim().name(),
            "a runtime shut down during work that may still be running; its lock stays held until Locks::close is \
             called or the process exits"
        );
        self.engine.leave_behind(self.claim().clone(), self.validity.session().clone());
    }

    /// Notes that the work is over, and releases the lease in the background unless it was released before.
    pub(crate) fn abandon(&self) {
        if !self.is_released.load(Ordering::Acquire) {
            self.release_in_background();
        }
        // After the release has begun, so that a shutdown that sees no lease also waits for the release.
        if self.is_counted.swap(false, Ordering::AcqRel) {
            self.leave_task();
            self.engine.remove_lease();
        }
    }

    fn release_in_background(&self) {
        // Only a release says that the work has ended. An acquire that is dropped before its work has damaged nothing.
        if self.caller.get().is_some() {
            self.mark_abandoned();
        }
        let now = self.engine.clock.now();
        let lost = self.end(now);
        if self.settle_if_gone(lost) {
            return;
        }
        if self.is_stored_at(now) {
            self.engine.release_lease(self.claim().clone());
        } else {
            self.engine.withdraw(self.claim().clone(), None);
        }
    }

    /// Returns true if the last confirmed renewal still lasts, even if a maximum hold has ended the guard's validity.
    /// Otherwise the release is only a precaution against a renewal whose reply was lost.
    fn is_stored_at(&self, now: Moment) -> bool {
        now < self.validity.session().deadline().moment()
    }

    /// Returns true if the store is known to have nothing to release.
    ///
    /// The claim then leaves its session. A [`Validity`] can outlive the guard, and would otherwise keep the session
    /// renewed, together with any entry that a late request adds.
    fn settle_if_gone(&self, lost: Option<LossReason>) -> bool {
        let is_gone = lost == Some(LossReason::NotHeld) && !self.claim().is_in_doubt();
        if is_gone {
            self.claim().settle();
        }
        is_gone
    }
}

/// Refuses a published value that is too large to send. Most servers have a lower limit.
pub(super) fn check_value(value: &[u8]) -> Result<()> {
    if value.len() <= 16 << 20 {
        return Ok(());
    }
    let text = format!("a value of {} bytes exceeds the limit of 16 MiB; publish an address instead", value.len());
    Err(Error::invalid_config(text))
}

impl Drop for HeldLease {
    fn drop(&mut self) {
        self.abandon();
    }
}

impl fmt::Debug for HeldLease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HeldLease").field("validity", &self.validity).field("token", &self.token).finish()
    }
}

/// The state of a lease that has stored a mark to [detect abandonment](crate::Lock::detect_abandonment).
pub(crate) struct Marked {
    pub(crate) abandoned_by: OnceLock<HeldBy>,
    /// True until the work can begin, and after it has failed: the previous holder's damage is then not repaired.
    restores_previous: AtomicBool,
    /// True if this holder's work did not finish, so that its mark outlives the release.
    is_kept: AtomicBool,
    /// Removes this holder's mark, and puts the previous one back if its argument is true.
    remove: Arc<dyn Fn(bool) -> StoreCall<()> + Send + Sync>,
}

impl Marked {
    pub(crate) fn new(remove: impl Fn(bool) -> StoreCall<()> + Send + Sync + 'static) -> Marked {
        Marked {
            abandoned_by: OnceLock::new(),
            restores_previous: true.into(),
            is_kept: false.into(),
            remove: Arc::new(remove),
        }
    }

    pub(super) fn set_restores_previous(&self, restores: bool) {
        self.restores_previous.store(restores, Ordering::Release);
    }

    /// Makes the release of this claim remove the mark first, unless it is kept.
    pub(super) fn remove_at_release(&self, claim: &Claim) {
        if self.is_kept.load(Ordering::Acquire) {
            return;
        }
        let remove = self.remove.clone();
        let restores = self.restores_previous.load(Ordering::Acquire);
        claim.set_before_release(Arc::new(move || remove(restores)));
    }
}
