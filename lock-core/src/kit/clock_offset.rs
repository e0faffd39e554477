//! [`ClockOffset`]: how far a server's wall clock is from this machine's.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::contract::Finding;

/// A lower bound on the offset between a server's wall clock and this machine's. The server may have read its
/// clock at any point in the round trip.
///
/// It matters where that clock expires leases. The offset itself is harmless, but correcting it shortens or
/// extends leases. The default is no offset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClockOffset {
    distance: Duration,
    is_ahead: bool,
}

/// The largest offset that a time service slews; it steps the clock for a larger one.
const MAX_SLEWED_OFFSET: Duration = Duration::from_millis(128);

impl ClockOffset {
    /// The offset of a clock that read `shown` (since the Unix epoch) between `asked` and now.
    pub fn of(shown: Duration, asked: SystemTime) -> ClockOffset {
        ClockOffset::between(shown, asked, SystemTime::now())
    }

    fn between(shown: Duration, asked: SystemTime, answered: SystemTime) -> ClockOffset {
        let [asked, answered] = [asked, answered].map(|time| time.duration_since(UNIX_EPOCH).unwrap_or_default());
        match shown.checked_sub(answered) {
            Some(distance) => ClockOffset { distance, is_ahead: true },
            None => ClockOffset { distance: asked.saturating_sub(shown), is_ahead: false },
        }
    }

    /// The finding `clock`, about a server whose wall clock ends leases.
    pub fn finding(self) -> Finding {
        const CODE: &str = "clock";
        if self.distance <= MAX_SLEWED_OFFSET {
            return Finding::info(CODE, "the server's wall clock agrees with this machine's");
        }
        let distance = self.distance;
        let side = if self.is_ahead { "ahead of" } else { "behind" };
        let text = format!(
            "the server's wall clock is {distance:.1?} {side} this machine's, so leases will expire early or late \
             when it is corrected; synchronize both with NTP, and do not set a clock manually while locks are held"
        );
        Finding::warning(CODE, text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::contract::Severity;

    #[test]
    fn offset_excludes_the_round_trip() {
        let at = |milliseconds| UNIX_EPOCH + Duration::from_millis(milliseconds);
        let finding = |shown| {
            let finding = ClockOffset::between(Duration::from_millis(shown), at(10_000), at(15_000)).finding();
            (finding.severity, finding.text)
        };
        for agreeing in [9_900, 10_000, 12_000, 15_000, 15_128] {
            assert_eq!(finding(agreeing).0, Severity::Info, "{agreeing}");
        }
        for (shown, says) in [(8_000, "2.0s behind"), (75_000, "60.0s ahead of")] {
            let (severity, text) = finding(shown);
            assert!(severity == Severity::Warning && text.contains(says), "{text}");
        }
    }
}
