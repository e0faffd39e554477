//! [`Share`]: the part of a name that a claim asks for.

use std::fmt;
use std::num::NonZeroU32;

use serde::{Deserialize, Serialize};

use super::offer::{Offer, Offers};

/// The mode in which a lock is requested or held.
///
/// Each mode has a [limit](Share::limit): the number of holders that it allows, including itself. A name
/// never has more holders than the smallest limit among them. So readers and writers exclude each other,
/// readers do not exclude readers, and a semaphore never exceeds any holder's permit count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Share {
    /// Exclusive, as a mutex.
    #[default]
    Lock,
    /// Exclusive, as the writer of a read-write lock. It differs from [`Lock`](Share::Lock) only in storage
    /// layouts that are shared with other clients.
    Write,
    /// Shared with other readers.
    Read,
    /// One permit of a semaphore with this many permits.
    Permit(NonZeroU32),
}

/// A namespace. The same name in different namespaces refers to unrelated locks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Space {
    /// The names of locks and read-write locks.
    #[default]
    Locks,
    /// The names of semaphores.
    Permits,
}

const PERMIT_BIT: u64 = 1 << 32;

impl Share {
    /// Returns the number of holders allowed, including this one: 1, the number of permits, or [`u32::MAX`]
    /// for readers.
    pub const fn limit(self) -> u32 {
        match self {
            Share::Lock | Share::Write => 1,
            Share::Read => u32::MAX,
            Share::Permit(permits) => permits.get(),
        }
    }

    /// True if it admits no other holder.
    pub const fn is_exclusive(self) -> bool {
        self.limit() == 1
    }

    /// The share as one number, for an atomic.
    pub(crate) const fn to_bits(self) -> u64 {
        match self {
            Share::Lock => 0,
            Share::Write => 1,
            Share::Read => 2,
            Share::Permit(permits) => PERMIT_BIT | permits.get() as u64,
        }
    }

    /// The share with these [bits](Share::to_bits).
    pub(crate) const fn from_bits(bits: u64) -> Share {
        match (bits, NonZeroU32::new(bits as u32)) {
            (1, _) => Share::Write,
            (2, _) => Share::Read,
            (PERMIT_BIT.., Some(permits)) => Share::Permit(permits),
            _ => Share::Lock,
        }
    }

    /// Returns the namespace that this mode uses.
    pub const fn space(self) -> Space {
        match self {
            Share::Lock | Share::Write | Share::Read => Space::Locks,
            Share::Permit(_) => Space::Permits,
        }
    }

    /// Returns the store features that this mode needs. Every store supports [`Lock`](Share::Lock) and
    /// [`Write`](Share::Write).
    pub const fn needs(self) -> Offers {
        match self {
            Share::Lock | Share::Write => Offers::NONE,
            Share::Read => Offers::of(&[Offer::Read]),
            Share::Permit(_) => Offers::of(&[Offer::Permits]),
        }
    }
}

impl fmt::Display for Share {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Share::Lock => f.pad("lock"),
            Share::Write => f.pad("write"),
            Share::Read => f.pad("read"),
            Share::Permit(permits) => f.pad(&format!("permit of {permits}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_admits_as_many_holders_as_its_limit() {
        let three = Share::Permit(NonZeroU32::new(3).expect("three"));
        assert_eq!([Share::Lock, Share::Write, Share::Read, three].map(Share::limit), [1, 1, u32::MAX, 3]);
        assert!(Share::Permit(NonZeroU32::MIN).is_exclusive() && !three.is_exclusive() && !Share::Read.is_exclusive());
        assert_eq!((three.space(), Share::Read.space()), (Space::Permits, Space::Locks));
    }

    #[test]
    fn share_round_trips_through_its_bits() {
        let permits = [1, 2, 3, u32::MAX].map(|n| Share::Permit(NonZeroU32::new(n).expect("not zero")));
        for share in [Share::Lock, Share::Write, Share::Read].into_iter().chain(permits) {
            assert_eq!(Share::from_bits(share.to_bits()), share);
        }
    }

    #[test]
    fn a_share_is_a_word_in_configuration_and_output() {
        let three = Share::Permit(NonZeroU32::new(3).expect("three"));
        let text = serde_json::to_string(&[Share::Lock, Share::Read, three]).expect("it is text");
        assert_eq!(text, r#"["lock","read",{"permit":3}]"#);
        assert_eq!(serde_json::from_str::<Vec<Share>>(&text).expect("it is read"), [Share::Lock, Share::Read, three]);
        assert_eq!(three.to_string(), "permit of 3");
    }
}
