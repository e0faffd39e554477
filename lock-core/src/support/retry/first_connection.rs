//! [`FirstConnection`]: more time for a store's first connection.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::{Instant, sleep_until, timeout_at};

use super::backoff::Backoff;
use crate::types::{ErrorKind, Result};

/// Gives a store's first connection [`TIMEOUT`](FirstConnection::TIMEOUT), because a suspended database or a cold name
/// lookup takes seconds. The default connect timeouts are shorter, so that a failover is quick.
#[derive(Debug)]
pub struct FirstConnection {
    is_pending: AtomicBool,
}

/// The limit for all attempts together. It leaves the long attempt its full time after an ordinary one of two seconds.
const TOTAL_TIMEOUT: Duration = Duration::from_secs(12);

impl FirstConnection {
    /// How long a first connection may take.
    pub const TIMEOUT: Duration = Duration::from_secs(10);

    /// Creates the state of a new store. A connect timeout that the user has set applies to the first connection too.
    pub fn new(is_timeout_explicit: bool) -> FirstConnection {
        FirstConnection { is_pending: AtomicBool::new(!is_timeout_explicit) }
    }

    /// Notes that a server has answered, so that no further connection gets more time.
    pub fn mark_reached(&self) {
        // Reading first keeps the cache line shared, since a store may call this for every reply.
        if self.is_pending() {
            self.is_pending.store(false, Ordering::Relaxed);
        }
    }

    /// Runs `attempt` with the store's `connect_timeout`. If that is too short for the first connection, it runs one
    /// long attempt. Ordinary attempts continue beside it, because they find a new primary sooner.
    ///
    /// # Errors
    ///
    /// Those of `attempt`. A refusal is returned at once.
    pub async fn connect<T, F>(&self, connect_timeout: Duration, attempt: impl Fn(Duration) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let deadline = Instant::now() + TOTAL_TIMEOUT;
        let first_due = Instant::now() + connect_timeout;
        let mut outcome = attempt(connect_timeout).await;
        // A timeout at one server can be reported as the refusal of another.
        let has_timed_out =
            Instant::now() >= first_due || outcome.as_ref().is_err_and(|error| error.kind() == ErrorKind::TimedOut);
        if has_timed_out && self.may_retry(&outcome) {
            let ordinary = async {
                let mut backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(1));
                loop {
                    let next_start = Instant::now() + connect_timeout + backoff.next_jittered();
                    let outcome = attempt(connect_timeout).await;
                    if !self.may_retry(&outcome) {
                        return outcome;
                    }
                    sleep_until(next_start).await;
                }
            };
            let both = async {
                tokio::select! {
                    biased;
                    outcome = attempt(FirstConnection::TIMEOUT) => outcome,
                    outcome = ordinary => outcome,
                }
            };
            if let Ok(later) = timeout_at(deadline, Box::pin(both)).await {
                outcome = later;
            }
        }
        if outcome.is_ok() {
            self.mark_reached();
        }
        outcome
    }

    fn is_pending(&self) -> bool {
        self.is_pending.load(Ordering::Relaxed)
    }

    fn may_retry<T>(&self, outcome: &Result<T>) -> bool {
        self.is_pending() && outcome.as_ref().is_err_and(|error| error.is_retryable())
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{sleep, timeout};

    use super::*;
    use crate::types::{Effect, Error, ErrorExt as _};

    const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
    const NEVER: Duration = Duration::from_secs(3_600);

    /// Connects to a server whose login takes `login_time(start of the attempt)`. Returns the outcome and its seconds.
    async fn connect(first: &FirstConnection, login_time: impl Fn(Duration) -> Duration) -> (bool, u64) {
        let started = Instant::now();
        let attempt = |limit| {
            let login = timeout(limit, sleep(login_time(started.elapsed())));
            async move { login.await.map_err(|_| Error::no_answer("connecting", limit, Effect::None)) }
        };
        let outcome = first.connect(CONNECT_TIMEOUT, attempt).await;
        (outcome.is_ok(), started.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_first_connection_gets_more_time() {
        let first = FirstConnection::new(false);
        assert_eq!(connect(&first, |_| NEVER).await, (false, 12));
        assert_eq!(connect(&first, |_| Duration::from_secs(9)).await, (true, 11));
        assert_eq!(connect(&first, |_| Duration::from_secs(9)).await, (false, 2));
    }

    #[tokio::test(start_paused = true)]
    async fn explicit_timeout_is_not_extended() {
        assert_eq!(connect(&FirstConnection::new(true), |_| NEVER).await, (false, 2));
    }

    #[tokio::test(start_paused = true)]
    async fn new_primary_is_found_while_the_long_attempt_hangs() {
        let login_time = |start: Duration| if start.as_secs() < 3 { NEVER } else { Duration::ZERO };
        assert_eq!(connect(&FirstConnection::new(false), login_time).await, (true, 4));
    }

    #[tokio::test(start_paused = true)]
    async fn refusal_is_returned_at_once() {
        let started = Instant::now();
        let refuse = |_| async { Err::<(), _>(Error::refused(ErrorKind::Unavailable, "connection refused")) };
        assert!(FirstConnection::new(false).connect(CONNECT_TIMEOUT, refuse).await.is_err());
        assert_eq!(started.elapsed(), Duration::ZERO);
    }
}
