//! [`Permits`]: several permits of one semaphore, all or none.
//!
//! Each is an ordinary permit, so every store and client counts them correctly. Two callers that each held some and
//! waited for more would deadlock, so a caller waits for them only while it holds the semaphore's [gate](super::gate).
//! Callers that take one permit ignore the gate. They cannot starve the collector, which queues like them and keeps
//! what it has.
//!
//! The gate serves one caller at a time, in about three round trips, so a call also tries without it. That try can pass
//! the gate's waiters, so [overdue](super::overdue) ones get a head start; see [`UngatedTry`]. A call that is still
//! waiting for the gate at its limit makes a last try, because permits may have been freed since its first.
//!
//! A call holds its first permits while it waits for the rest. If the store is silent for most of the TTL meanwhile, the
//! work can start with a nearly expired lease, and be cancelled. The same holds for [`AllOf`](super::AllOf).

use std::future::{pending, poll_fn};
use std::num::NonZeroU32;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures_util::TryFutureExt as _;
use futures_util::future::try_join;
use tokio::sync::Notify;

use super::acquisition::Acquisition;
use super::gate::gate_of;
use super::guard::Permit;
use super::guard::sealed::Held;
use super::handle::EngineHandle;
use super::leases::HasLeases as _;
use super::multi::MultiGuard;
use super::options::LockOptions;
use super::overdue::HEAD_START;
use super::step::{CallStart, Role, Step};
use crate::client::engine::{Phase, ReleaseWait};
use crate::support::erased;
use crate::support::observe::Verb;
use crate::support::retry::{Backoff, final_error};
use crate::types::{Error, ErrorKind, HeldBy, LockName, Result, Share, Space, WaitStyle};

const GATE: Share = Share::Permit(NonZeroU32::MIN);

/// A request for several permits.
pub(super) struct Permits {
    owner: Arc<EngineHandle>,
    name: LockName,
    share: Share,
    options: LockOptions,
    count: u32,
}

/// What the waits of one attempt share.
#[derive(Default)]
struct Progress {
    held: AtomicU32,
    blocked: Notify,
}

/// When a call makes its first try without the gate.
enum UngatedTry {
    /// No waiter is overdue. The store's queue for the permits protects the gate's holder.
    AtOnce,
    /// A waiter is overdue. The call queues behind it, and tries if it is still waiting after the [`HEAD_START`].
    AfterHeadStart,
    /// The gate is busy, and the store's requests for permits race with each other, so a try would slow its holder
    /// down. The call queues behind these waiters, and tries at its limit if they have all gone.
    AtLimit { earlier: Vec<HeldBy> },
    /// A try could starve or obstruct another call, or the call needs no gate anyway.
    Never,
}

/// How a call's wait for the gate has ended.
enum Entry<P: Held> {
    /// The call may collect its permits. It holds the gate, unless it needs only one.
    Collect(Option<Permit>),
    /// The try without the gate got all permits.
    Served(MultiGuard<P>),
}

impl Permits {
    /// Validates a request for `count` times this permit.
    pub(super) fn new(permit: &Acquisition<'_>, count: u32) -> Result<Permits> {
        let name = permit.name.clone()?;
        let limit = permit.share.limit();
        if count == 0 || count > limit {
            let text = format!("cannot acquire {count} permits of \"{name}\", which has {limit}; ask for 1 to {limit}");
            return Err(Error::invalid_config(text));
        }
        let options = permit.options.clone();
        Ok(Permits { owner: permit.owner.clone(), name, share: permit.share, options, count })
    }

