//! Time zones by name, and the host's zone.

use jiff::tz::TimeZone;

use crate::types::{Error, Result};

/// An IANA zone, or the host's zone for `local`.
pub(super) fn named(name: &str) -> Result<TimeZone> {
    if name.eq_ignore_ascii_case("local") {
        return of_host();
    }
    match TimeZone::get(name) {
        Ok(zone) if !zone.is_unknown() => Ok(zone),
        _ => {
            let text = format!("unknown time zone {name:?}; use an IANA name such as Europe/Berlin or UTC");
            Err(Error::invalid_config(text))
        }
    }
}

/// The zone in `TZ`, or else the system's. A host without one, such as a minimal container, uses UTC.
pub(super) fn of_host() -> Result<TimeZone> {
    if let Ok(zone) = TimeZone::try_system()
        && !zone.is_unknown()
    {
        return Ok(zone);
    }
    let value = std::env::var_os("TZ").unwrap_or_default();
    // The C library also reads a missing /etc/localtime as UTC.
    if value.is_empty() || value.to_string_lossy().ends_with("/etc/localtime") {
        return Ok(TimeZone::UTC);
    }
    let text = format!("unknown time zone {value:?} in TZ; use an IANA name such as Europe/Berlin or UTC");
    Err(Error::invalid_config(text))
}
