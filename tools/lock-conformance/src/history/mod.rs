//! [`History`]: the record of one lock, and the checker of its invariants.
//!
//! Fencing tokens fix the order of conflicting leases, so a single pass decides exactly, without a search. Compatible
//! leases may come in any order and have equal tokens. All times come from one clock with an arbitrary origin. An
//! acquire that got no reply is not part of a history, because its outcome is unknown. A history is plain data, and
//! nothing here is async.

mod invariants;
#[cfg(test)]
mod tests;

use std::fmt;
use std::time::Duration;

use lock_core::Share;
use serde::{Deserialize, Serialize};

/// The leases of one name of one realm, and the accesses that they protected.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The leases whose grant was observed, in any order.
    pub leases: Vec<ObservedLease>,
    /// The accesses that the fence of the protected resource admitted, in its order.
    pub admitted: Vec<Access>,
}

/// An access to the protected resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Access {
    /// The fencing token of the lease.
    pub token: u64,
    /// The share of the lease.
    pub share: Share,
}

/// A lease as its holder observed it. A conversion ends one lease and begins another, which is invoked when the first
/// is released.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ObservedLease {
    /// Its fencing token.
    pub token: u64,
    /// Its share.
    pub share: Share,
    /// Whether this read lease came from a downgrade, and so has the writer's token.
    pub was_downgraded: bool,
    /// When the acquire began.
    pub invoked: Duration,
    /// When the acquire ended.
    pub returned: Duration,
    /// The earliest time at which the store may have expired it: when the last confirmed request or renewal was sent,
    /// plus the TTL.
    pub expires: Duration,
    /// When its release, or its break by an operator, began.
    pub released: Option<Duration>,
    /// When the holder stopped considering the lease valid: the earliest of its release, deadline and loss.
    pub believed_until: Duration,
    /// The start times of the renewals and the release that the store answered with "held".
    pub confirmed: Vec<Duration>,
}

/// A violated invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Violation {
    /// Two conflicting leases have this token.
    TokenRepeats(u64),
    /// The first lease was granted before the conflicting second one was requested, but has the greater token.
    TokenFell(u64, u64),
    /// The second lease was granted before the first could have ended.
    TwoLeases(u64, u64),
    /// These leases were valid at the same time and, together with any between them, exceeded the smallest limit among
    /// them.
    TwoBelievers(u64, u64),
    /// A renewal or release of the first succeeded after the second was granted.
    StrangerSucceeded(u64, u64),
    /// The fence admitted the second token after the first, which is greater and conflicts with it.
    FencePassed(u64, u64),
}

impl History {
    /// Checks all invariants.
    ///
    /// # Errors
    ///
    /// The first violation.
    pub fn check(&self) -> Result<(), Violation> {
        let mut leases: Vec<&ObservedLease> = self.leases.iter().collect();
        leases.sort_by_key(|lease| (lease.token, !lease.share.is_exclusive(), !lease.was_downgraded));
        invariants::check_order(&leases)?;
        invariants::check_leases(&leases)?;
        invariants::check_validity(&leases)?;
        invariants::check_confirmations(&leases)?;
        invariants::check_fence(&self.admitted)
    }

    /// The greatest number of holders that considered their leases valid at the same time.
    pub fn most_believers(&self) -> usize {
        let count_valid = |then| self.leases.iter().filter(|lease| lease.is_valid_at(then)).count();
        self.leases.iter().map(|lease| count_valid(lease.returned)).max().unwrap_or_default()
    }
}

impl ObservedLease {
    fn is_valid_at(&self, then: Duration) -> bool {
        self.returned <= then && then < self.believed_until
    }

    /// The earliest moment at which the store may have ended it.
    fn earliest_end(&self) -> Duration {
        self.released.map_or(self.expires, |released| released.min(self.expires))
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Violation::TokenRepeats(token) => write!(f, "two leases have token {token}"),
            Violation::TokenFell(a, b) => write!(f, "{b} was requested after {a} was granted"),
            Violation::TwoLeases(a, b) => write!(f, "{b} was granted while {a} cannot have ended"),
            Violation::TwoBelievers(a, b) => {
                write!(f, "the leases with tokens {a} and {b} were valid at the same time")
            }
            Violation::StrangerSucceeded(a, b) => write!(f, "{a} was confirmed after {b} was granted"),
            Violation::FencePassed(a, b) => write!(f, "the fence admitted {b} after {a}"),
        }
    }
}

impl std::error::Error for Violation {}
