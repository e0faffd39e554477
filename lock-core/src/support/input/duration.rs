//! [`check_duration`]: range checks for configured durations.

use std::ops::RangeInclusive;
use std::time::Duration;

use crate::types::{Error, Result};

/// The range of the timeouts that every store accepts, such as `connect_timeout` and
/// `response_timeout`: 1 millisecond to 60 seconds.
pub const TIMEOUT_RANGE: RangeInclusive<Duration> = Duration::from_millis(1)..=Duration::from_secs(60);

/// Checks that a configured duration is within `range`.
///
/// # Errors
///
/// [`InvalidConfig`](crate::ErrorKind::InvalidConfig); the text names the key, the value and the
/// range.
pub fn check_duration(key: &str, value: Duration, range: &RangeInclusive<Duration>) -> Result<()> {
    if range.contains(&value) {
        return Ok(());
    }
    let value = shown(value);
    let least = shown(*range.start());
    let most = shown(*range.end());
    Err(Error::invalid_config(format!("{key}={value} is out of range: expected {least} to {most}")))
}

fn shown(time: Duration) -> String {
    if time.is_zero() { "0s".to_owned() } else { format!("{time:?}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn range_error_names_key_value_and_range() {
        for time in [Duration::from_millis(1), Duration::from_secs(60)] {
            assert!(check_duration("response_timeout", time, &TIMEOUT_RANGE).is_ok(), "{time:?}");
        }
        for (time, value) in
            [(Duration::ZERO, "0s"), (Duration::from_micros(999), "999µs"), (Duration::from_secs(61), "61s")]
        {
            let error = check_duration("response_timeout", time, &TIMEOUT_RANGE).unwrap_err();
            let text = format!("response_timeout={value} is out of range: expected 1ms to 60s");
            assert_eq!(error.to_string(), text);
        }
    }
}
