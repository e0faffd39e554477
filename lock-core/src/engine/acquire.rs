//! [`acquire`]: the request-and-wait loop that all stores share.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::call::{catch_panic, is_temporary};
use super::pending::{Grant, Pending, RequestOutcome, too_late};
use super::shared::{Engine, closed};
use super::wait_queue::{Ticket, WaitMode};
use crate::contract::{Claim, Contention, Session};
use crate::internal::{Backoff, is_server_full};
use crate::observe::{self, ClassMeter, Waiter};
use crate::types::{Error, HeldBy, Holder, LockName, Moment, Result, Share};

/// The caller's parameters for an acquisition.
pub(crate) struct AcquireRequest {
    pub(crate) name: LockName,
    pub(crate) share: Share,
    /// The caller-supplied holder; `None` for a fresh one.
    pub(crate) holder: Option<Holder>,
    /// The value to publish.
    pub(crate) value: Option<Arc<[u8]>>,
    pub(crate) ttl: Duration,
    pub(crate) lock_delay: Duration,
    pub(crate) fixed: bool,
    pub(crate) wait_limit: WaitLimit,
    pub(crate) on_wait: Option<OnWait>,
    pub(crate) meter: ClassMeter,
}

/// How long an acquire waits for a lock that is held.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum WaitLimit {
    None,
    For(Duration),
    Unlimited,
}

impl AcquireRequest {
    /// A new claim, with a fresh holder unless the caller supplied one.
    fn claim(&self, engine: &Engine) -> Claim {
        let (ttl, waits) = (self.ttl + self.lock_delay, self.wait_limit != WaitLimit::None);
        let (info, meter) = (engine.info.clone(), self.meter.clone());
        let mut claim = Claim::of(Holder::fresh(), self.name.clone(), ttl, self.fixed, waits, info, meter);
        // Skip the optional fields on the common path.
        if self.share != Share::Lock {
            claim = claim.with_share(self.share);
        }
        if !self.lock_delay.is_zero() {
            claim = claim.with_lock_delay(self.lock_delay);
        }
        if let Some(value) = &self.value {
            claim = claim.with_value(value.clone());
        }
        if let Some(holder) = self.holder {
            claim = claim.with_holder(holder);
        }
        claim
    }
}

/// Callback of [`Lock::on_wait`](crate::Lock::on_wait).
pub(crate) type OnWait = Arc<dyn Fn(&HeldBy) + Send + Sync>;

/// Acquires; `None` if the lock is held and the caller does not wait.
pub(crate) async fn acquire(engine: &Arc<Engine>, wanted: AcquireRequest) -> Result<Option<Grant>> {
    // Without this, a caller's loop over a store that answers at once would starve other tasks.
    tokio::task::coop::consume_budget().await;
    let _admitted = engine.admit()?;
    let is_single_attempt = matches!(wanted.wait_limit, WaitLimit::None | WaitLimit::For(Duration::ZERO));
    if is_single_attempt && engine.withdrawing.load(Ordering::Acquire) > 0 {
        // If the release hangs, the request reports what the store says.
        Box::pin(engine.finish_dropped(&wanted.name)).await;
    }
    let started = engine.clock.now();
    let waits = wanted.wait_limit != WaitLimit::None;
    let ticket = if waits { engine.queues.join_existing(&wanted.name, wanted.share) } else { None };
    let until = match wanted.wait_limit {
        WaitLimit::None => Some(started),
        WaitLimit::For(limit) => Some(started.after(limit)),
        WaitLimit::Unlimited => None,
    };
    let mut pending = Pending::new(engine, wanted.claim(engine));
    let mut first = None;
    if ticket.is_none() {
        let mut sent = started;
        if !pending.is_ready() {
            Box::pin(pending.get_ready(until)).await?;
            sent = engine.clock.now();
        }
        match pending.request(sent).await {
            Ok(RequestOutcome::Granted(grant, now)) => {
                observe::acquired(grant.claim.observed(), now, now.since(started));
                return Ok(Some(grant));
            }
            answer if waits => first = Some(answer),
            Ok(RequestOutcome::Held(_)) => {
                observe::contended(pending.claim.observed());
                return Ok(None);
            }
            Ok(RequestOutcome::TooLate) => return Err(too_late(&pending.claim)),
            Ok(RequestOutcome::Closed) => return Err(closed()),
            Err(error) => return Err(error),
        }
    }
    let waiter = WaitingAcquire { _counted: wanted.meter.waiter(), engine, wanted, started, until };
    // Boxed, so that the future of a lock that is free stays small.
    Box::pin(waiter.acquire(pending, ticket, first)).await.map(Some)
}

