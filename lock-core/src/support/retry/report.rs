//! The event by which a retry loop tells the `leasehold` command why it makes no progress.

use std::time::Duration;

use crate::types::Error;

/// The `tracing` target at which [`Retry`](super::Retry) reports. Its events have the fields `error` and `is_lasting`.
pub const RETRY_TARGET: &str = "leasehold::retry";

/// Shorter failures are routine, such as one broken connection.
const MIN_FAILURE_TIME: Duration = Duration::from_secs(1);
/// A loop with a limit up to this long soon ends with its error, which says the same.
const MAX_SHORT_LIMIT: Duration = Duration::from_secs(10);

/// Reports that a loop retries after `error`. Its calls have failed for `lasted`, and it ends after `limit`.
pub(super) fn report_retry(error: &Error, lasted: Duration, limit: Option<Duration>) {
    let is_lasting = lasted >= MIN_FAILURE_TIME && limit.is_none_or(|limit| limit > MAX_SHORT_LIMIT);
    let error: &(dyn std::error::Error + 'static) = error;
    tracing::debug!(target: RETRY_TARGET, error = error, is_lasting = is_lasting, "retrying");
}
