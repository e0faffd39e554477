//! [`retry`]: lets `--wait` cover a store that is unavailable, as during a switch-over.

use std::time::{Duration, Instant};

use leasehold::Error;

use crate::{failure, output};

const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// Repeats `attempt` after retryable errors for as long as `wait` allows, and takes the time spent off `wait`.
/// Without a limit it tries once, so that a wrong address fails at once.
pub(super) async fn retry<T>(
    wait: &mut Option<Duration>,
    attempt: impl AsyncFn() -> Result<T, Error>,
) -> Result<T, Error> {
    let (started, limit) = (Instant::now(), wait.unwrap_or_default());
    let mut pause = FIRST_PAUSE;
    loop {
        let result = attempt().await;
        let left = limit.saturating_sub(started.elapsed());
        let error = match result {
            Err(error) if error.is_retryable() && !left.is_zero() => failure::with_causes(&error),
            result => {
                if pause != FIRST_PAUSE {
                    *wait = Some(left);
                }
                return result;
            }
        };
        tracing::debug!(error, "waiting for the store");
        // A script gets one line, with the outcome.
        if pause == FIRST_PAUSE {
            output::print_advice(&format!("waiting for the store: {error}"));
        }
        tokio::time::sleep(pause.min(left)).await;
        pause = (pause * 2).min(LONGEST_PAUSE);
    }
}
