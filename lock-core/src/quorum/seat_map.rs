//! [`SeatMap`]: which members have a seat in a quorum. [`Membership`] is the one that a process currently uses.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

use crate::types::{Error, ErrorKind, Realm};

/// Records which members have a seat, the right to vote. A seat belongs to a member's *data*, identified by its
/// realm, and is never revoked or reassigned. A member that lost its data is a different member, and can only
/// take a free seat.
///
/// There is one seat per member, so any two majorities share a member that kept its data.
/// Giving an emptied member its old seat would be unsafe, because a token that it acknowledged may still be in flight.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SeatMap {
    /// Number of quorums that the members have formed, including this one. A member leaves a quorum
    /// for a later one, and never goes back.
    pub(super) generation: u64,
    /// The realm of the quorum's tokens, which no other quorum has.
    pub(super) realm: Realm,
    /// Number of seats.
    pub(super) of: usize,
    /// Number of founders. A majority of them decides on joins.
    pub(super) founders: usize,
    /// The founders, followed by the members that joined.
    #[serde(rename = "places")]
    pub(super) seats: Vec<Realm>,
}

impl SeatMap {
    /// The seat map of a new quorum of `of` members with these founders.
    pub(super) fn formed(generation: u64, of: usize, founders: Vec<Realm>) -> SeatMap {
        debug_assert!(founders.len() <= of, "a quorum has one seat per member");
        SeatMap { generation, realm: Realm::fresh("quorum"), of, founders: founders.len(), seats: founders }
    }

    /// Returns a copy in which these members are seated too, while free seats last.
    pub(super) fn joined_by(&self, joining: &[Realm]) -> SeatMap {
        let mut next = self.clone();
        for member in joining {
            if next.free() > 0 && !next.has(member) {
                next.seats.push(member.clone());
            }
        }
        next
    }

    pub(super) fn has(&self, member: &Realm) -> bool {
        self.seats.contains(member)
    }

    /// Number of free seats.
    pub(super) fn free(&self) -> usize {
        self.of.saturating_sub(self.seats.len())
    }

    pub(super) fn is_founder(&self, member: &Realm) -> bool {
        self.seats.iter().take(self.founders).any(|founder| founder == member)
    }

    /// True if this many founders are a majority of the founders.
    pub(super) fn is_decided_by(&self, founders: usize) -> bool {
        founders > self.founders / 2
    }

    /// Orders two seat maps by age. They must be of the same quorum or of different generations.
    pub(super) fn age(&self, other: &SeatMap) -> Ordering {
        self.generation.cmp(&other.generation).then(self.seats.len().cmp(&other.seats.len()))
    }
}

/// The members whose votes count, and the realm of the tokens.
#[derive(Debug)]
pub(super) struct Membership {
    /// `None` if too few seated members respond, or if the quorum has no tokens and so needs no seats.
    pub(super) seat_map: Option<SeatMap>,
    pub(super) realm: Realm,
    /// Reason why there is no seat map.
    pub(super) why: String,
}

impl Membership {
    pub(super) fn none(why: String) -> Membership {
        Membership { seat_map: None, realm: Realm::new("quorum:none"), why }
    }

    pub(super) fn of(realm: Realm) -> Membership {
        Membership { seat_map: None, realm, why: String::new() }
    }

    pub(super) fn by(seat_map: SeatMap) -> Membership {
        Membership { realm: seat_map.realm.clone(), seat_map: Some(seat_map), why: String::new() }
    }

    /// The error for a request that cannot be issued a token.
    pub(super) fn refusal(&self) -> Error {
        Error::refused(ErrorKind::Unavailable, self.why.clone())
    }
}
