//! Retries of the command's own calls, through a store outage or the rotation of a credential.

use std::time::Duration;

use leasehold::Error;
use leasehold::internal::{Backoff, Denials, is_denial, is_server_full, report_retry};
use tokio::time::Instant;

use crate::failure;

/// The consecutive failures of a call that the command repeats.
#[derive(Default)]
pub(super) struct Failures {
    since: Option<Instant>,
    denials: Denials,
}

impl Failures {
    /// Notes the failure of a call that `began` then, and reports that it is retried for up to `limit`. Fails if the
    /// store has refused access for too long.
    pub(super) fn note(&mut self, began: Instant, error: &Error, limit: Option<Duration>) -> Result<(), Error> {
        self.denials.note_after(began, error)?;
        tracing::debug!(error = failure::with_causes(error), "waiting for the store");
        report_retry(error, self.since.get_or_insert(began).elapsed(), limit);
        Ok(())
    }
}

/// Repeats `attempt` after retryable errors for as long as `wait` allows, and takes the time spent off `wait`.
/// Without a limit it waits only for a server that is full, so that a wrong address fails at once.
pub(super) async fn retry<T>(
    wait: &mut Option<Duration>,
    attempt: impl AsyncFn() -> Result<T, Error>,
) -> Result<T, Error> {
    retry_if(Error::is_retryable, wait, attempt).await
}

/// Like [`retry`], for a call that has succeeded before. A refusal of access may then be temporary too.
pub(super) async fn retry_with_access<T>(
    wait: &mut Option<Duration>,
    attempt: impl AsyncFn() -> Result<T, Error>,
) -> Result<T, Error> {
    retry_if(|error| error.is_retryable() || is_denial(error), wait, attempt).await
}

async fn retry_if<T>(
    is_temporary: fn(&Error) -> bool,
    wait: &mut Option<Duration>,
    attempt: impl AsyncFn() -> Result<T, Error>,
) -> Result<T, Error> {
    let started = Instant::now();
    let mut failures = Failures::default();
    let mut outage = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));
    // Each refused login costs a full server a process or thread.
    let mut full = Backoff::new(Duration::from_millis(250), Duration::from_secs(4));
    loop {
        let began = Instant::now();
        let result = attempt().await;
        let is_full = result.as_ref().is_err_and(is_server_full);
        let unlimited = if is_full { Duration::MAX } else { Duration::ZERO };
        let left = wait.unwrap_or(unlimited).saturating_sub(started.elapsed());
        match result {
            Err(error) if is_temporary(&error) && !left.is_zero() => failures.note(began, &error, *wait)?,
            result => {
                if failures.since.is_some() {
                    *wait = wait.and(Some(left));
                }
                return result;
            }
        }
        let pause = if is_full { full.next_jittered() } else { outage.next_jittered() };
        tokio::time::sleep(pause.min(left)).await;
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use leasehold::ErrorKind;
    use leasehold::internal::SERVER_FULL;

    use super::*;

    #[tokio::test]
    async fn unlimited_wait_covers_only_a_full_server() {
        for (limit, message, is_repeated) in
            [(None, SERVER_FULL, true), (None, "connection refused", false), (Some(Duration::ZERO), SERVER_FULL, false)]
        {
            let (mut wait, has_failed) = (limit, Cell::new(false));
            let attempt = async || {
                if has_failed.get() {
                    return Ok(());
                }
                has_failed.set(true);
                Err(Error::refused(ErrorKind::Unavailable, message))
            };
            let result = retry(&mut wait, attempt).await;
            assert_eq!((result.is_ok(), wait), (is_repeated, limit), "{message}");
        }
    }
}
