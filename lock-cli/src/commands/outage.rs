//! [`retry`]: lets `--wait` cover a store outage, such as a switchover.

use std::time::{Duration, Instant};

use leasehold::Error;
use leasehold::internal::{Backoff, is_server_full};

use crate::{failure, output};

/// Repeats `attempt` after retryable errors for as long as `wait` allows, and takes the time spent off `wait`.
/// Without a limit it waits only for a server that is full, so that a wrong address fails at once.
pub(super) async fn retry<T>(
    wait: &mut Option<Duration>,
    attempt: impl AsyncFn() -> Result<T, Error>,
) -> Result<T, Error> {
    let (started, mut has_failed) = (Instant::now(), false);
    let mut outage = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));
    // Each refused login costs a full server a process or thread.
    let mut full = Backoff::new(Duration::from_millis(250), Duration::from_secs(4));
    loop {
        let result = attempt().await;
        let is_full = result.as_ref().is_err_and(is_server_full);
        let unlimited = if is_full { Duration::MAX } else { Duration::ZERO };
        let left = wait.unwrap_or(unlimited).saturating_sub(started.elapsed());
        let error = match result {
            Err(error) if error.is_retryable() && !left.is_zero() => failure::with_causes(&error),
            result => {
                if has_failed {
                    *wait = wait.and(Some(left));
                }
                return result;
            }
        };
        tracing::debug!(error, "waiting for the store");
        // A script gets one line, with the outcome. An endless wait has none, so a wrong address would go unnoticed.
        if !std::mem::replace(&mut has_failed, true) {
            let print = if *wait == Some(Duration::MAX) { output::print_warning } else { output::print_advice };
            print(&format!("waiting for the store: {error}"));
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
            let attempt = async || match has_failed.replace(true) {
                false => Err(Error::refused(ErrorKind::Unavailable, message)),
                true => Ok(()),
            };
            let result = retry(&mut wait, attempt).await;
            assert_eq!((result.is_ok(), wait), (is_repeated, limit), "{message}");
        }
    }
}
