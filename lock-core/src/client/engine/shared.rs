//! [`Engine`]: the state that all locks of one `Locks` share.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;
use tracing::instrument::WithSubscriber as _;

use super::backlog::Backlog;
use super::caller::{Guards, Scope};
use super::lifecycle::{Lifecycle, Phase};
use super::limits::Limits;
use super::passing::{self, AskingClaims};
use super::queue::WaitQueues;
use super::request::{AcquireRequest, Releases};
use super::reused_holders::ReusedHolders;
use super::runtime_end::{self, RuntimeEnd};
use super::store_slot::StoreSlot;
use super::timers::Timers;
use super::unanswered_releases::UnansweredReleases;
use super::withdrawal_state::{SentRequest, WithdrawalState};
use super::withdrawals::Withdrawals;
use crate::contract::call::answer_with_extensions;
use crate::contract::{Attempt, Claim, Session, StoreCall};
use crate::support::observe::{Meter, Outage, Verb, store_kind};
use crate::support::runtime::{self, PerRuntime};
use crate::types::sync::locked;
use crate::types::{
    Clock, Effect, Error, ErrorExt as _, ErrorKind, Holder, HolderInfo, LockName, LossReason, Moment, Result,
};

/// The timeout for closing the store.
const STORE_CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The state that all locks of one `Locks` share: the store and the background task.
///
/// The task belongs to no caller: it runs on the background runtime (see [`runtime`]). It starts at
/// the first acquire, and ends when no new acquire is possible and no work is left.
///
/// Lock order: `waiting_claims` before `withdrawals`, and `timers` or `queues` before the mutexes of a
/// [`Session`]; never the other way round.
pub(crate) struct Engine {
    pub(crate) store: StoreSlot,
    pub(crate) clock: Clock,
    pub(crate) call_timeout: Duration,
    pub(crate) info: Arc<HolderInfo>,
    pub(crate) meter: Meter,
    pub(crate) outage: Outage,
    pub(crate) queues: WaitQueues,
    pub(crate) guards: Guards,
    pub(super) reused_holders: Arc<ReusedHolders>,
    pub(super) unanswered_releases: UnansweredReleases,
    pub(super) backlog: Backlog,
    /// The warning that the store can stretch a minimum hold has been logged.
    pub(crate) has_reported_hold: AtomicBool,
    /// A run record has been updated, so this user has had access to them.
    pub(crate) has_updated_runs: AtomicBool,
    /// A shortened TTL has been logged.
    pub(super) has_reported_ttl: AtomicBool,
    pub(super) timers: Mutex<Timers>,
    pub(super) hold_limits: Mutex<Limits>,
    pub(super) asking_claims: AskingClaims,
    pub(super) withdrawals: Withdrawals,
    /// Dropped after `withdrawals`, because it would wait for those that are still queued.
    pub(super) runtime_ends: PerRuntime<RuntimeEnd>,
    /// Number of acquisitions that have neither a lease nor an error yet.
    acquisition_count: AtomicUsize,
    /// Claims of the acquisitions that wait. They are ordered, so that a seeded test repeats exactly.
    pub(super) waiting_claims: Mutex<BTreeMap<Holder, Claim>>,
    /// Notified when `acquisition_count` reaches zero.
    acquisitions_ended: Notify,
    /// Wakes the task: there is new work.
    pub(super) task_wakeup: Notify,
    /// True from the spawning of the task until it is dropped, so that there is at most one.
    pub(super) is_task_running: AtomicBool,
    pub(crate) lifecycle: Arc<Lifecycle>,
    left_behind: Mutex<Vec<LeftBehind>>,
    /// True once its handle is dropped, so that no new acquire is possible.
    pub(super) is_orphaned: AtomicBool,
    make_task: MakeTask,
}

/// Creates an engine's background task. It is passed in to avoid an import cycle.
pub(super) type MakeTask = fn(Arc<Engine>) -> Pin<Box<dyn Future<Output = ()> + Send>>;

/// A lease whose task was dropped with its runtime. It has no guard, but its blocking work may still run.
struct LeftBehind {
    claim: Claim,
    session: Session,
}

