//! Times on the command line.

use std::time::Duration;

use leasehold::Lock;

/// A time such as `30s`.
pub(super) fn duration(text: &str) -> Result<Duration, String> {
    humantime::parse_duration(text).map_err(|error| format!("{error}; expected a duration such as 500ms, 30s or 1m30s"))
}

/// The TTL of a lease.
pub(super) fn ttl(text: &str) -> Result<Duration, String> {
    let ttl = duration(text)?;
    if (<Lock>::MIN_TTL..=<Lock>::MAX_TTL).contains(&ttl) {
        return Ok(ttl);
    }
    Err("the TTL must be from 10ms to 30days".to_owned())
}

/// A time for which a name is held or blocked.
pub(super) fn hold(text: &str) -> Result<Duration, String> {
    let time = duration(text)?;
    if !time.is_zero() && time <= <Lock>::MAX_TTL {
        return Ok(time);
    }
    Err("expected a duration above 0 and up to 30days".to_owned())
}
