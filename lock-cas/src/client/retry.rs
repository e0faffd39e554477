//! Sends one call to the backend until it is answered.
//!
//! [`Retry`] decides about each failure. The retries end within the call's own time limit, so they never lengthen a
//! caller's loop. They cannot be left to that loop: a try has none, and only this level can resend the same write.
//!
//! Repeating a write is safe, because at most one copy can meet its condition. If an earlier copy did, a later one
//! reports a conflict, and the transaction then finds its write ID in the record.
//!
//! A call that stays unanswered is also sent on a new connection. The open connections are kept until a new one has worked.
//! MinIO closes a connection after a refused write, so there a shared lease can still depend on a new one.

use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use lock_core::kit::{Retry, is_denial, locked, with_unknown_effect};
use lock_core::{Effect, Error, ErrorExt as _, ErrorKind, Result};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use crate::backend::Backend;

/// How long a failing call is repeated. With the default timeouts, its error arrives before the caller gives up.
const MAX_RETRY_TIME: Duration = Duration::from_millis(3500);
/// How long a handle repeats calls that are refused access. Later calls fail at once, so that calls that wait for each
/// other report the refusal and not a timeout.
const MAX_DENIAL_RETRY_TIME: Duration = Duration::from_secs(3);
const MAX_RETRY_AFTER: Duration = Duration::from_secs(60);
/// How long an attempt has before a holder's step can cause another one. Each costs a new connection, so a shorter
/// interval would add load to a server that is only slow.
const MIN_HURRIED_INTERVAL: Duration = Duration::from_secs(1);
/// An attempt is overdue once it has taken this many times the usual latency.
const OVERDUE_LATENCY_FACTOR: u32 = 4;

/// Adds a response's `Retry-After` header to a backend's error, so that the store pauses for that long.
///
/// The header is ignored unless it is a number of seconds. The pause is limited to a minute, and a call that it would
/// outlast is tried once more within its time limit.
#[must_use]
pub fn with_retry_after(error: Error, header: Option<&str>) -> Error {
    match header.and_then(|header| header.trim().parse().ok()) {
        Some(seconds) => error.with_source(RetryAfter(Duration::from_secs(seconds).min(MAX_RETRY_AFTER))),
        None => error,
    }
}

#[derive(Debug)]
struct RetryAfter(Duration);

impl RetryAfter {
    fn of(error: &Error) -> Option<Duration> {
        std::error::Error::source(error)?.downcast_ref().map(|RetryAfter(pause)| *pause)
    }
}

impl fmt::Display for RetryAfter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the server asked for a pause of {:?}", self.0)
    }
}

impl std::error::Error for RetryAfter {}

/// How a call is retried.
#[derive(Clone)]
pub(crate) struct Policy {
    /// The handle has worked, so an unknown answer or a sign of a wrong configuration may come from a front end.
    pub(crate) has_worked: bool,
    /// A refusal of access may come from a server that is starting.
    pub(crate) retries_denials: bool,
    /// The call is a holder's, and does not wait for the `Retry-After` of another call.
    pub(crate) is_for_holder: bool,
    /// Notified when a holder's step is waiting behind the call.
    pub(crate) hurry: Option<Arc<Notify>>,
}

impl Policy {
    /// For the calls that find out whether the server and the privileges are usable.
    pub(crate) const SETUP: Policy =
        Policy { has_worked: false, retries_denials: false, is_for_holder: false, hurry: None };
    /// For a scan of an open store.
    pub(crate) const SCAN: Policy =
        Policy { has_worked: true, retries_denials: true, is_for_holder: false, hurry: None };
    /// For automatic pruning, which may lack privileges that the handle's other calls have.
    pub(crate) const PRUNING: Policy = Policy::SETUP;
    /// For a call whose failure is ignored.
    pub(crate) const ADVISORY: Policy =
        Policy { has_worked: false, retries_denials: false, is_for_holder: true, hurry: None };

    /// Returns the error to report if it is temporary.
    fn temporary(&self, error: &Error) -> Option<Error> {
        match error.kind() {
            ErrorKind::Unavailable => Some(error.clone()),
            ErrorKind::Denied if self.retries_denials => Some(error.clone()),
            // The configuration has worked, so the caller should treat this as an outage.
            ErrorKind::InvalidConfig | ErrorKind::Protocol if self.has_worked => Some(as_outage(error)),
            _ => None,
        }
    }

