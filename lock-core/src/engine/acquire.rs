//! [`acquire`]: the loop of requests and waits, one for every store.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::call::catch_panic;
use super::pending::{Grant, Pending, RequestOutcome, too_late};
use super::shared::{Engine, closed};
use super::wait_queue::{Ticket, held_by};
use crate::contract::{Claim, Contention, PollInterval, Session};
use crate::observe::{self, ClassMeter, Waiter};
use crate::types::{Error, HeldBy, Holder, LockName, Moment, Result, Share, WaitStyle};

/// An acquisition as the caller requests it.
pub(crate) struct AcquireRequest {
    pub(crate) name: LockName,
    pub(crate) share: Share,
    /// The caller-supplied holder; `None` for a fresh one.
    pub(crate) holder: Option<Holder>,
    /// The value that it publishes.
    pub(crate) value: Option<Arc<[u8]>>,
    pub(crate) ttl: Duration,
    pub(crate) lock_delay: Duration,
    pub(crate) fixed: bool,
    pub(crate) patience: WaitLimit,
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
        let (ttl, waits) = (self.ttl + self.lock_delay, self.patience != WaitLimit::None);
        let (info, meter) = (engine.info.clone(), self.meter.clone());
        let mut claim = Claim::of(Holder::fresh(), self.name.clone(), ttl, self.fixed, waits, info, meter);
        // What a plain lock does not need is not set, since most are plain.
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
    let is_single_attempt = matches!(wanted.patience, WaitLimit::None | WaitLimit::For(Duration::ZERO));
    if is_single_attempt && engine.withdrawing.load(Ordering::Acquire) > 0 {
        // If the release hangs, the request reports what the store says.
        let _ = Box::pin(tokio::time::timeout(engine.call_timeout, engine.dropped.attempted(&wanted.name))).await;
    }
    let started = engine.clock.now();
    let waits = wanted.patience != WaitLimit::None;
    let ticket =
        if waits { engine.queues.join_existing(&wanted.name, wanted.share, wanted.value.is_some()) } else { None };
    let until = match wanted.patience {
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
    let queued = engine.store.guarantees().waiting == WaitStyle::Queued;
    let waiter = WaitingAcquire { _counted: wanted.meter.waiter(), engine, wanted, started, until, queued };
    // Boxed, so that the future of a lock that is free stays small.
    Box::pin(waiter.acquire(pending, ticket, first)).await.map(Some)
}

/// An acquire that waits.
struct WaitingAcquire<'e> {
    engine: &'e Arc<Engine>,
    wanted: AcquireRequest,
    started: Moment,
    until: Option<Moment>,
    queued: bool,
    _counted: Waiter,
}

/// Backoff while the store fails to answer: since when, and the next delay.
struct Backoff {
    since: Moment,
    delay: Duration,
}

impl Backoff {
    fn since(since: Moment) -> Backoff {
        Backoff { since, delay: Duration::from_millis(10) }
    }
}

impl<'e> WaitingAcquire<'e> {
    /// Continues after the `first` answer, or with its `ticket` in this process's queue.
    async fn acquire(
        &self,
        mut pending: Pending<'e>,
        mut ticket: Option<Ticket>,
        mut first: Option<Result<RequestOutcome>>,
    ) -> Result<Grant> {
        let mut backoff = None;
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
                    let now = self.engine.clock.now();
                    match ticket.as_ref().and_then(Ticket::take_baton) {
                        Some(baton) => pending.take_over(baton, now).await,
                        None => pending.request(now).await,
                    }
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
                    self.back_off(&mut backoff, &pending.claim, too_late(&pending.claim)).await?;
                    pending = self.fresh_request();
                }
                Ok(RequestOutcome::Closed) => return Err(closed()),
                Ok(RequestOutcome::Held(held)) => {
                    backoff = None;
                    pending.register_waiter();
                    if !self.wait(&pending.claim, &held, &mut ticket).await? {
                        // Dropping the old claim withdraws its queue entry.
                        pending = self.fresh_request();
                    }
                }
                Err(error) => {
                    if let Some(ticket) = &ticket {
                        // The outage counts from when an earlier head of the queue met it.
                        let since = ticket.note_failure(self.engine.clock.now(), &error).max(self.started);
                        backoff.get_or_insert(Backoff::since(since));
                    }
                    self.back_off(&mut backoff, &pending.claim, error).await?;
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

    /// Waits until `ticket` is the head of this process's queue, and the holder that the queue
    /// served before has lost or released the lock.
    async fn wait_for_turn(&self, ticket: &Ticket, claim: &Claim) -> Result<()> {
        let mut reported = false;
        loop {
            let holder = ticket.local_holder();
            let held_back = ticket.held_back_until(self.engine.clock.now());
            if holder.is_none() && held_back.is_none() && ticket.is_head() {
                return Ok(());
            }
            // Counts those ahead, which is only done where somebody wants to know.
            let by = || {
                ticket.ahead(
                    holder
                        .as_ref()
                        .map(|(holder, _)| held_by(holder))
                        .or_else(|| ticket.last_seen())
                        .unwrap_or_default(),
                )
            };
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
                () = holder_lost(holder.as_ref()) => {}
                () = self.sleep_until(held_back) => {}
            }
        }
    }

