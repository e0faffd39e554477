//! What the core and the command share about the retries of a release.

use std::time::Duration;

use crate::types::cause::Cause;
use crate::types::{Effect, Error};

/// How long a release repeats a temporary error. It covers the detection of a frozen leader, and the election after it.
pub const RELEASE_RETRY_TIME: Duration = Duration::from_secs(30);

const FREED: &str = "a retry found the lock free, but cannot show that it was held until the release";

/// The error of a release whose first attempt may have been applied, and whose retry found nothing to release.
pub(crate) fn freed_unverified(failure: Error) -> Error {
    Error::new(failure.kind(), Effect::Unknown, format!("{failure}; {FREED}"))
        .with_cause(Cause::FreedUnverified)
        .with_source(failure)
}

/// Returns true if a release failed only to verify that its lease had lasted. The lock is free.
pub fn is_freed_unverified(error: &Error) -> bool {
    error.has_cause(Cause::FreedUnverified)
}