    async fn hurried(&self, not_before: Instant) {
        let Some(hurry) = &self.hurry else { return std::future::pending().await };
        sleep_until(not_before).await;
        hurry.notified().await;
    }
}

/// What a handle's calls have learned about the server.
#[derive(Debug, Default)]
pub(super) struct Health {
    /// A moving average of the successful attempts.
    pub(super) latency: Duration,
    pub(super) shortest_latency: Option<Duration>,
    /// The end of the last `Retry-After`, unless a later attempt has succeeded.
    throttled: Option<Throttle>,
    /// The retries of refused reads and of refused writes, which all calls share until one succeeds.
    denied_reads: Option<Retry>,
    denied_writes: Option<Retry>,
}

#[derive(Clone, Copy, Debug)]
struct Throttle {
    since: Instant,
    until: Instant,
}

impl Health {
    fn denials(&mut self, effect: Effect) -> &mut Option<Retry> {
        if effect == Effect::None { &mut self.denied_reads } else { &mut self.denied_writes }
    }

    fn note_success(&mut self, effect: Effect, sent: Instant) {
        let took = sent.elapsed();
        self.latency = if self.latency.is_zero() { took } else { (self.latency * 3 + took) / 4 };
        self.shortest_latency = Some(self.shortest_latency.unwrap_or(took).min(took));
        self.throttled.take_if(|throttle| throttle.since < sent);
        *self.denials(effect) = None;
    }

    fn delay_after_denial(&mut self, effect: Effect, error: &Error) -> Result<Duration> {
        let start = || Retry::new(Some(MAX_DENIAL_RETRY_TIME)).had_access(true);
        self.denials(effect).get_or_insert_with(start).next_delay(error)
    }
}

/// The parts of a call's timeout.
struct Limits {
    /// A failed attempt is repeated only if the next one would end by this time, which leaves room for a slower one.
    retry_window: Duration,
    /// Replaces the timeout after a refusal of access. The next attempt may wait for a new login, and the caller's own
    /// timeout would hide the reason.
    timeout_after_denial: Duration,
    /// A longer `Retry-After` is cut short, or the call would fail without knowing that the server has recovered.
    max_pause: Duration,
    /// Replaces `max_pause` for a holder, whose lease is running out.
    max_holder_pause: Duration,
    /// An unanswered attempt gets at least this long before it is sent again, so that jitter causes no copies.
    min_resend_interval: Duration,
    /// It gets at most this long, so that its copy has as much time.
    max_resend_interval: Duration,
}

impl Limits {
    fn of(timeout: Duration) -> Limits {
        Limits {
            retry_window: timeout * 7 / 10,
            timeout_after_denial: timeout * 9 / 10,
            max_pause: timeout / 2,
            max_holder_pause: timeout / 5,
            min_resend_interval: timeout / 5,
            max_resend_interval: timeout / 2,
        }
    }
}

/// How long an unanswered attempt gets before it is sent again, given a call's timeout and the usual latency.
pub(super) fn resend_interval(timeout: Duration, latency: Duration) -> Duration {
    let limits = Limits::of(timeout);
    (latency * OVERDUE_LATENCY_FACTOR).clamp(limits.min_resend_interval, limits.max_resend_interval)
}

/// One call, with all its attempts.
pub(super) struct Call<B> {
    pub(super) backend: Arc<B>,
    pub(super) health: Arc<Mutex<Health>>,
    pub(super) policy: Policy,
    pub(super) timeout: Duration,
    /// Names the call in a timeout's message.
    pub(super) action: String,
    /// The effect of an attempt without a reply.
    pub(super) effect: Effect,
}

