//! [`TtlRange`]: the TTLs that Consul accepts.

use std::time::Duration;

use lock_core::{LeaseLimits, Result};

use crate::client::api::NewSession;
use crate::client::{CallKind, Client};
use crate::error::INVALID_TTL;

/// The TTLs that Consul accepts for a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TtlRange {
    /// The setting `session_ttl_min` of the servers.
    pub(crate) shortest: Duration,
    /// The longest time for which a lease is valid.
    pub(crate) longest: Duration,
}

/// The shortest TTL unless the servers are set otherwise.
const DEFAULT_SHORTEST: Duration = Duration::from_secs(10);
/// The longest TTL.
pub(crate) const LONGEST: Duration = Duration::from_secs(24 * 60 * 60);

/// The limits of minimum holds. A new leader starts their timers again.
pub(crate) const HOLD_LIMITS: LeaseLimits = LeaseLimits::NONE.longest_hold(LONGEST).stretches_hold();

impl TtlRange {
    pub(crate) const DEFAULT: TtlRange = TtlRange { shortest: DEFAULT_SHORTEST, longest: LONGEST };

    /// Asks for a session that is too short for any server: the refusal names the range, and
    /// nothing is written. A token that may open no session on this node is refused here.
    pub(crate) async fn read(client: &Client, node: Option<&'static str>) -> Result<TtlRange> {
        let probe = NewSession::new("leasehold".to_owned(), node, Duration::ZERO, Duration::ZERO).with_ttl("1ns");
        match client.create_session(CallKind::Request, &probe).await {
            Ok(session) => {
                client.destroy_session(&session).await;
                Ok(TtlRange { shortest: Duration::from_millis(1), longest: LONGEST })
            }
            Err(error) if error.to_string().contains(INVALID_TTL) => {
                let shortest = shortest_in(&error.to_string()).unwrap_or(DEFAULT_SHORTEST);
                Ok(TtlRange { shortest, longest: LONGEST })
            }
            Err(error) => Err(error),
        }
    }

    /// The TTL of the session for leases of this TTL: whole milliseconds, within the range.
    pub(crate) fn fit(self, ttl: Duration) -> Duration {
        let whole = u64::try_from(ttl.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
        Duration::from_millis(whole).max(self.shortest).min(self.longest)
    }

    /// The TTL of a session that blocks a name for this time. It has no holder, so only Consul limits it.
    pub(crate) fn fit_block(self, time: Duration) -> Duration {
        TtlRange { longest: LONGEST, ..self }.fit(time)
    }

    pub(crate) fn limits(self) -> LeaseLimits {
        HOLD_LIMITS.shortest_ttl(self.fit(Duration::ZERO)).longest_ttl(self.longest)
    }
}

/// The shortest TTL in the text "Invalid Session TTL '1', must be between \[10s=24h0m0s]".
fn shortest_in(text: &str) -> Option<Duration> {
    let (_, range) = text.split_once("between [")?;
    parse_go_duration(range.split_once('=')?.0)
}

/// A time as Go writes it, such as `1m30s` or `1.5s`.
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
    fn the_refusal_names_the_shortest_ttl() {
        let text = "opening a session failed: Invalid Session TTL '1', must be between [10s=24h0m0s] (500)";
        assert_eq!(shortest_in(text), Some(Duration::from_secs(10)));
        assert_eq!(shortest_in("Invalid Session TTL"), None);
        for (text, seconds) in [("1m30s", 90.0), ("1.5s", 1.5), ("300ms", 0.3), ("24h0m0s", 86_400.0), ("", 0.0)] {
            assert_eq!(parse_go_duration(text), Some(Duration::from_secs_f64(seconds)), "{text}");
        }
        assert_eq!(parse_go_duration("5x"), None);
    }

    #[test]
    fn a_ttl_is_raised_or_lowered_into_the_range() {
        let range = TtlRange::DEFAULT;
        assert_eq!(range.fit(Duration::from_secs(1)), Duration::from_secs(10));
        assert_eq!(range.fit(Duration::from_nanos(15_000_000_001)), Duration::from_millis(15_001));
        assert_eq!(range.fit(Duration::MAX), LONGEST);
    }
}
