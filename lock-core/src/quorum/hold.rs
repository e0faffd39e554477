//! [`Hold`]: decides whether a release offers its minimum hold to the members that did not grant the lease.
//!
//! If A and B have the lease and B misses the release, only a hold at C keeps the next caller from a majority. But if
//! both report that the lease is gone, a hold at C would only keep C out of the next lease.
//!
//! If one member's reply to the grant is lost, and another member forgets that lease, the hold is not on a majority.
//! The release can then report the lease as lost.

use std::time::Duration;

use tokio::sync::watch;

use crate::contract::ReleaseOutcome;
use crate::types::Result;

/// The minimum hold of a release. The call to each member has a copy.
#[derive(Clone)]
pub(super) struct Hold {
    pub(super) linger: Duration,
    /// Becomes true when a member that granted the lease may have stored the hold. `None` if there is nothing to offer,
    /// and in the copy of a member without a vote.
    may_be_stored: Option<watch::Sender<bool>>,
}

impl Hold {
    pub(super) fn new(linger: Duration, has_won: bool) -> Hold {
        Hold { linger, may_be_stored: (has_won && !linger.is_zero()).then(|| watch::Sender::new(false)) }
    }

    /// Records how the release ended at this copy's member.
    pub(super) fn note_answer(&self, answer: &Result<ReleaseOutcome>) {
        if let Some(may_be_stored) = &self.may_be_stored
            && !matches!(answer, Ok(ReleaseOutcome::NotHeld))
        {
            may_be_stored.send_replace(true);
        }
    }

    /// Waits, for a member without a vote, until another may have stored the hold or none is left to answer.
    pub(super) async fn should_offer(&mut self) -> bool {
        let Some(mut may_be_stored) = self.may_be_stored.take().map(|sender| sender.subscribe()) else { return false };
        may_be_stored.wait_for(|may_be_stored| *may_be_stored).await.is_ok()
    }
}
