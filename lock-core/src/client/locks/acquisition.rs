//! [`Acquisition`]: validates a request, and turns its grant into a guard.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use tracing::field::Empty;

use super::guard::sealed::Held;
use super::handle::EngineHandle;
use super::held_lease::{HeldLease, check_value};
use super::options::LockOptions;
use super::step::{Role, Step};
use crate::client::engine::{AcquireRequest, WaitLimit, acquire};
use crate::contract::StoreCall;
use crate::support::{observe, runtime};
use crate::types::{Error, Expiry, Guarantees, LockName, Offer, Offers, Result, Share};

/// A request for a share of a name. Every kind of lock acquires through it.
pub(super) struct Acquisition<'a> {
    pub(super) owner: &'a Arc<EngineHandle>,
    pub(super) name: &'a Result<LockName>,
    pub(super) options: &'a LockOptions,
    pub(super) share: Share,
    /// The value that the holder publishes.
    pub(super) value: Option<Arc<[u8]>>,
}

/// A request, or the wait for the store that it must be checked against.
#[allow(clippy::large_enum_variant, reason = "a box would cost every acquire an allocation")]
enum Request {
    Checked(AcquireRequest),
    AwaitsStore(StoreCall<AcquireRequest>),
}

impl Acquisition<'_> {
    /// Acquires the share, waiting up to the configured limit.
    pub(super) fn acquire<T: Held>(self) -> impl Future<Output = Result<T>> + Send + 'static + use<T> {
        let step = Step::within(self.options.wait, Role::Whole);
        self.acquire_as(step)
    }

    /// Acquires the share as one step of a call, waiting until that call's deadline.
    pub(super) fn acquire_as<T: Held>(self, step: Step) -> impl Future<Output = Result<T>> + Send + 'static + use<T> {
        let expect_lease = |lease: Option<T>| lease.expect("BUG: an acquire that waits ends with a lease or an error");
        self.start(step.time_left, step, expect_lease)
    }

    /// Acquires the share without waiting.
    pub(super) fn try_acquire<T: Held>(self) -> impl Future<Output = Result<Option<T>>> + Send + 'static + use<T> {
        self.try_as(Step::of_try(Role::Whole))
    }

    /// Acquires the share as one step of a call, without waiting.
    pub(super) fn try_as<T: Held>(
        self,
        step: Step,
    ) -> impl Future<Output = Result<Option<T>>> + Send + 'static + use<T> {
        self.start(WaitLimit::None, step, |lease| lease)
    }

    /// `finish` converts the result. Wrapping the future instead would copy it on every acquire.
    fn start<T: Held, R: 'static>(
        &self,
        wait_limit: WaitLimit,
        step: Step,
        finish: fn(Option<T>) -> R,
    ) -> impl Future<Output = Result<R>> + Send + 'static + use<T, R> {
        let request = if self.owner.engine().store.is_connected() {
            self.checked_request(wait_limit, step).map(Request::Checked)
        } else {
            self.request_once_connected(wait_limit, step).map(Request::AwaitsStore)
        };
        let owner = self.owner.clone();
        let class = self.options.class;
        let LockOptions { hold_at_least, at_most, write_mark, .. } = *self.options;
        async move {
            // The mark's time limit counts from here, and so includes a wait for the connection.
            let mark = write_mark.map(|write| (write, owner.engine().clock.now()));
            let mut wanted = match request? {
                Request::Checked(wanted) => wanted,
                Request::AwaitsStore(checked) => checked.await?,
            };
            // Without this, a caller's loop over a store that answers at once would starve other tasks.
            tokio::task::coop::consume_budget().await;
            wanted.caller = Some(owner.engine().guards.caller());
            let span = tracing::debug_span!(
                "acquire",
                otel.kind = "client",
                leasehold.store = observe::store_kind(&owner.engine().store.realm()),
                leasehold.lock.name = %wanted.name,
                leasehold.lock.class = class,
                leasehold.lock.ttl = wanted.ttl.as_secs_f64(),
                leasehold.holder = Empty,
                leasehold.token = Empty,
                error.type = Empty,
                otel.status_code = Empty,
            );
            let grant = observe::in_span(&span, runtime::on_any_runtime(acquire(owner.engine(), &wanted))).await;
            observe::note_failure(&span, grant.as_ref().err().map(Error::kind));
            let Some(grant) = grant? else { return Ok(finish(None)) };
            observe::note_grant(&span, grant.claim.holder(), grant.token.as_ref());
            let lease = HeldLease::granted(owner.engine(), grant);
            // A shutdown on another thread may have found no lease just before this one was counted.
            owner.engine().check_open_for(&wanted)?;
            let lease = match mark {
                Some((write, started)) => runtime::on_any_runtime(write(lease, step.time_left, started)).await?,
                None => lease,
            };
            if step.starts_hold_times() {
                lease.start_times(hold_at_least, at_most);
            }
            Ok(finish(Some(T::of(lease)?)))
        }
    }

    /// Checks at once what does not depend on the store, so that an outage hides no invalid name or setting.
    fn request_once_connected(&self, wait_limit: WaitLimit, step: Step) -> Result<StoreCall<AcquireRequest>> {
        let unchecked = self.request(self.name.clone()?, wait_limit, step)?;
        let owner = self.owner.clone();
        let options = self.options.clone();
        Ok(Box::pin(runtime::on_any_runtime(async move {
            let time_left = owner.engine().connected_for(&unchecked).await?;
            let AcquireRequest { name, share, value, .. } = unchecked;
            Acquisition { owner: &owner, name: &Ok(name), options: &options, share, value }
                .checked_request(time_left, step)
        })))
    }

    /// Returns the request if the store, which must be connected, can serve it.
    fn checked_request(&self, wait_limit: WaitLimit, step: Step) -> Result<AcquireRequest> {
        let name = self.name.clone()?;
        let publish = if self.value.is_some() { Offer::Publish.into() } else { Offers::NONE };
        self.owner.require_offers(self.share.needs() | self.options.needs() | publish)?;
        if self.options.write_mark.is_some() {
            self.owner.require(&Guarantees::NONE.run_records(true))?;
        }
        let engine = self.owner.engine();
        let guarantees = engine.store.guarantees();
        if self.options.holder.is_some() && !matches!(guarantees.expiry, Some(Expiry::Ttl(_))) {
            return Err(Error::invalid_config(
                "this store does not support a caller-supplied holder: its leases end with the session of the \
                 acquiring process",
            ));
        }
        if self.options.holder.is_some() && engine.store.hints().refuses_reused_holders {
            return Err(Error::invalid_config(
                "this store does not support as_holder, because a late release at one of its servers could admit a \
                 second holder; use detach, followed by extend_holder and release_holder",
            ));
        }
        let request = self.request(name, wait_limit, step)?;
        guarantees.limits.check(request.ttl, request.lock_delay, request.fixed, self.options.hold_at_least)?;
        let may_stretch = guarantees.limits.stretches_hold && self.options.hold_at_least.is_some();
        if may_stretch && !engine.has_reported_hold.swap(true, Ordering::Relaxed) {
            observe::hold_may_stretch(&request.name);
        }
        Ok(request)
    }

    fn request(&self, name: LockName, wait_limit: WaitLimit, step: Step) -> Result<AcquireRequest> {
        let engine = self.owner.engine();
        let margin = engine.clock.margin(self.options.ttl);
        let mut request = self.options.request(name, self.share, wait_limit, step, margin)?;
        if let Some(value) = &self.value {
            check_value(value)?;
        }
        request.value = self.value.clone();
        if self.options.is_metered {
            request.meter = engine.meter.class(self.options.class);
        }
        Ok(request)
    }
}
