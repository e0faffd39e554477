//! The connection limit and the timeouts, which both databases configure in the same way.

use std::time::Duration;

use lock_core::kit::{TIMEOUT_RANGE, check_duration};
use lock_core::{Error, Result, StoreUrl, StoreUrlExt as _};

const TIMEOUTS: [&str; 3] = ["connect_timeout", "response_timeout", "poll_interval"];

/// Overwrites the settings that `url` has. `timeouts` are the connect timeout, the response timeout and the poll
/// interval.
pub fn read_limits(
    url: &StoreUrl,
    connections: &mut usize,
    timeouts: [&mut Duration; 3],
    prune_after: &mut Duration,
) -> Result<()> {
    if let Some(number) = url.number("connections")? {
        *connections = usize::try_from(number).unwrap_or(usize::MAX);
    }
    for (key, time) in TIMEOUTS.into_iter().zip(timeouts) {
        *time = url.duration_in(key, &TIMEOUT_RANGE)?.unwrap_or(*time);
    }
    *prune_after = url.duration("prune_after")?.unwrap_or(*prune_after);
    Ok(())
}

/// Checks that the settings of [`read_limits`] are in range.
pub fn check_limits(connections: usize, timeouts: [Duration; 3], prune_after: Duration) -> Result<()> {
    for (key, time) in TIMEOUTS.into_iter().zip(timeouts) {
        check_duration(key, time, &TIMEOUT_RANGE)?;
    }
    if !(1..=1_000).contains(&connections) {
        return Err(Error::invalid_config(format!("connections={connections} is out of range; use 1 to 1000")));
    }
    if prune_after > Duration::ZERO && prune_after < Duration::from_secs(1) {
        let text = format!("prune_after={prune_after:?} is too short; use 1s or more, or 0s to disable pruning");
        return Err(Error::invalid_config(text));
    }
    Ok(())
}
