//! Retries of the command's own calls, through a store outage or the rotation of a credential.

use std::time::Duration;

use leasehold::Error;
use leasehold::store::kit::{Retry, is_denial, is_server_full};
use tokio::time::Instant;

use super::boxed::{Boxed, boxed};
use crate::failure;

/// Returns the delay before repeating a call that `began` then, or the error with which the command ends.
pub(super) fn next_delay(retry: &mut Retry, began: Instant, error: &Error) -> Result<Duration, Error> {
    let delay = retry.next_delay_after(began, error)?;
    // A server that is starting may not know its users yet, so a refusal that follows this outage is retried too.
    *retry = retry.clone().had_access(true);
    tracing::debug!(error = failure::with_causes(error), "waiting for the store");
    Ok(delay)
}

/// Repeats `attempt` after retryable errors for as long as `wait` allows, and takes the time spent off `wait`.
/// Without a limit it waits only for a server that is full, so that a wrong address fails at once.
///
/// A refusal of access is final at the first attempt. After an outage it is retried for the usual time.
pub(super) async fn retry<T>(
    wait: &mut Option<Duration>,
    attempt: impl AsyncFn() -> Result<T, Error>,
) -> Result<T, Error> {
    boxed(repeat(Retry::new(*wait), wait, &|| boxed(attempt()))).await
}

/// Like [`retry`], for a call that has succeeded before. A refusal of access may then be temporary too.
pub(super) async fn retry_with_access<T>(
    wait: &mut Option<Duration>,
    attempt: impl AsyncFn() -> Result<T, Error>,
) -> Result<T, Error> {
    boxed(repeat(Retry::new(*wait).had_access(true), wait, &|| boxed(attempt()))).await
}

async fn repeat<'a, T>(
    mut retry: Retry,
    wait: &mut Option<Duration>,
    attempt: &dyn Fn() -> Boxed<'a, Result<T, Error>>,
) -> Result<T, Error> {
    let started = Instant::now();
    let limit = *wait;
    let mut began = started;
    let mut has_waited = false;
    let mut result = attempt().await;
    while let Err(error) = &result {
        let may_wait = match limit {
            Some(limit) => started.elapsed() < limit,
            None => is_server_full(error) || (has_waited && is_denial(error)),
        };
        if !may_wait {
            break;
        }
        tokio::time::sleep(next_delay(&mut retry, began, error)?).await;
        has_waited = true;
        began = Instant::now();
        result = attempt().await;
        *wait = limit.map(|limit| limit.saturating_sub(started.elapsed()));
    }
    result
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use leasehold::ErrorKind;
    use leasehold::store::kit::Cause;

    use super::*;

    #[tokio::test]
    async fn refusal_is_retried_only_after_an_outage() {
        let down = Error::refused(ErrorKind::Unavailable, "cannot connect");
        let full = down.clone().with_cause(Cause::ServerFull);
        let denied = Error::refused(ErrorKind::Denied, "unknown user");
        let hour = Some(Duration::from_hours(1));
        for (mut wait, errors, succeeds) in [
            (hour, vec![&down, &denied, &denied], true),
            (None, vec![&full, &denied], true),
            (hour, vec![&denied], false),
            (None, vec![&denied], false),
        ] {
            let attempts = Cell::new(0);
            let attempt = async || match errors.get(attempts.replace(attempts.get() + 1)) {
                Some(&error) => Err(error.clone()),
                None => Ok(()),
            };
            assert_eq!(retry(&mut wait, attempt).await.is_ok(), succeeds, "{errors:?}");
        }
    }

    #[tokio::test]
    async fn unlimited_wait_covers_only_a_full_server() {
        for (limit, cause, is_repeated) in [
            (None, Some(Cause::ServerFull), true),
            (None, None, false),
            (Some(Duration::ZERO), Some(Cause::ServerFull), false),
        ] {
            let mut wait = limit;
            let has_failed = Cell::new(false);
            let attempt = async || {
                if has_failed.get() {
                    return Ok(());
                }
                has_failed.set(true);
                Err(Error::refused(ErrorKind::Unavailable, "cannot connect").with_cause(cause.clone()))
            };
            let result = retry(&mut wait, attempt).await;
            assert_eq!((result.is_ok(), wait), (is_repeated, limit), "{cause:?}");
        }
    }
}