/// Counts one acquisition: closing waits until it is dropped.
pub(crate) struct AcquireCount<'e> {
    engine: &'e Engine,
}

impl Engine {
    pub(crate) fn new(
        store: StoreSlot,
        clock: Clock,
        call_timeout: Duration,
        info: HolderInfo,
        make_task: MakeTask,
    ) -> Arc<Engine> {
        let meter = Meter::new(store_kind(&store.realm()));
        let lifecycle = Arc::default();
        store.keep_connecting(&lifecycle);
        Arc::new(Engine {
            store,
            queues: WaitQueues::new(clock.clone()),
            backlog: Backlog::new(clock.clone(), call_timeout),
            clock,
            call_timeout,
            info: Arc::new(info),
            outage: Outage::new(meter.clone()),
            meter,
            guards: Guards::default(),
            reused_holders: Arc::default(),
            unanswered_releases: UnansweredReleases::default(),
            has_reported_hold: AtomicBool::new(false),
            has_updated_runs: AtomicBool::new(false),
            has_reported_ttl: AtomicBool::new(false),
            timers: Mutex::default(),
            hold_limits: Mutex::default(),
            asking_claims: AskingClaims::default(),
            withdrawals: Withdrawals::new(),
            runtime_ends: PerRuntime::new(RuntimeEnd::default),
            acquisition_count: AtomicUsize::new(0),
            waiting_claims: Mutex::default(),
            acquisitions_ended: Notify::new(),
            task_wakeup: Notify::new(),
            is_task_running: AtomicBool::new(false),
            lifecycle,
            left_behind: Mutex::default(),
            is_orphaned: AtomicBool::new(false),
            make_task,
        })
    }

