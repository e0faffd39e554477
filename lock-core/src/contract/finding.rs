//! [`Finding`]: one result of a diagnosis, and its [`Severity`].

use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use crate::types::Guarantees;

/// The result of one check by [`LockStore::diagnose`](crate::LockStore::diagnose).
///
/// The code names the check, not a problem: a passing check is reported with [`Severity::Info`], and a
/// missing code means that the store has no such check. A diagnosis contains each code at most once per
/// subject.
///
/// Its `Display` is one line: severity, code, subject, text.
///
/// ```
/// # mod leasehold { pub use lock_core as inspecting; }
/// use leasehold::inspecting::{Finding, Severity};
///
/// let text = "allkeys-lru may evict locks that are held; set it to noeviction";
/// let finding = Finding::warning("maxmemory-policy", text).about("10.0.0.1:6379");
/// assert_eq!(finding.to_string(), format!("warning maxmemory-policy 10.0.0.1:6379: {text}"));
/// assert!(finding.severity > Severity::Info);
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Finding {
    /// The severity.
    pub severity: Severity,
    /// The name of the check, in kebab case. Codes are stable, so scripts can match on them. The manual's
    /// page *Doctor codes* lists them.
    pub code: &'static str,
    /// The server, file or member that was checked, or `None` if there is only one.
    pub subject: Option<String>,
    /// A human-readable line with the observed value, its consequence and the remedy. It never contains a
    /// password.
    pub text: String,
    /// For the finding of a [`Fact`](crate::Fact), what is known about it.
    pub evidence: Option<Evidence>,
    /// The limit that `for_ttl` checks, if the finding is about one.
    ttl_limit: Option<Box<TtlLimit>>,
}

/// A store's limit on TTLs.
#[derive(Clone, Debug, PartialEq, Eq)]
struct TtlLimit {
    /// The TTLs that the store grants unchanged.
    kept: RangeInclusive<Duration>,
    /// The setting that limits them.
    setting: &'static str,
    /// The severity for a TTL outside the range.
    severity: Severity,
}

/// Severity of a [`Finding`]. They are ordered: `Info < Warning < Error`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Severity {
    /// The check passed, or is purely informational. No action is needed.
    Info,
    /// The store's guarantees hold, but a different setting would strengthen them or the setting is unknown;
    /// or one more fault could make locks unavailable. Investigate soon.
    Warning,
    /// The store no longer provides the guarantees that it had when opened, or locks cannot be acquired or
    /// renewed. Act now.
    Error,
}

/// What is known about a [`Fact`](crate::Fact).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Evidence {
    /// A probe showed that the fact holds.
    Confirmed,
    /// The operator declared that the fact holds, for example with `failover=` or `durable=`.
    Declared,
    /// A probe showed, or the operator declared, that the fact does not hold.
    Refuted,
    /// The probe failed or was not permitted. This counts as refuted.
    Unknown,
    /// The vendor documents that the fact holds, and it cannot be probed.
    Documented,
}

impl Finding {
    /// Creates a finding with this severity.
    pub fn new(severity: Severity, code: &'static str, text: impl Into<String>) -> Finding {
        Finding { severity, code, subject: None, text: text.into(), evidence: None, ttl_limit: None }
    }

    /// Creates a finding for a check that passed.
    pub fn info(code: &'static str, text: impl Into<String>) -> Finding {
        Finding::new(Severity::Info, code, text)
    }

    /// Creates a finding for something that weakens the store's guarantees or availability.
    pub fn warning(code: &'static str, text: impl Into<String>) -> Finding {
        Finding::new(Severity::Warning, code, text)
    }

    /// Creates a finding for something that breaks a guarantee or makes the store unavailable.
    pub fn error(code: &'static str, text: impl Into<String>) -> Finding {
        Finding::new(Severity::Error, code, text)
    }

    /// Creates the `guarantees` finding, which compares the guarantees at opening with the current ones. It
    /// is an error if they have weakened.
    pub fn guarantees(promised: &Guarantees, now: &Guarantees) -> Finding {
        let missing: Vec<_> = now.shortfalls(promised).iter().map(ToString::to_string).collect();
        if !missing.is_empty() {
            let text = format!("the store's guarantees have weakened since it was opened: {}", missing.join("; "));
            return Finding::error("guarantees", text);
        }
        if promised.shortfalls(now).is_empty() {
            Finding::info("guarantees", "unchanged since the store was opened")
        } else {
            Finding::info("guarantees", "the store's guarantees have improved; reconnect to use them")
        }
    }

    /// Creates the `quorum` finding for a store with this many voting servers.
    pub fn quorum(voters: usize) -> Finding {
        let text = format!("voting servers: {voters}, required: {}", voters / 2 + 1);
        if voters.is_multiple_of(2) {
            let text = format!(
                "{text}; use an odd number, since an even one tolerates no more failures than one server fewer"
            );
            Finding::warning("quorum", text)
        } else {
            Finding::info("quorum", text)
        }
    }

    /// Creates the `shortest-ttl` finding for a store whose `setting` raises shorter TTLs to this one.
    pub fn shortest_ttl(shortest: Duration, setting: &'static str) -> Finding {
        let limit = TtlLimit { kept: shortest..=Duration::MAX, setting, severity: Severity::Warning };
        let text = format!("{shortest:?}; shorter TTLs are raised to it");
        Finding { ttl_limit: Some(Box::new(limit)), ..Finding::info("shortest-ttl", text) }
    }

