//! [`Rules`]: which votes count.

use std::sync::Arc;
use std::time::Duration;

use super::membership::Membership;
use crate::contract::{Lease, Retention};
use crate::types::{FencingToken, Realm};

/// The rules of one attempt: the number of members, and whose votes count.
#[derive(Clone)]
pub(super) struct Rules {
    pub(super) members: usize,
    pub(super) majority: usize,
    pub(super) has_tokens: bool,
    pub(super) longest_ttl: Duration,
    pub(super) membership: Arc<Membership>,
}

impl Rules {
    /// The smallest number of missing members that prevents a majority.
    pub(super) fn too_many(&self) -> usize {
        self.members - self.majority + 1
    }

    /// The quorum's token with this number.
    pub(super) fn token(&self, number: u64) -> FencingToken {
        FencingToken::new(self.membership.realm.clone(), number)
    }

    /// The number of a member's token, if the member has a seat in the quorum.
    pub(super) fn number(&self, token: &FencingToken) -> Option<u64> {
        let has_seat = self.membership.seat_map.as_ref().is_some_and(|seat_map| seat_map.has(token.realm()));
        has_seat.then(|| token.number())
    }

    /// The time until a member's lease counts as a vote (zero if it already does), or why it never will.
    pub(super) fn vote_in(&self, lease: &Lease) -> Result<Duration, &'static str> {
        // "An instance that restarted makes itself unavailable for a bit more than the maximum
        // TTL."
        let wait = match lease.retention {
            Retention::Complete => Duration::ZERO,
            Retention::Since(Duration::ZERO) => {
                return Err("it has just restarted, or may lose leases at any time");
            }
            Retention::Since(time) => self.longest_ttl.saturating_sub(time),
        };
        if lease.session.is_some() {
            return Err("its lease depends on a session");
        }
        if self.membership.seat_map.is_some() && lease.token.is_none() {
            return Err("it returned no token");
        }
        // A seat belongs to the data, which the token's realm identifies. A member that lost its data or was
        // replaced does not know the earlier tokens.
        if self.unseated_realm(lease).is_some() {
            return Err("it does not have the data of a registered member");
        }
        Ok(wait)
    }

    /// The realm of a lease whose member has no seat in the quorum.
    pub(super) fn unseated_realm<'l>(&self, lease: &'l Lease) -> Option<&'l Realm> {
        let seat_map = self.membership.seat_map.as_ref()?;
        lease.token.as_ref().map(FencingToken::realm).filter(|realm| !seat_map.has(realm))
    }
}