impl<B: Backend> Call<B> {
    /// Repeats the attempt after a temporary failure. An unanswered attempt keeps running while another is sent,
    /// because its connection may be dead.
    pub(super) async fn run<T, F: Future<Output = Result<T>>>(self, attempt: impl Fn(Arc<B>) -> F) -> Result<T> {
        let started = Instant::now();
        let limits = Limits::of(self.timeout);
        let retries_end = started + limits.retry_window;
        let mut deadline = started + self.timeout;
        let max_pause = if self.policy.is_for_holder { limits.max_holder_pause } else { limits.max_pause };
        let latency = locked(&self.health).latency;
        let overdue_after = latency * OVERDUE_LATENCY_FACTOR;
        let throttled = locked(&self.health).throttled;
        let mut next = match throttled {
            Some(throttle) if !self.policy.is_for_holder => throttle.until.min(started + max_pause),
            _ => started,
        };
        let resend_after = resend_interval(self.timeout, latency);
        let mut attempts = FuturesUnordered::new();
        let mut last_sent = started;
        let mut retry = None;
        let mut denial = None;
        let mut is_in_doubt = false;
        loop {
            if next <= Instant::now() {
                // Copies alternate between new and old connections, because either kind may be the silent one.
                if attempts.len() % 2 == 1 {
                    self.backend.reset_connections();
                }
                let sent = Instant::now();
                let reply = attempt(self.backend.clone());
                attempts.push(async move { (reply.await, sent) });
                last_sent = sent;
                next = sent + resend_after;
            }
            let (reply, sent) = tokio::select! {
                biased;
                Some(ended) = attempts.next() => ended,
                () = sleep_until(deadline) => {
                    return Err(match denial {
                        Some(denial) => self.with_doubt(denial, true),
                        None => self.no_answer(),
                    });
                }
                () = sleep_until(next) => continue,
                () = self.policy.hurried(last_sent + MIN_HURRIED_INTERVAL.max(overdue_after)) => {
                    next = started;
                    continue;
                }
            };
            let error = match reply {
                Ok(answer) => {
                    locked(&self.health).note_success(self.effect, sent);
                    return Ok(answer);
                }
                Err(error) => error,
            };
            is_in_doubt |= error.may_have_taken_effect();
            let retry_after = RetryAfter::of(&error);
            let Some(error) = self.policy.temporary(&error) else {
                return Err(self.with_doubt(error, is_in_doubt || !attempts.is_empty()));
            };
            let now = Instant::now();
            let is_denied = is_denial(&error);
            if is_denied {
                deadline = started + limits.timeout_after_denial;
                denial = Some(error.clone());
            }
            // An attempt that takes as long as this one must end in time.
            let time_left = retries_end.saturating_duration_since(now + (now - sent));
            let mut delay = if is_denied {
                locked(&self.health).delay_after_denial(self.effect, &error)
            } else {
                let limit = if retry_after.is_some() { time_left } else { time_left.min(MAX_RETRY_TIME) };
                retry.get_or_insert_with(|| Retry::new(Some(limit))).next_delay(&error)
            };
            if let Some(pause) = retry_after {
                locked(&self.health).throttled = Some(Throttle { since: now, until: now + pause });
                delay = delay.map(|delay| delay.max(pause.min(max_pause)));
            }
            if let Ok(delay) = delay
                && !time_left.is_zero()
            {
                // The last attempt is made at the limit, unless the server has asked for a longer pause.
                if delay <= time_left || retry_after.is_none() {
                    next = now + delay.min(time_left);
                    continue;
                }
            }
            if attempts.is_empty() || is_denied {
                return Err(self.with_doubt(error, is_in_doubt || !attempts.is_empty()));
            }
            // New connections may be failing while an earlier attempt on an old one is only slow.
            next = deadline;
        }
    }

    fn no_answer(&self) -> Error {
        Error::no_answer(&self.action, self.timeout, self.effect).with_timeout_hint(self.backend.hints().timeout_hint)
    }

    fn with_doubt(&self, error: Error, may_be_applied: bool) -> Error {
        if may_be_applied && self.effect == Effect::Unknown { in_doubt(error) } else { error }
    }
}

/// Makes a refusal retryable. It stays as the source, so that the core limits the retries.
pub(crate) fn as_outage(error: &Error) -> Error {
    let effect = if error.may_have_taken_effect() { Effect::Unknown } else { Effect::None };
    Error::new(ErrorKind::Unavailable, effect, error.to_string()).with_source(error.clone())
}

/// Marks the error of an operation whose earlier write may have been applied.
pub(crate) fn in_doubt(error: Error) -> Error {
    if error.may_have_taken_effect() {
        return error;
    }
    with_unknown_effect(error)
}
