//! [`Offer`]: a store feature beyond exclusive locks, and the set [`Offers`].

use std::fmt;

use serde::{Deserialize, Serialize};

use super::set::set_of;

/// A store feature beyond exclusive locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
#[repr(u8)]
pub enum Offer {
    /// Shared read locks: [`Share::Read`](crate::Share::Read).
    Read,
    /// Semaphores: [`Share::Permit`](crate::Share::Permit).
    Permits,
    /// Atomic downgrade from a write lock to a read lock.
    Downgrade,
    /// Atomic upgrade from the only read lock to a write lock.
    Upgrade,
    /// A holder can publish a value for as long as it holds the lock.
    Publish,
    /// A lock can stay unavailable for a time after its release, even if the holder's process exits.
    Linger,
}

impl Offer {
    /// Every offer, in the order in which tables show them.
    pub const ALL: [Offer; 6] =
        [Offer::Read, Offer::Permits, Offer::Downgrade, Offer::Upgrade, Offer::Publish, Offer::Linger];
}

impl fmt::Display for Offer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Offer::Read => "readers",
            Offer::Permits => "permits",
            Offer::Downgrade => "downgrade",
            Offer::Upgrade => "upgrade",
            Offer::Publish => "published values",
            Offer::Linger => "linger",
        })
    }
}

set_of! {
    /// A set of [`Offer`]s.
    Offers of Offer, "offer"
}
