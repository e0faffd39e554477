//! Parsers for durations and times on the command line.

use std::str::FromStr;
use std::time::Duration;

use jiff::Timestamp;
use jiff::civil::DateTime;
use leasehold::Lock;
use leasehold::internal::parse_duration;

/// The value of `--at`.
#[derive(Clone, Copy, Debug)]
pub(crate) enum PlannedTime {
    Exact(Timestamp),
    /// A date, or a date and a time, without an offset.
    InJobZone(DateTime),
}

impl FromStr for PlannedTime {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<PlannedTime, &'static str> {
        if let Ok(timestamp) = text.parse() {
            return Ok(PlannedTime::Exact(timestamp));
        }
        text.parse()
            .map(PlannedTime::InJobZone)
            .map_err(|_| "expected a planned time such as 2026-03-29T03:00, or a period as `leasehold status` shows it")
    }
}

/// Parses a duration such as `30s`.
pub(super) fn duration(text: &str) -> Result<Duration, String> {
    parse_duration(text).map_err(|expected| format!("expected {expected}"))
}

/// Parses a lease TTL.
pub(super) fn ttl(text: &str) -> Result<Duration, String> {
    let ttl = duration(text)?;
    if (<Lock>::MIN_TTL..=<Lock>::MAX_TTL).contains(&ttl) {
        return Ok(ttl);
    }
    Err("the TTL must be from 10ms to 30days".to_owned())
}

/// Parses a hold time or a lock delay.
pub(super) fn hold(text: &str) -> Result<Duration, String> {
    let time = duration(text)?;
    if !time.is_zero() && time <= <Lock>::MAX_TTL {
        return Ok(time);
    }
    Err("expected a duration above 0 and up to 30days".to_owned())
}

/// Parses a number of seconds, as flock(1) does, or a duration with a unit.
pub(super) fn seconds(text: &str) -> Result<Duration, String> {
    text.parse().ok().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok()).map_or_else(|| duration(text), Ok)
}
