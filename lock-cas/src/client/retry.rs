//! The error policy: when a call to the backend is sent again.
//!
//! Repeating a write is safe, because at most one copy can meet its condition. If an earlier copy did, a later one
//! reports a conflict, and the transaction then finds its write ID in the record.

use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use lock_core::internal::Backoff;
use lock_core::kit::locked;
use lock_core::{Effect, Error, ErrorKind, Result};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use crate::backend::Backend;

/// How long a failing call is repeated. With the default timeouts, its error arrives before the caller gives up.
const MAX_RETRY_TIME: Duration = Duration::from_millis(3500);
const MAX_RETRY_AFTER: Duration = Duration::from_secs(60);
/// How long an attempt has before a holder's step can cause another one. Each costs a new connection, so a shorter
/// interval would add load to a server that is only slow.
const MIN_HURRIED_INTERVAL: Duration = Duration::from_secs(1);

/// Adds a response's `Retry-After` header to a backend's error, so that the store pauses for that long.
///
/// The header is ignored unless it is a number of seconds. The pause is limited to a minute.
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
    /// The handle has worked, so a sign of a wrong configuration may come from a front end without a route.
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
    /// For a call whose failure is ignored.
    pub(crate) const ADVISORY: Policy =
        Policy { has_worked: false, retries_denials: false, is_for_holder: true, hurry: None };

    /// Returns the error to report if it is temporary.
    fn temporary(&self, error: &Error) -> Option<Error> {
        match error.kind() {
            ErrorKind::Unavailable => Some(error.clone()),
            ErrorKind::Denied if self.retries_denials => Some(error.clone()),
            // The configuration has worked, so the caller should treat this as an outage.
            ErrorKind::InvalidConfig if self.has_worked => Some(as_outage(error)),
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
    /// The end of the last `Retry-After`, and its error.
    throttled: Option<(Instant, Error)>,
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
        let (deadline, last_start) = (started + self.timeout, started + self.timeout * 7 / 10);
        let (latency, throttled) = {
            let health = locked(&self.health);
            (health.latency, health.throttled.clone().filter(|_| !self.policy.is_for_holder))
        };
        let mut next = match throttled {
            Some((until, error)) if until > last_start => return Err(error),
            Some((until, _)) => until,
            None => started,
        };
        let resend_after = (self.timeout / 5).max(latency * 4).min(self.timeout / 2);
        let (mut attempts, mut last_sent) = (FuturesUnordered::new(), started);
        let mut backoff = Backoff::new(Duration::from_millis(50), Duration::from_millis(400));
        let (mut first_failure, mut is_in_doubt) = (None, false);
        loop {
            if next <= Instant::now() {
                if !attempts.is_empty() {
                    self.backend.reset_connections();
                }
                let (sent, reply) = (Instant::now(), attempt(self.backend.clone()));
                attempts.push(async move { (reply.await, sent.elapsed()) });
                (last_sent, next) = (sent, sent + resend_after);
            }
            let (reply, took) = tokio::select! {
                biased;
                Some(ended) = attempts.next() => ended,
                () = sleep_until(deadline) => return Err(Error::no_answer(&self.action, self.timeout, self.effect)),
                () = sleep_until(next) => continue,
                () = self.policy.hurried(last_sent + MIN_HURRIED_INTERVAL.max(latency * 4)) => {
                    next = started;
                    continue;
                }
            };
            let error = match reply {
                Ok(answer) => {
                    let mut health = locked(&self.health);
                    health.latency = if health.latency.is_zero() { took } else { (health.latency * 3 + took) / 4 };
                    return Ok(answer);
                }
                Err(error) => error,
            };
            is_in_doubt |= error.may_have_taken_effect();
            let (now, retry_after, temporary) = (Instant::now(), RetryAfter::of(&error), self.policy.temporary(&error));
            if let Some((pause, error)) = retry_after.zip(temporary.as_ref()) {
                locked(&self.health).throttled = Some((now + pause, Error::refused(error.kind(), error.to_string())));
            }
            next = now + backoff.next_jittered().max(retry_after.unwrap_or_default());
            let limit = match retry_after {
                Some(_) => last_start,
                None => last_start.min(*first_failure.get_or_insert(now) + MAX_RETRY_TIME),
            };
            if temporary.is_none() || next + took > limit {
                let may_be_applied = is_in_doubt || !attempts.is_empty();
                let error = temporary.unwrap_or(error);
                return Err(if may_be_applied && self.effect == Effect::Unknown { in_doubt(error) } else { error });
            }
        }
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
    Error::new(error.kind(), Effect::Unknown, error.to_string()).with_source(error)
}
