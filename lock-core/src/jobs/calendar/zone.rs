//! Time zones by name, and the host's zone.

use jiff::tz::TimeZone;

use crate::types::{Error, Result};

/// An IANA zone, or the host's zone for `local`.
pub(super) fn named(name: &str) -> Result<TimeZone> {
    if name.eq_ignore_ascii_case("local") {
        return of_host();
    }
    TimeZone::get(name).ok().filter(|zone| !zone.is_unknown()).ok_or_else(|| {
        Error::invalid_config(format!("unknown time zone {name:?}; use an IANA name such as Europe/Berlin or UTC"))
    })
}

/// The zone in `TZ`, or else the system's. A host without one, such as a minimal container, uses UTC.
pub(super) fn of_host() -> Result<TimeZone> {
    match (TimeZone::try_system().ok().filter(|zone| !zone.is_unknown()), std::env::var_os("TZ")) {
        (Some(zone), _) => Ok(zone),
        // The C library also reads this as UTC when the file is missing.
        (None, Some(value)) if !value.is_empty() && !value.to_string_lossy().ends_with("/etc/localtime") => {
            let text = format!("unknown time zone {value:?} in TZ; use an IANA name such as Europe/Berlin or UTC");
            Err(Error::invalid_config(text))
        }
        (None, _) => Ok(TimeZone::UTC),
    }
}
