//! Time zones by name, and the host's zone.

use jiff::tz::TimeZone;
use serde::{Deserialize, Serialize};

use crate::types::{Error, Result};

/// A time zone as it is stored. A zone from a copied or mounted /etc/localtime has no name, or one that means another
/// zone to a reader, who then plans with the offset.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(in crate::client::jobs) struct StoredZone {
    pub(in crate::client::jobs) name: Option<String>,
    /// Seconds east of UTC at the time `at_ms`.
    pub(in crate::client::jobs) offset_s: Option<i32>,
    /// A time that the job's host has planned.
    pub(in crate::client::jobs) at_ms: u64,
}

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
