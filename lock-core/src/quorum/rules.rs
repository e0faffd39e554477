//! [`Rules`] of a vote, as a value.

use std::sync::Arc;
use std::time::Duration;

use super::membership::Membership;
use crate::contract::{Lease, Retention};
use crate::types::{FencingToken, Realm};

/// The rules of one attempt, as a value: the number of members, and which of them count.
#[derive(Clone)]
pub(super) struct Rules {
    pub(super) members: usize,
    pub(super) majority: usize,
    pub(super) has_tokens: bool,
    pub(super) longest_ttl: Duration,
    pub(super) membership: Arc<Membership>,
}

impl Rules {
    /// Number of members without which there is no majority.
    pub(super) fn too_many(&self) -> usize {
        self.members - self.majority + 1
    }

    /// The quorum's token with this number.
    pub(super) fn token(&self, number: u64) -> FencingToken {
        FencingToken::new(self.membership.realm.clone(), number)
    }

    /// The number of a member's token, if the member has a place in the quorum.
    pub(super) fn number(&self, token: &FencingToken) -> Option<u64> {
        let has_place = self.membership.roll.as_ref().is_some_and(|roll| roll.has(token.realm()));
        has_place.then(|| token.number())
    }

    /// Time until the lease of a member counts as a vote, zero for at once; the reason if it never
    /// will.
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
        if self.membership.roll.is_some() && lease.token.is_none() {
            return Err("it returned no token");
        }
        // A place belongs to the data, which the realm of a token identifies: a member that lost its
        // data, or was exchanged, does not know the tokens that were issued before.
        if self.stranger(lease).is_some() {
            return Err("it does not have the data of a registered member");
        }
        Ok(wait)
    }

    /// The realm of a lease whose member has no place in the quorum.
    pub(super) fn stranger<'l>(&self, lease: &'l Lease) -> Option<&'l Realm> {
        let roll = self.membership.roll.as_ref()?;
        lease.token.as_ref().map(FencingToken::realm).filter(|realm| !roll.has(realm))
    }
}
