//! [`Membership`]: the members whose votes count, and the realm of the tokens.

use super::seat_map::SeatMap;
use crate::types::{Error, ErrorKind, Realm};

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