    /// Waits for a hint, or until the current lease can have ended. Returns false if the waiter needs a new
    /// claim, because its session has ended or its entry exceeds this process's part of the store's queue.
    async fn wait(&self, claim: &Claim, held: &Contention, ticket: &mut Option<Ticket>) -> Result<bool> {
        observe::waiting(claim.observed(), &held.by);
        // The ticket is taken first: a waiter that starts after this one was reported is behind it.
        let joins = ticket.is_none() && (!self.queued || held.has_leased_entry);
        if joins {
            let AcquireRequest { name, share, value, .. } = &self.wanted;
            *ticket = Some(self.engine.queues.join(name, *share, value.is_some(), self.queued));
        }
        if let Some(ticket) = ticket {
            ticket.note_refusal(
                &held.by,
                match self.engine.store.guarantees().waiting {
                    WaitStyle::Polled => held.poll_interval.unwrap_or(PollInterval::constant(held.retry_after)),
                    _ => PollInterval::constant(Duration::ZERO),
                },
            );
        }
        self.report_wait(|| held.by.clone());
        if self.is_wait_over() {
            return Err(self.contended(claim, held.by.clone()));
        }
        if let Some(session) = &held.session {
            self.engine.track(session);
        }
        if joins && ticket.as_ref().is_some_and(|ticket| !ticket.is_head()) {
            return Ok(!self.queued);
        }
        // A store that always answers "retry at once" must not keep a processor busy.
        let retry_after = held.retry_after.max(Duration::from_millis(1));
        let hint = async {
            if catch_panic("a wait", self.engine.store.wait(claim, held)).await.is_err() {
                tokio::time::sleep(retry_after.min(Duration::from_millis(250))).await;
            }
        };
        let retry_at = self.engine.clock.now().after(retry_after);
        tokio::select! {
            biased;
            () = self.engine.closing() => return Err(closed()),
            () = self.wait_over() => return Err(self.contended(claim, held.by.clone())),
            () = hint => {}
            () = woken(ticket.as_ref()) => {}
            () = self.engine.clock.sleep_until(retry_at) => {}
            () = session_lost(held.session.as_ref()) => {}
        }
        Ok(held.session.as_ref().is_none_or(Session::is_valid))
    }

    /// Pauses after a failure that is retryable. Returns the error if it is not, or if it has
    /// lasted too long.
    async fn back_off(&self, backoff: &mut Option<Backoff>, claim: &Claim, error: Error) -> Result<()> {
        let now = self.engine.clock.now();
        let backoff = backoff.get_or_insert(Backoff::since(now));
        // A caller that waits without a limit still needs an error if there is no store.
        let patience = self.until.unwrap_or_else(|| backoff.since.after(claim.ttl()));
        if !error.is_retryable() || now >= patience {
            return Err(error);
        }
        self.engine.outage.retrying(claim.observed(), &error);
        let jitter = u64::from(claim.holder().as_u128() as u8);
        let pause = backoff.delay + backoff.delay * jitter as u32 / 512;
        backoff.delay = (backoff.delay * 2).min(Duration::from_secs(1));
        tokio::select! {
            biased;
            () = self.engine.closing() => Err(closed()),
            () = self.engine.clock.sleep_until(now.after(pause).min(patience)) => Ok(()),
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
        let is = if by.vacant { "was" } else { "is" };
        Error::contended(format!("\"{}\" {is} held by {by}, and {waited}", claim.name()), Some(by))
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

async fn holder_lost(holder: Option<&(Claim, Session)>) {
    match holder {
        Some((_, session)) => drop(session.lost().await),
        None => std::future::pending().await,
    }
}