    pub(super) async fn acquire<P: Held + Send + Sync + 'static>(self) -> Result<MultiGuard<P>> {
        let started = CallStart::now(&self.owner.engine().clock);
        let ungated = self.plan_try(started).await?;
        let mut entry = self.enter(&ungated, started).await?;
        loop {
            let gate = match entry {
                Entry::Collect(gate) => gate,
                Entry::Served(permits) => return Ok(self.start_times(permits)),
            };
            if let Some(permits) = self.take_turn(gate, started).await? {
                return Ok(self.start_times(permits));
            }
            let waited = self.acquire_gate(started).await;
            entry = self.end_wait(waited, &ungated, started).await?;
        }
    }

    /// Decides when a call that may wait tries without the gate.
    async fn plan_try(&self, started: CallStart<'_>) -> Result<UngatedTry> {
        let limit = self.options.wait;
        match self.look_ahead().await {
            // Like `try_acquire`, a call that does not wait passes no overdue waiter.
            Ok(UngatedTry::AfterHeadStart) if limit == Some(Duration::ZERO) => Ok(UngatedTry::Never),
            Ok(ungated) => Ok(ungated),
            Err(error) if error.is_retryable() && started.has_reached(limit) => Err(final_error(error)),
            // The gate needs no read, and its request reports any error that matters.
            Err(_) => Ok(UngatedTry::Never),
        }
    }

    /// Makes the call's first try without the gate, and waits for the gate unless the try succeeds.
    async fn enter<P: Held + Send + 'static>(&self, ungated: &UngatedTry, started: CallStart<'_>) -> Result<Entry<P>> {
        match ungated {
            UngatedTry::AtOnce => {
                if let Some(permits) = self.try_without_gate(started).await? {
                    return Ok(Entry::Served(permits));
                }
                if started.has_reached(self.options.wait) {
                    // That try was also the last one.
                    return Ok(Entry::Collect(self.acquire_gate(started).await?));
                }
            }
            UngatedTry::AfterHeadStart => return self.queue_then_try(started).await,
            UngatedTry::AtLimit { .. } | UngatedTry::Never => {}
        }
        let waited = self.acquire_gate(started).await;
        self.end_wait(waited, ungated, started).await
    }

    /// Continues after a wait for the gate. If that has reached the limit, the call makes its last try.
    async fn end_wait<P: Held + Send + 'static>(
        &self,
        waited: Result<Option<Permit>>,
        ungated: &UngatedTry,
        started: CallStart<'_>,
    ) -> Result<Entry<P>> {
        let refusal = match waited {
            Ok(gate) => return Ok(Entry::Collect(gate)),
            Err(error) if is_busy(&error) => error,
            Err(error) => return Err(error),
        };
        let may_try = match ungated {
            // Where requests race, the last tries of a burst would obstruct each other until they time out.
            UngatedTry::AtOnce | UngatedTry::AfterHeadStart => !self.owner.engine().store.hints().races_for_permits,
            UngatedTry::AtLimit { earlier } => !self.is_any_still_waiting(earlier).await.map_err(final_error)?,
            UngatedTry::Never => false,
        };
        if !may_try {
            return Err(refusal);
        }
        match self.try_without_gate(started).await? {
            Some(permits) => Ok(Entry::Served(permits)),
            None => Err(refusal),
        }
    }

    async fn is_any_still_waiting(&self, earlier: &[HeldBy]) -> Result<bool> {
        if earlier.is_empty() {
            return Ok(false);
        }
        let engine = self.owner.engine();
        let gate = gate_of(&self.name)?;
        let waiters = engine.bounded(Verb::Inspect, engine.store.waiters(&gate, Space::Permits));
        let waiters = self.until_closed(Box::pin(waiters)).await?;
        Ok(waiters.iter().any(|waiter| earlier.iter().any(|by| by.holder == waiter.holder)))
    }

    /// Waits for the gate, and tries without it after the head start. The call keeps its place during the try.
    async fn queue_then_try<P: Held + Send + 'static>(&self, started: CallStart<'_>) -> Result<Entry<P>> {
        let clock = &self.owner.engine().clock;
        // A short limit must leave time for the try.
        let head_start = match started.time_left(self.options.wait) {
            Some(time_left) => HEAD_START.min(time_left / 2),
            None => HEAD_START,
        };
        let mut waiting = pin!(self.acquire_gate(started));
        tokio::select! {
            biased;
            waited = &mut waiting => return self.end_wait(waited, &UngatedTry::AfterHeadStart, started).await,
            () = clock.sleep_until(clock.now().after(head_start)) => {}
        }

        let mut trying = pin!(self.try_without_gate(started));
        let waited = tokio::select! {
            biased;
            waited = &mut waiting => waited,
            tried = &mut trying => match tried? {
                Some(permits) => return Ok(Entry::Served(permits)),
                // That try was also the last one.
                None if started.has_reached(self.options.wait) => return Ok(Entry::Collect(waiting.await?)),
                None => return self.end_wait(waiting.await, &UngatedTry::AfterHeadStart, started).await,
            },
        };
        // The wait has ended first. The try is finished, because the store may already have granted its permits.
        match waited {
            Ok(gate) => {
                let Some(permits) = trying.await? else { return Ok(Entry::Collect(gate)) };
                // The gate is released in the background, like the place of a call that is served while it waits.
                Ok(Entry::Served(permits))
            }
            Err(error) if is_busy(&error) => trying.await?.map(Entry::Served).ok_or(error),
            Err(error) => Err(error),
        }
    }

    /// Collects the permits, and releases the gate. Returns `None` if the call must queue for the gate again.
    async fn take_turn<P: Held + Send + Sync + 'static>(
        &self,
        gate: Option<Permit>,
        started: CallStart<'_>,
    ) -> Result<Option<MultiGuard<P>>> {
        let limit = self.options.wait;
        let gate = MultiGuard::join(gate);
        let must_restart = async {
            // Another caller may be collecting by now.
            gate.lost().await;
            // After the limit, the pending requests finish, so that an outage is reported as one.
            if started.has_reached(limit) {
                pending::<()>().await;
            }
        };
        let collected = tokio::select! {
            biased;
            collected = self.collect(started) => collected?,
            // The gate is released in the background, because the store may not be answering.
            () = must_restart => return Ok(None),
        };
        // Awaited, so that the process may exit as soon as it has released the permits. If the call is cancelled here and
        // the store misses this release, the next call can wait for about two call timeouts, although permits are free.
        let _ = gate.leases().release(ReleaseWait::FirstAttempt).await;
        match collected {
            Some(permits) if permits.is_valid() => Ok(Some(permits)),
            _ if started.has_reached(limit) => Err(self.contended(None)),
            _ => Ok(None),
        }
    }

    /// Takes the permits if all are free. A partial result is released in the background, so that the caller reaches
    /// the gate before later ones.
    async fn try_without_gate<P: Held + Send + 'static>(
        &self,
        started: CallStart<'_>,
    ) -> Result<Option<MultiGuard<P>>> {
        let limit = self.options.wait;
        let permits = match self.try_each::<P>(started.step(limit, Role::UngatedPart)).await {
            Ok(permits) => permits,
            Err(error) if error.is_retryable() && !started.has_reached(limit) => return Ok(None),
            Err(error) => return Err(final_error(error)),
        };
        Ok(if self.is_complete(&permits) { Some(permits) } else { None })
    }

    fn is_complete<P: Held>(&self, permits: &MultiGuard<P>) -> bool {
        permits.guards().len() == self.count as usize && permits.is_valid()
    }

    /// Reads who holds the gate or waits for it, and decides when the call tries without it.
    async fn look_ahead(&self) -> Result<UngatedTry> {
        // Two calls that each want more than half can never both succeed. Without the gate, both could get a part.
        let fits_twice = self.count <= self.share.limit() / 2;
        if self.count == 1 || !fits_twice {
            return Ok(UngatedTry::Never);
        }
        let engine = self.owner.engine();
        engine.lifecycle.refuse_from(Phase::Closed)?;
        self.until_closed(engine.connected()).await?;
        // A store without permits must not be asked about them.
        self.owner.require_offers(self.share.needs())?;
        let gate = gate_of(&self.name)?;
        let has_queue = engine.store.guarantees().waiting == WaitStyle::Queued;
        let has_local_waiters = |name: &LockName| engine.queues.has_waiters(name, Space::Permits);
        if !has_queue && (has_local_waiters(&self.name) || has_local_waiters(&gate)) {
            return Ok(UngatedTry::Never);
        }

        let sent = engine.clock.now();
        let holders = engine.bounded(Verb::Inspect, engine.store.inspect(&gate, Space::Permits));
        let waiters = engine.bounded(Verb::Inspect, engine.store.waiters(&gate, Space::Permits));
        let (holders, waiters) = self.until_closed(Box::pin(try_join(holders, waiters))).await?;
        let is_idle = holders.is_empty() && waiters.is_empty();
        if !has_queue {
            // Such a store keeps no freed permit for the gate's holder, so tries could starve it.
            return Ok(if is_idle { UngatedTry::AtOnce } else { UngatedTry::Never });
        }
        if engine.store.hints().races_for_permits && !is_idle {
            return Ok(UngatedTry::AtLimit { earlier: waiters });
        }
        let has_overdue_waiter = self.owner.gate_readings().record(&gate, sent, &waiters);
        Ok(if has_overdue_waiter { UngatedTry::AfterHeadStart } else { UngatedTry::AtOnce })
    }

    /// Tries all the permits together, and returns those that were granted.
    async fn try_each<P: Held + Send + 'static>(&self, step: Step) -> Result<MultiGuard<P>> {
        let name = Ok(self.name.clone());
        let tries = (0..self.count).map(|_| self.acquisition(&name, self.share, &self.options).try_as::<P>(step));
        let granted = self.until_closed(erased::try_join_all(tries)).await?;
        Ok(MultiGuard::join(granted.into_iter().flatten()))
    }

    /// Continues during a shutdown's grace period, in which running work may still acquire. So if the store is silent,
    /// a call that starts then fails with `TimedOut` instead of `Closed`.
    async fn until_closed<T>(&self, call: impl Future<Output = Result<T>>) -> Result<T> {
        let engine = self.owner.engine();
        tokio::select! {
            biased;
            result = call => result,
            // A closed handle accepts no grant, and a silent store would delay its shutdown.
            () = engine.closing() => Err(engine.lifecycle.refusal()),
        }
    }

    /// Waits for the permits. Returns `None` and releases them if they keep out a waiter that is ahead of the rest.
    async fn collect<P: Held + Send + 'static>(&self, started: CallStart<'_>) -> Result<Option<MultiGuard<P>>> {
        let progress = Arc::new(Progress::default());
        let shared = progress.clone();
        let on_wait = self.options.on_wait.clone();
        let watch = move |by: &HeldBy| {
            if by.is_waiter_blocked_by(shared.held.load(Ordering::Relaxed)) {
                shared.blocked.notify_one();
            }
            if let Some(on_wait) = &on_wait {
                on_wait(by);
            }
        };
        let options = LockOptions { on_wait: Some(Arc::new(watch)), ..self.options.clone() };
        let name = Ok(self.name.clone());
        let mut requests = Vec::new();
        let time_left = started.time_left(options.wait);
        for number in 1..=self.count {
            // The last one waits if any does.
            let role = if number == self.count { Role::Part } else { Role::SiblingPart };
            let request = self.acquisition(&name, self.share, &options).acquire_as::<P>(Step::within(time_left, role));
            requests.push(request.inspect_ok(|_| _ = progress.held.fetch_add(1, Ordering::Relaxed)));
        }
        let queues = &self.owner.engine().queues;
        let blocked_in_process =
            poll_fn(|context| queues.poll_blocked_by(&self.name, progress.held.load(Ordering::Relaxed), context));
        // The requests are polled first, so that the count of held permits is current.
        tokio::select! {
            biased;
            permits = erased::try_join_all(requests) => {
                let permits = permits.map_err(|error| self.explain(error))?;
                Ok(Some(MultiGuard::join(permits)))
            }
            () = progress.blocked.notified() => Ok(None),
            () = blocked_in_process => Ok(None),
        }
    }

    pub(super) async fn try_acquire<P: Held + Send + Sync + 'static>(self) -> Result<Option<MultiGuard<P>>> {
        self.until_closed(self.owner.engine().connected()).await?;
        if self.owner.engine().store.hints().races_for_permits {
            // Without the gate, a burst of tries could all time out with a part of their permits.
            return self.try_with_gate().await;
        }
        let ungated = match self.look_ahead().await {
            Ok(ungated) => ungated,
            Err(error) if error.is_retryable() => return Err(error),
            // The gate needs no read, and its request reports any error that matters.
            Err(_) => UngatedTry::Never,
        };
        if matches!(ungated, UngatedTry::AtOnce) {
            let permits = self.try_each::<P>(Step::of_try(Role::Part)).await?;
            if self.is_complete(&permits) {
                return Ok(Some(self.start_times(permits)));
            }
            if permits.guards().is_empty() {
                return Ok(None);
            }
            // Simultaneous tries may each have taken a part of the free permits, so they try again in turn. Each reads
            // after its release, so the last of them sees all the room.
            let _ = permits.leases().release(ReleaseWait::FirstAttempt).await;
            if !self.has_room().await? {
                return Ok(None);
            }
        }
        self.try_with_gate().await
    }

    async fn try_with_gate<P: Held + Send + Sync + 'static>(&self) -> Result<Option<MultiGuard<P>>> {
        let mut gate = None;
        if self.count > 1 {
            gate = self.try_gate().await?;
            if gate.is_none() {
                return Ok(None);
            }
        }
        let permits = self.try_each::<P>(Step::of_try(Role::Part)).await?;
        let has_all = permits.guards().len() == self.count as usize;
        if !has_all {
            // Before the gate, so that the next caller finds them free.
            let _ = permits.leases().release(ReleaseWait::FirstAttempt).await;
        }
        let _ = MultiGuard::join(gate).leases().release(ReleaseWait::FirstAttempt).await;
        if !has_all {
            return Ok(None);
        }
        // Checked last, because a silent store can delay the gate's release beyond the permits' validity.
        if let Err(reason) = permits.check() {
            self.owner.engine().lifecycle.refuse_from(Phase::Closed)?;
            let name = &self.name;
            let text = format!("a permit of \"{name}\" was lost before the call ended ({reason}); use a longer TTL");
            return Err(Error::refused(ErrorKind::TimedOut, text));
        }
        Ok(Some(self.start_times(permits)))
    }

    /// Waits for the gate. Returns `None` for a single permit, which needs none.
    async fn acquire_gate(&self, started: CallStart<'_>) -> Result<Option<Permit>> {
        if self.count == 1 {
            return Ok(None);
        }
        let options = self.gate_options();
        let step = started.step(options.wait, Role::Part);
        let acquired = self.acquisition(&gate_of(&self.name), GATE, &options).acquire_as(step);
        match acquired.await {
            Ok(gate) => Ok(Some(gate)),
            Err(error) if is_busy(&error) => Err(self.got_no_turn(error.held_by().cloned())),
            Err(error) => Err(error),
        }
    }

    /// Takes the gate. Returns `None` if too few permits are free. While enough are, the gate's holder needs only a few
    /// round trips, so this retries for one call timeout.
    async fn try_gate(&self) -> Result<Option<Permit>> {
        let engine = self.owner.engine();
        let until = engine.clock.now().after(engine.call_timeout);
        let step = Step::of_try(Role::Part);
        let mut backoff = Backoff::default();
        loop {
            let tried = self.acquisition(&gate_of(&self.name), GATE, &self.gate_options()).try_as(step);
            if let Some(gate) = tried.await? {
                return Ok(Some(gate));
            }
            if !self.has_room().await? {
                return Ok(None);
            }
            let retry_at = engine.clock.now().after(backoff.next_jittered());
            if retry_at > until {
                // `None` would say that the permits are held, and the caller would skip its work for a false reason.
                let text = format!(
                    "{} permits of \"{}\" are free, but other calls for several permits were ahead for {:?}; try again, \
                     or wait with acquire_many",
                    self.count, self.name, engine.call_timeout
                );
                return Err(Error::refused(ErrorKind::TimedOut, text));
            }
            engine.clock.sleep_until(retry_at).await;
        }
    }

    /// Reads whether enough permits are free.
    async fn has_room(&self) -> Result<bool> {
        let engine = self.owner.engine();
        let holders = engine.bounded(Verb::Inspect, engine.store.inspect(&self.name, Space::Permits)).await?;
        let limit = holders.iter().map(|by| by.share.limit()).fold(self.share.limit(), u32::min);
        Ok(holders.len() + self.count as usize <= limit as usize)
    }

    fn gate_options(&self) -> LockOptions {
        LockOptions { hold_at_least: None, lock_delay: Duration::ZERO, is_metered: false, ..self.options.clone() }
    }

    fn acquisition<'a>(
        &'a self,
        name: &'a Result<LockName>,
        share: Share,
        options: &'a LockOptions,
    ) -> Acquisition<'a> {
        Acquisition { owner: &self.owner, name, options, share, value: None }
    }

    fn start_times<P: Held>(&self, permits: MultiGuard<P>) -> MultiGuard<P> {
        for permit in permits.guards() {
            permit.lease().start_times(self.options.hold_at_least, self.options.at_most);
        }
        permits
    }

    /// Reports the end of a wait in terms of the whole request, and not of one permit.
    fn explain(&self, error: Error) -> Error {
        if !is_busy(&error) {
            return error;
        }
        self.contended(error.held_by().cloned())
    }

    fn contended(&self, by: Option<HeldBy>) -> Error {
        let limit = self.options.wait.unwrap_or_default();
        Error::contended(format!("{} permits of \"{}\" were not free within {limit:?}", self.count, self.name), by)
    }

    /// Reports the end of a wait for the gate, which does not show whether the permits are free.
    fn got_no_turn(&self, by: Option<HeldBy>) -> Error {
        let limit = self.options.wait.unwrap_or_default();
        let text = format!(
            "{} permits of \"{}\" were not granted within {limit:?}; other calls for several permits were ahead",
            self.count, self.name
        );
        Error::contended(text, by)
    }
}

/// True if a wait has reached its limit. An eviction has the same kind, but is final.
fn is_busy(error: &Error) -> bool {
    error.kind() == ErrorKind::Contended && error.is_retryable()
}