    /// Creates the `longest-ttl` finding for a store whose `setting` lowers longer TTLs to this one.
    pub fn longest_ttl(longest: Duration, setting: &'static str) -> Finding {
        let limit = TtlLimit { kept: Duration::ZERO..=longest, setting, severity: Severity::Warning };
        let text = format!("{longest:?}; longer TTLs are lowered to it, or refused if the lease is not renewed");
        Finding { ttl_limit: Some(Box::new(limit)), ..Finding::info("longest-ttl", text) }
    }

    /// Creates the `longest-ttl` finding for a store whose `setting` rejects TTLs above this one.
    pub fn longest_accepted_ttl(longest: Duration, setting: &'static str) -> Finding {
        let limit = TtlLimit { kept: Duration::ZERO..=longest, setting, severity: Severity::Error };
        let text = format!("{longest:?}; longer TTLs are rejected");
        Finding { ttl_limit: Some(Box::new(limit)), ..Finding::info("longest-ttl", text) }
    }

    /// Adjusts the finding for leases of this TTL: a limit that would change or reject the TTL is no longer
    /// merely informational. Other findings are unchanged.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// # mod leasehold { pub use lock_core as inspecting; }
    /// use leasehold::inspecting::{Finding, Severity};
    ///
    /// let shortest = Finding::shortest_ttl(Duration::from_secs(10), "session_ttl_min");
    /// assert_eq!(shortest.clone().for_ttl(Duration::from_secs(30)).severity, Severity::Info);
    /// assert_eq!(shortest.for_ttl(Duration::from_secs(5)).severity, Severity::Warning);
    /// ```
    #[must_use]
    pub fn for_ttl(mut self, ttl: Duration) -> Finding {
        let limit = self.ttl_limit.as_deref().filter(|limit| !limit.kept.contains(&ttl));
        let Some(TtlLimit { kept, setting, severity }) = limit else { return self };
        let advice = if ttl < *kept.start() {
            format!("use {:?} or more, or lower {setting}", kept.start())
        } else {
            format!("use {:?} or less, or raise {setting}", kept.end())
        };
        self.severity = *severity;
        self.text = format!("{}, including the TTL of {ttl:?}: {advice}", self.text);
        self
    }

    /// Sets the server, file or member that the finding is about. An existing subject is nested inside the
    /// new one, as for a server of a quorum member.
    #[must_use]
    pub fn about(mut self, subject: impl Into<String>) -> Finding {
        let outer = subject.into();
        self.subject = Some(match self.subject {
            Some(inner) => format!("{outer}, {inner}"),
            None => outer,
        });
        self
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.severity, self.code)?;
        if let Some(subject) = &self.subject {
            write!(f, " {subject}")?;
        }
        write!(f, ": {}", self.text)
    }
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Severity::Info => "info",
            Severity::Warning => "warning",
            Severity::Error => "error",
        })
    }
}

impl fmt::Display for Evidence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Evidence::Confirmed => "confirmed",
            Evidence::Declared => "declared",
            Evidence::Refuted => "refuted",
            Evidence::Unknown => "unknown",
            Evidence::Documented => "documented",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Faults;

    #[test]
    fn severities_are_ordered() {
        assert!(Severity::Info < Severity::Warning && Severity::Warning < Severity::Error);
    }

    #[test]
    fn weakened_guarantees_are_an_error() {
        let (all, none) = (Guarantees::NONE.records_survive(Faults::ALL), Guarantees::NONE);
        let fell = Finding::guarantees(&all, &none);
        assert_eq!((fell.severity, fell.code), (Severity::Error, "guarantees"));
        assert!(fell.text.contains("power loss"), "{fell}");
        assert_eq!(Finding::guarantees(&all, &all).severity, Severity::Info);
        assert_eq!(Finding::guarantees(&none, &all).severity, Severity::Info);
    }

    #[test]
    fn even_voter_count_is_a_warning() {
        let severities = [1, 2, 3, 4, 5].map(|voters| Finding::quorum(voters).severity);
        assert_eq!(severities, [Severity::Info, Severity::Warning, Severity::Info, Severity::Warning, Severity::Info]);
        assert!(Finding::quorum(4).text.starts_with("voting servers: 4, required: 3; "));
    }

    #[test]
    fn ttl_limit_severity_depends_on_the_requested_ttl() {
        let ten = Duration::from_secs(10);
        let limits = [
            Finding::shortest_ttl(ten, "min"),
            Finding::longest_ttl(ten, "max"),
            Finding::longest_accepted_ttl(ten, "m"),
        ];
        let severities = |ttl| limits.clone().map(|limit| limit.for_ttl(Duration::from_secs(ttl)).severity);
        assert_eq!(severities(10), [Severity::Info; 3]);
        assert_eq!(severities(9), [Severity::Warning, Severity::Info, Severity::Info]);
        assert_eq!(severities(11), [Severity::Info, Severity::Warning, Severity::Error]);
        let text = "10s; shorter TTLs are raised to it, including the TTL of 1s: use 10s or more, or lower min";
        assert_eq!(limits[0].clone().for_ttl(Duration::from_secs(1)).text, text);
        let other = Finding::info("version", "7.0");
        assert_eq!(other.clone().for_ttl(ten), other);
    }

    #[test]
    fn finding_displays_severity_and_code_first() {
        assert_eq!(Finding::info("scope", "this process").to_string(), "info scope: this process");
        let nested = Finding::error("role", "a replica").about("h:1").about("member 2");
        assert_eq!(nested.to_string(), "error role member 2, h:1: a replica");
    }
}