/// An acquire that waits.
struct WaitingAcquire<'e> {
    engine: &'e Arc<Engine>,
    wanted: AcquireRequest,
    started: Moment,
    until: Option<Moment>,
    _counted: Waiter,
}

/// One waiter's backoff state.
struct Retries {
    /// The store has answered a request for this name, so a refusal of access may be temporary.
    had_access: bool,
    /// When requests began to fail, and their backoff.
    outage: Option<(Moment, Backoff)>,
    /// For a failed `wait` and a full server, where each attempt may take a connection that a holder needs.
    slow: Backoff,
    /// The store's `wait` is not called before this moment.
    waits_from: Moment,
}

fn slow_backoff() -> Backoff {
    Backoff::new(Duration::from_millis(250), Duration::from_secs(4))
}

impl<'e> WaitingAcquire<'e> {
    /// Continues after the `first` answer, or with its `ticket` in this process's queue.
    async fn acquire(
        &self,
        mut pending: Pending<'e>,
        mut ticket: Option<Ticket>,
        mut first: Option<Result<RequestOutcome>>,
    ) -> Result<Grant> {
        let mut retries = Retries { had_access: false, outage: None, slow: slow_backoff(), waits_from: self.started };
        let mut is_placed = ticket.is_some();
        loop {
            let answer = match first.take() {
                Some(answer) => answer,
                None => {
                    if let Some(ticket) = &ticket {
                        self.wait_for_turn(ticket, &pending.claim).await?;
                    }
                    if pending.claim.is_retired() {
                        pending = self.fresh_request();
                    }
                    if !pending.is_ready() {
                        pending.get_ready(self.until).await?;
                    }
                    pending.request(self.engine.clock.now()).await
                }
            };
            match answer {
                Ok(RequestOutcome::Granted(grant, now)) => {
                    if let Some(ticket) = ticket {
                        ticket.grant_to(&grant.claim, &grant.session);
                    }
                    observe::acquired(grant.claim.observed(), now, now.since(self.started));
                    return Ok(grant);
                }
                Ok(RequestOutcome::TooLate) => {
                    self.back_off(&mut retries, &pending.claim, too_late(&pending.claim)).await?;
                    pending = self.fresh_request();
                }
                Ok(RequestOutcome::Closed) => return Err(closed()),
                Ok(RequestOutcome::Held(held)) => {
                    (retries.had_access, retries.outage) = (true, None);
                    pending.register_waiter();
                    let style = self.engine.store.guarantees().waiting;
                    let mode = (!std::mem::replace(&mut is_placed, true)).then(|| WaitMode::choose(style, &held));
                    // The ticket is taken first: a waiter that starts after this one was reported is behind it.
                    if let Some(mode) = mode {
                        ticket = self.engine.queues.join(&self.wanted.name, self.wanted.share, mode);
                    }
                    ticket.iter().for_each(|ticket| ticket.note_refusal(&pending.claim, &held, style));
                    self.note_refusal(&pending.claim, &held)?;
                    let keeps_claim = match &ticket {
                        // Only a head may keep a leased entry.
                        Some(ticket) if !ticket.is_head() => mode != Some(WaitMode::LeasedEntry),
                        _ => self.wait(&pending.claim, &held, ticket.as_ref(), &mut retries).await?,
                    };
                    if !keeps_claim {
                        // Dropping the old claim withdraws its queue entry.
                        pending = self.fresh_request();
                    }
                }
                Err(error) if error.is_eviction() => {
                    // A request that raced with the eviction may have left an entry or a mark that blocks others.
                    drop(pending);
                    self.engine.finish_dropped(&self.wanted.name).await;
                    return Err(error);
                }
                Err(error) => {
                    if let Some(ticket) = &ticket {
                        retries.had_access = true;
                        // The outage began when an earlier head of the queue first saw it.
                        let since = ticket.note_failure(self.engine.clock.now(), &error).max(self.started);
                        retries.outage.get_or_insert((since, Backoff::default()));
                    }
                    self.back_off(&mut retries, &pending.claim, error).await?;
                }
            }
        }
    }

    fn fresh_request(&self) -> Pending<'e> {
        Pending::new(self.engine, self.wanted.claim(self.engine))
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

