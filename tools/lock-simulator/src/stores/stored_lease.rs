//! [`StoredLease`]: a lease as its server has it.

use std::time::Duration;

use lock_core::{HeldBy, Holder, Share};

#[derive(Clone, Copy, Debug)]
pub(crate) struct StoredLease {
    pub(crate) token: Option<u64>,
    pub(crate) share: Share,
    /// The time until the server may give the name to another holder, if it is known.
    pub(crate) remaining: Option<Duration>,
}

impl StoredLease {
    pub(super) fn find(holders: &[HeldBy], holder: Holder) -> Option<StoredLease> {
        let by = holders.iter().find(|by| by.holder == Some(holder) && !by.vacant)?;
        Some(StoredLease {
            token: by.token.as_ref().map(|token| token.number()),
            share: by.share,
            remaining: by.remaining,
        })
    }
}
