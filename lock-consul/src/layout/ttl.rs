//! The session TTLs that Consul accepts.

use std::time::Duration;

/// The default of `session_ttl_min`.
const DEFAULT_SHORTEST: Duration = Duration::from_secs(10);
pub(crate) const LONGEST: Duration = Duration::from_hours(24);

#[derive(Clone, Copy)]
pub(crate) struct TtlRange {
    pub(crate) shortest: Duration,
    pub(crate) longest: Duration,
}

impl TtlRange {
    pub(crate) const DEFAULT: TtlRange = TtlRange { shortest: DEFAULT_SHORTEST, longest: LONGEST };

    /// Rounds a TTL up to whole milliseconds, and moves it into the range.
    pub(crate) fn fit(self, ttl: Duration) -> Duration {
        let whole = u64::try_from(ttl.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
        Duration::from_millis(whole).max(self.shortest).min(self.longest)
    }
}

/// The shortest TTL in the text "Invalid Session TTL '1', must be between \[10s=24h0m0s]".
pub(crate) fn shortest_in(text: &str) -> Option<Duration> {
    let (_, range) = text.split_once("between [")?;
    parse_go_duration(range.split_once('=')?.0)
}

/// Parses a Go duration such as `1m30s`. `jiff` rejects some, such as `.5h`, and a break needs the true TTL.
pub(crate) fn parse_go_duration(mut text: &str) -> Option<Duration> {
    const UNITS: [(&str, f64); 6] = [("ns", 1e-9), ("µs", 1e-6), ("ms", 1e-3), ("h", 3600.0), ("m", 60.0), ("s", 1.0)];
    let mut seconds = 0.0;
    while !text.is_empty() {
        let digits = text.find(|c: char| !c.is_ascii_digit() && c != '.')?;
        let (number, rest) = text.split_at(digits);
        let (unit, factor) = UNITS.iter().find(|(unit, _)| rest.starts_with(unit))?;
        seconds += number.parse::<f64>().ok()? * factor;
        text = &rest[unit.len()..];
    }
    Duration::try_from_secs_f64(seconds).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shortest_ttl_is_parsed_from_the_refusal() {
        let text = "opening a session failed: Invalid Session TTL '1', must be between [10s=24h0m0s] (500)";
        assert_eq!(shortest_in(text), Some(Duration::from_secs(10)));
        assert_eq!(shortest_in("Invalid Session TTL"), None);
        for (text, seconds) in [("1m30s", 90.0), ("1.5s", 1.5), ("300ms", 0.3), ("24h0m0s", 86_400.0), ("", 0.0)] {
            assert_eq!(parse_go_duration(text), Some(Duration::from_secs_f64(seconds)), "{text}");
        }
        assert_eq!(parse_go_duration("5x"), None);
    }

    #[test]
    fn ttl_is_clamped_to_the_range() {
        let range = TtlRange::DEFAULT;
        assert_eq!(range.fit(Duration::from_secs(1)), Duration::from_secs(10));
        assert_eq!(range.fit(Duration::from_nanos(15_000_000_001)), Duration::from_millis(15_001));
        assert_eq!(range.fit(Duration::MAX), LONGEST);
    }
}