    /// Waits until `ticket` is the head of this process's queue, and the previous local holder has lost or
    /// released the lock.
    async fn wait_for_turn(&self, ticket: &Ticket, claim: &Claim) -> Result<()> {
        let mut reported = false;
        loop {
            let holder = ticket.local_holder();
            let held_back = ticket.held_back_until(self.engine.clock.now());
            if holder.is_none() && held_back.is_none() && ticket.is_head() {
                return Ok(());
            }
            // Lazy, because it counts the waiters ahead.
            let by = || ticket.obstacle(claim, holder.as_ref().map(|(holder, _)| holder));
            if !std::mem::replace(&mut reported, true) {
                self.report_wait(by);
            }
            tokio::select! {
                biased;
                () = self.engine.closing() => return Err(closed()),
                () = self.wait_over() => {
                    // A store that cannot answer does not mean that the lock is held.
                    let failure = ticket.failure().filter(|_| holder.is_none());
                    return Err(failure.unwrap_or_else(|| self.contended(claim, by())));
                }
                () = ticket.woken() => {}
                () = session_lost(holder.as_ref().map(|(_, session)| session)) => {}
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
            self.engine.track(session);
        }
        Ok(())
    }

    /// Waits for a hint, or until the current lease can have ended. Returns false if the claim's session has ended.
    async fn wait(
        &self,
        claim: &Claim,
        held: &Contention,
        ticket: Option<&Ticket>,
        retries: &mut Retries,
    ) -> Result<bool> {
        let clock = &self.engine.clock;
        let hint = async {
            if clock.now() >= retries.waits_from {
                if catch_panic("a wait", self.engine.store.wait(claim, held)).await.is_ok() {
                    retries.slow = slow_backoff();
                    return;
                }
                retries.waits_from = clock.now().after(retries.slow.next_jittered());
            }
            clock.sleep_until(retries.waits_from).await;
        };
        // A store that always answers "retry at once" must not keep a CPU busy.
        let retry_at = clock.now().after(held.retry_after.max(Duration::from_millis(1)));
        tokio::select! {
            biased;
            () = self.engine.closing() => return Err(closed()),
            () = self.wait_over() => return Err(self.contended(claim, held.by.clone())),
            () = hint => {}
            () = woken(ticket) => {}
            () = self.engine.clock.sleep_until(retry_at) => {}
            () = session_lost(held.session.as_ref()) => {}
        }
        Ok(held.session.as_ref().is_none_or(Session::is_valid))
    }

    /// Pauses after a retryable failure. Returns the error if it is permanent or has lasted too long.
    async fn back_off(&self, retries: &mut Retries, claim: &Claim, error: Error) -> Result<()> {
        let now = self.engine.clock.now();
        // An unlimited wait must still fail if the store is unreachable. A full server counts as reachable.
        let (pause, deadline) = if is_server_full(&error) {
            retries.outage = None;
            (retries.slow.next_jittered(), self.until)
        } else {
            let (since, backoff) = retries.outage.get_or_insert((now, Backoff::default()));
            (backoff.next_jittered(), self.until.or(Some(since.after(claim.ttl()))))
        };
        if !is_temporary(&error, retries.had_access) || deadline.is_some_and(|deadline| now >= deadline) {
            return Err(error);
        }
        self.engine.outage.retrying(claim.observed(), &error);
        let retry_at = now.after(pause);
        tokio::select! {
            biased;
            () = self.engine.closing() => Err(closed()),
            () = self.engine.clock.sleep_until(deadline.map_or(retry_at, |end| end.min(retry_at))) => Ok(()),
        }
    }

    fn report_wait(&self, by: impl FnOnce() -> HeldBy) {
        if let Some(on_wait) = &self.wanted.on_wait {
            on_wait(&by());
        }
    }

    fn contended(&self, claim: &Claim, by: HeldBy) -> Error {
        observe::contended(claim.observed());
        let waited = self.until.map(|until| until.since(self.started)).unwrap_or_default();
        let waited = match waited.is_zero() {
            true => "no wait was requested".to_owned(),
            false => format!("was not free within {waited:?}"),
        };
        Error::contended(format!("\"{}\" {}, and {waited}", claim.name(), by.obstacle()), Some(by))
    }
}

async fn woken(ticket: Option<&Ticket>) {
    match ticket {
        Some(ticket) => ticket.woken().await,
        None => std::future::pending().await,
    }
}

async fn session_lost(session: Option<&Session>) {
    match session {
        Some(session) => drop(session.lost().await),
        None => std::future::pending().await,
    }
}
