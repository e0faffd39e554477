//! [`Home`]: the table that has a lease.

use crate::contract::Claim;
use crate::types::{Share, Space};

/// The table that has a lease. A conversion moves the lease to the other one, in one step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Home {
    /// The name's own row: its holder has the whole name.
    Name,
    /// A row of its own, beside those of other sharers.
    Share,
}

impl Home {
    /// The tables in which to look for the lease of this claim, one after the other. Nearly every
    /// lease is in the first. One that was converted without an answer is in the second, and one
    /// that moves while we look may be in the first again.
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
