//! [`LeaseTable`]: the table that stores a lease.

use crate::contract::Claim;
use crate::types::{Share, Space};

/// The table that stores a lease. A conversion moves the lease to the other table atomically.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Home {
    /// The name's row, for an exclusive holder.
    Name,
    /// One row per shared holder.
    Share,
}

/// The preferred name of [`Home`].
pub type LeaseTable = Home;

impl Home {
    /// The tables to search for this claim's lease, in order. Nearly every lease is in the first. After a
    /// conversion whose response was lost it is in the second, and if it moves during the search it may be in
    /// the first again.
    pub fn of(claim: &Claim) -> &'static [Home] {
        let share = claim.share();
        match share.space() {
            Space::Permits => &[Home::Share],
            Space::Locks if !claim.may_be_shared() => &[Home::Name],
            Space::Locks if share.is_exclusive() => &[Home::Name, Home::Share, Home::Name],
            Space::Locks => &[Home::Share, Home::Name, Home::Share],
        }
    }

    /// The tables in which to look for the lease of a holder that was seen with this share. A
    /// conversion may have moved it since.
    pub fn of_seen(share: Share) -> &'static [Home] {
        match share.space() {
            Space::Permits => &[Home::Share],
            Space::Locks if share.is_exclusive() => &[Home::Name, Home::Share],
            Space::Locks => &[Home::Share, Home::Name],
        }
    }
}
