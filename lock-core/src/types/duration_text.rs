//! Durations as text, in the one grammar of options, profiles and URLs.

use std::time::Duration;

use jiff::Span;
use jiff::civil::{Date, date};
use jiff::fmt::friendly::{Designator, SpanPrinter};

/// Months and years are counted from this day, so a month has 31 days, and a hundred years have 36,525.
const FIRST_DAY: Date = date(2000, 1, 1);

const DAY_SECONDS: u64 = 24 * 3600;

/// Converts a duration to whole milliseconds, or to `u64::MAX` if it has more.
pub fn saturating_millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Parses a duration such as `500ms`, `1m 30s` or `2days`.
///
/// # Errors
///
/// What was expected. It does not quote text that is no duration, because that may be a misplaced secret.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    const EXPECTED: &str = "a duration such as 500ms, 30s or 1m30s";
    if let Some(duration) = parse(text) {
        return Ok(duration);
    }
    let in_minutes = text.trim().replace('M', "m");
    if parse(&in_minutes).is_some() {
        return Err(format!("{EXPECTED}; for minutes, write {in_minutes}, and for months, use the unit mo"));
    }
    Err(format!("{EXPECTED}, with a unit for each number, the largest unit first, and no fraction of a day"))
}

fn parse(text: &str) -> Option<Duration> {
    let text = text.trim();
    if text == "0" {
        return Some(Duration::ZERO);
    }
    let span: Span = text.parse().ok()?;
    // This refuses a negative span, such as `1h ago`.
    span.to_duration(FIRST_DAY).ok()?.try_into().ok()
}

/// Formats a duration so that [`parse_duration`] reads it back. The largest unit is days, because months differ in length.
pub fn format_duration(duration: Duration) -> String {
    // These designators are ASCII: `us` instead of `µs`.
    const PRINTER: SpanPrinter = SpanPrinter::new().designator(Designator::HumanTime);
    let days = duration.as_secs() / DAY_SECONDS;
    let rest = duration - Duration::from_secs(days * DAY_SECONDS);
    let rest_text = PRINTER.unsigned_duration_to_string(&rest);
    let unit = if days == 1 { "day" } else { "days" };
    if days == 0 {
        rest_text
    } else if rest.is_zero() {
        format!("{days}{unit}")
    } else {
        format!("{days}{unit} {rest_text}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn documented_spellings_have_their_values() {
        for (text, millis) in [
            ("0", 0),
            ("0s", 0),
            ("500ms", 500),
            ("1.5s", 1500),
            (" 1m 30s ", 90_000),
            ("1h30m", 5_400_000),
            ("5 minutes", 300_000),
            ("2d", 2 * 86_400_000),
            ("1w", 7 * 86_400_000),
            ("30days", 30 * 86_400_000),
            ("100years", 36_525 * 86_400_000),
        ] {
            assert_eq!(parse_duration(text), Ok(Duration::from_millis(millis)), "{text}");
        }
    }

    #[test]
    fn text_with_two_readings_or_none_is_refused() {
        for text in ["45M", "1 30s", "30", "30s1m", "-1s", "1h ago", "", "99999years", "99999999999999999999y"] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
        assert!(parse_duration("1h 45M").unwrap_err().contains("for minutes, write 1h 45m"));
    }

    #[test]
    fn formatted_duration_reads_back() {
        assert_eq!(format_duration(Duration::from_secs(45 * DAY_SECONDS)), "45days");
        assert_eq!(format_duration(Duration::ZERO), "0s");
        assert_eq!(format_duration(Duration::new(DAY_SECONDS + 3723, 4_005_006)), "1day 1h 2m 3s 4ms 5us 6ns");
        for seconds in [0, 1, 61, DAY_SECONDS, DAY_SECONDS + 1, 45 * DAY_SECONDS + 3601, 40_000 * DAY_SECONDS] {
            for nanos in [0, 1, 1_000, 123_456_789] {
                let duration = Duration::new(seconds, nanos);
                let text = format_duration(duration);
                assert_eq!(parse_duration(&text), Ok(duration), "{text}");
                assert_eq!(parse_duration(&text.replace(' ', "")), Ok(duration), "{text}");
            }
        }
    }
}