    /// Admits a new acquisition.
    pub(crate) fn admit(&self) -> Result<AcquireCount<'_>> {
        // Counted before the check: closing sets the flag before it reads the count, so that one of
        // the two sees the other.
        self.acquisition_count.fetch_add(1, Ordering::SeqCst);
        // Created before the checks, so that a refusal undoes the count.
        let admitted = AcquireCount { engine: self };
        if self.is_closed() {
            return Err(closed());
        }
        check_call_timeout(self.call_timeout)?;
        if !self.is_task_running.load(Ordering::Relaxed) {
            // A lease must not be granted if there is no runtime to renew it.
            runtime::for_engine()?;
        }
        Ok(admitted)
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.lifecycle.has_reached(Phase::Closed)
    }

    /// Fails if the engine is closed, or if it is shutting down and the caller is not running work.
    ///
    /// A guard of the wanted name does not count, or a loop that hands guards to other tasks would never end.
    pub(crate) fn check_open_for(&self, wanted: &AcquireRequest) -> Result<()> {
        if !self.lifecycle.has_reached(Phase::Draining) {
            return Ok(());
        }
        let counts = |claim: &Claim| !wanted.is_for_name_of(claim);
        let has_guard = wanted.caller.is_some_and(|caller| self.guards.any(caller, counts));
        let is_running_work = has_guard || Scope::any(|lease| Arc::ptr_eq(&lease.lifecycle, &self.lifecycle));
        self.lifecycle.refuse_from(if is_running_work { Phase::Closed } else { Phase::Draining })
    }

    /// Completes when [`check_open_for`](Engine::check_open_for) fails, with its error.
    pub(crate) async fn closed_for(&self, wanted: &AcquireRequest) -> Error {
        self.lifecycle.reached(Phase::Draining).await;
        if self.check_open_for(wanted).is_ok() {
            self.closing().await;
        }
        self.lifecycle.refusal()
    }

    /// Completes when the engine is closed.
    pub(crate) fn closing(&self) -> impl Future<Output = ()> {
        self.lifecycle.reached(Phase::Closed)
    }

    /// Refuses new acquisitions, cancels waiting ones, waits until all dropped guards are released, and closes
    /// the store.
    pub(crate) async fn close(self: &Arc<Self>) {
        // Acquisitions end first, because each may start a withdrawal that needs the store.
        self.end_acquisitions().await;
        self.close_store().await;
    }

    /// Refuses new acquisitions, and waits up to the call timeout for the others to end.
    pub(crate) async fn end_acquisitions(self: &Arc<Self>) {
        self.lifecycle.advance(Phase::Closed);
        let ended = self.acquisitions_drained();
        if tokio::time::timeout(self.call_timeout, ended).await.is_err() {
            self.withdraw_waiters();
        }
    }

    /// Waits until all dropped guards are released, and closes the store.
    pub(crate) async fn close_store(self: &Arc<Self>) {
        self.withdrawals.drained(Releases::All, || self.ensure_running()).await;
        // A store that cannot close in time loses nothing.
        let limit = self.call_timeout.min(STORE_CLOSE_TIMEOUT);
        let _ = tokio::time::timeout(limit, self.store.close()).await;
    }

    /// Completes when no release of a lease is pending.
    pub(crate) async fn releases_ended(self: &Arc<Self>) {
        self.withdrawals.drained(Releases::OfGuards, || self.ensure_running()).await;
    }

    /// True if the release of a lease is pending, or has been given up.
    pub(crate) fn has_unconfirmed_release(&self) -> bool {
        self.withdrawals.has_unconfirmed_release()
    }

    /// Completes when no acquisition is under way.
    async fn acquisitions_drained(self: &Arc<Self>) {
        loop {
            // Subscribed before the check, so that a change in between is not missed.
            let ended = self.acquisitions_ended.notified();
            if self.acquisition_count.load(Ordering::SeqCst) == 0 {
                return;
            }
            // The task may have ended with its runtime, and left withdrawals behind.
            self.ensure_running();
            ended.await;
        }
    }

    /// Withdraws waiters on idle runtimes, whose futures are neither polled nor dropped.
    fn withdraw_waiters(self: &Arc<Self>) {
        let waiters = std::mem::take(&mut *locked(&self.waiting_claims));
        for claim in waiters.into_values() {
            // If the waiter is polled again, it must not accept a grant that this withdrawal undoes.
            claim.deadline().end(LossReason::Released);
            // Its future may have a request in flight, which the withdrawal cannot finish.
            claim.set_in_doubt();
            self.withdraw(claim, None);
        }
    }

    /// Keeps renewing a lease without a guard, until [`expire_left_behind`](Engine::expire_left_behind).
    pub(crate) fn leave_behind(&self, claim: Claim, session: Session) {
        locked(&self.left_behind).push(LeftBehind { claim, session });
    }

    /// Lets the leases that were left behind expire. A release would take their remaining validity from their work.
    pub(crate) fn expire_left_behind(self: &Arc<Self>) {
        let leases = std::mem::take(&mut *locked(&self.left_behind));
        for LeftBehind { claim, session } in leases {
            self.forget(&session);
            // A shared session is still renewed for its other leases, so this one needs its own limit.
            self.unlimit(&claim);
            self.limit(&claim, session.deadline().moment());
        }
    }

    /// Notes that no new acquire is possible: the task ends when all guards are gone.
    pub(crate) fn orphan(&self) {
        self.is_orphaned.store(true, Ordering::SeqCst);
        self.unanswered_releases.clear();
        self.task_wakeup.notify_one();
    }

    /// Stops counting a guard, whose release has begun if it needs one.
    pub(crate) fn remove_lease(&self) {
        self.lifecycle.remove_lease();
        // The task may have waited only for this guard, and have no timer left that would wake it.
        if self.is_orphaned.load(Ordering::SeqCst) {
            self.task_wakeup.notify_one();
        }
    }

    /// Renews `session` from now on, unless it is renewed already.
    pub(crate) fn track(self: &Arc<Self>, session: &Session) {
        let must_wake = locked(&self.timers).keep(session);
        if must_wake {
            self.task_wakeup.notify_one();
        }
        self.ensure_running();
    }

    /// Stops renewing the session of a lease that is released. A shared session stays: other
    /// claims may be on it.
    pub(crate) fn forget(&self, session: &Session) {
        if session.only_claim().is_some() {
            locked(&self.timers).remove(session);
        }
    }

    /// Releases this claim's lease no later than `end`, even if it is renewed.
    pub(crate) fn limit(self: &Arc<Self>, claim: &Claim, end: Moment) {
        // The deadline is set first, because the claim is filed under it.
        claim.deadline().limit(end);
        let is_earliest = locked(&self.hold_limits).add(claim);
        if is_earliest {
            self.task_wakeup.notify_one();
        }
        self.ensure_running();
    }

    /// Forgets the limit of a lease that is released.
    pub(crate) fn unlimit(&self, claim: &Claim) {
        locked(&self.hold_limits).remove(claim);
    }

    pub(crate) fn no_answer(&self, doing: &str) -> Error {
        Error::no_answer(doing, self.call_timeout, Effect::Unknown).with_timeout_hint(self.store.hints().timeout_hint)
    }

    /// Makes one store call that leaves nothing to release, within the call timeout.
    pub(crate) async fn bounded<T>(&self, verb: Verb, call: impl Future<Output = Result<T>>) -> Result<T> {
        self.within(self.call_timeout, verb, call).await
    }

    /// Like [`bounded`](Engine::bounded), for a call whose requests the store may time out one by one.
    pub(crate) async fn scan<T>(&self, verb: Verb, call: impl Future<Output = Result<T>>) -> Result<T> {
        let limit = if self.store.hints().bounds_scans { Duration::MAX } else { self.call_timeout };
        self.within(limit, verb, call).await
    }

    /// Like [`bounded`](Engine::bounded), with another time limit.
    pub(crate) async fn within<T>(
        &self,
        limit: Duration,
        verb: Verb,
        call: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        self.measured(verb, async { tokio::time::timeout(limit, call).await.ok() }).await
    }

    /// Reads or writes run records. The call timeout starts again whenever an earlier call is answered.
    ///
    /// Records are large, so a burst of jobs can take long on a slow network. A start that gave up although its record
    /// was then written would count as abandoned, and its work would never run.
    pub(crate) async fn record_call<T>(&self, call: impl Future<Output = Result<T>> + Unpin) -> Result<T> {
        let sent = self.clock.now();
        let call = self.backlog.track(sent, call);
        let extension = || self.backlog.time_left(sent);
        let answer = answer_with_extensions(self.call_timeout, extension, "a call about run records", call);
        self.measured(Verb::Runs, answer).await
    }

    /// Makes a store call that returns `None` if it times out.
    async fn measured<T>(&self, verb: Verb, call: impl Future<Output = Option<Result<T>>>) -> Result<T> {
        check_call_timeout(self.call_timeout)?;
        runtime::background()?;
        let timer = self.meter.call(verb);
        let answer = runtime::on_any_runtime(call).await;
        timer.ended(answer.as_ref());
        match answer {
            Some(answer) => answer,
            None => Err(self.no_answer(verb.doing())),
        }
    }

    /// Returns a request that owns its data, so that it can outlive a cancelled caller.
    pub(super) fn request_call(&self, claim: Claim) -> StoreCall<Attempt> {
        let store = self.store.shared().clone();
        Box::pin(async move { store.request(&claim).await })
    }

    /// Like [`request_call`](Engine::request_call), for the first request of a claim that asks for the lock.
    pub(super) fn first_asking_call(self: &Arc<Self>, claim: Claim, sent: Moment) -> StoreCall<Attempt> {
        let engine = self.clone();
        Box::pin(async move {
            passing::first_request(&**engine.store.shared(), &claim, || engine.watch_for_pass(&claim, sent)).await
        })
    }

    /// Has the task release a lease that is passed to `claim`, unless a caller takes it.
    fn watch_for_pass(self: &Arc<Self>, claim: &Claim, now: Moment) {
        let must_wake = self.asking_claims.add(claim, now);
        if must_wake {
            self.task_wakeup.notify_one();
        }
        self.ensure_running();
    }

    /// Withdraws `claim` in the background, after finishing the `request` that is in flight.
    pub(crate) fn withdraw(self: &Arc<Self>, claim: Claim, request: Option<SentRequest>) {
        claim.close_ask();
        let state = self.withdrawals.begin(claim, request, false, self.clock.now());
        self.withdraw_in_background(state);
    }

    /// Releases a guard's lease in the background. A shutdown spends its grace period on it.
    pub(crate) fn release_lease(self: &Arc<Self>, claim: Claim) {
        let mut state = self.withdrawals.begin(claim, None, true, self.clock.now());
        state.last_task = runtime_end::hold_back();
        self.withdraw_in_background(state);
    }

    fn withdraw_in_background(self: &Arc<Self>, mut state: WithdrawalState) {
        self.withdrawals.hold_back_tries(&mut state);
        self.resume_withdrawal(state);
    }

    /// True if a background release of `name` has not had its first attempt.
    pub(crate) fn is_releasing(&self, name: &LockName) -> bool {
        self.withdrawals.is_releasing(name)
    }

    /// Waits, for at most the call timeout, until these background releases of `name` have had their first attempt.
    pub(super) async fn finish_dropped(&self, name: &LockName, releases: Releases) {
        let _ = tokio::time::timeout(self.call_timeout, self.withdrawals.attempted(name, releases)).await;
    }

    /// Hands a withdrawal to the task. The end of the caller's runtime will wait for the task's first attempt.
    pub(super) fn resume_withdrawal(self: &Arc<Self>, mut state: WithdrawalState) {
        // The caller may acquire as the same holder before the task has started the release.
        if !state.settled && state.releasing.is_none() {
            state.releasing = self.reused_holders.begin_release(&state.claim).ok();
        }
        let caller = if state.settled { None } else { runtime::current_unless_for_engine() };
        let runtime_end = caller.as_ref().map(|caller| self.runtime_ends.of(caller));
        if let Some((caller, runtime_end)) = caller.as_ref().zip(runtime_end.as_ref()) {
            state.leave_runtime(caller, runtime_end);
        }
        self.withdrawals.enqueue(state);
        self.task_wakeup.notify_one();
        self.ensure_running();
        // If the runtime's timers have stopped, this drop waits for the attempt. So the task must have it first.
        drop(runtime_end);
    }

    /// Starts the task unless it is running. Its events go to the tracing subscriber of this caller.
    pub(super) fn ensure_running(self: &Arc<Self>) {
        if self.is_task_running.load(Ordering::SeqCst) {
            return;
        }
        let Ok(runtime) = runtime::for_engine() else { return };
        // Several callers can get here at once, and only one of them may spawn the task.
        let is_first = self.is_task_running.compare_exchange(false, true, Ordering::SeqCst, Ordering::SeqCst).is_ok();
        if is_first {
            let task = (self.make_task)(self.clone());
            runtime.spawn(task.with_current_subscriber());
        }
    }

    /// True if the task of an orphaned engine must continue.
    pub(super) fn has_work(&self) -> bool {
        // Leases are read first, because a guard begins its withdrawal before it stops counting.
        self.has_lease_to_keep() || self.withdrawals.has_unsettled(Releases::All)
    }

    fn has_lease_to_keep(&self) -> bool {
        let has_own_claim = self.lifecycle.leases() > 0
            || !locked(&self.left_behind).is_empty()
            || locked(&self.hold_limits).has_unsettled();
        let timers = locked(&self.timers);
        if has_own_claim {
            return !timers.is_idle();
        }
        // The claims on a shared session belong to other engines on the same store, which renew it themselves. Only
        // a detached lease can be left.
        timers.has_single_lease()
    }
}

/// Rejects a call timeout of zero.
pub(crate) fn check_call_timeout(limit: Duration) -> Result<()> {
    if limit.is_zero() {
        return Err(Error::invalid_config("the call timeout must be greater than 0s, such as 5s"));
    }
    Ok(())
}

/// The error for an acquisition on a closed handle.
pub(super) fn closed() -> Error {
    Error::refused(ErrorKind::Closed, "this lock handle is closed")
}

impl Drop for AcquireCount<'_> {
    fn drop(&mut self) {
        let acquiring = self.engine.acquisition_count.fetch_sub(1, Ordering::SeqCst);
        // Only closing waits for this count, so an open engine skips the notification.
        if acquiring == 1 && self.engine.is_closed() {
            self.engine.acquisitions_ended.notify_waiters();
        }
    }
}
