//! [`Parts`]: a claim's state in each of the two stores.

use std::sync::Mutex;
use std::time::Duration;

use crate::contract::{Claim, Contention, Session};
use crate::sync::locked;
use crate::types::{FencingToken, Moment};

/// The two sides, as indices.
pub(super) const OLD: usize = 0;
pub(super) const NEW: usize = 1;

/// The store state of a claim on two stores.
pub(super) struct Parts {
    pub(super) sides: [Mutex<Part>; 2],
    /// The session that the guard relies on if a part is on a session. It carries only this claim.
    pub(super) session: Mutex<Option<Session>>,
    /// The side that refused the last request, and its answer, if that store can notify the claim.
    pub(super) refusal: Mutex<Option<(usize, Contention)>>,
    /// Held during a conversion. True if a downgrade in the new store was interrupted, and may still be applied.
    pub(super) conversion: tokio::sync::Mutex<bool>,
}

/// The same holder's claim in one store.
#[derive(Clone)]
pub(super) struct Part {
    pub(super) claim: Claim,
    /// The store's session that owns the lease or the queue entry.
    pub(super) session: Option<Session>,
    pub(super) token: Option<FencingToken>,
    /// True if the store may have a lease, a queue entry or a mark of this claim.
    pub(super) may_be_known: bool,
}

impl Part {
    pub(super) fn new(claim: Claim) -> Part {
        Part { claim, session: None, token: None, may_be_known: false }
    }
}

impl Parts {
    pub(super) fn new(claims: [Claim; 2]) -> Parts {
        Parts {
            sides: claims.map(|claim| Mutex::new(Part::new(claim))),
            session: Mutex::default(),
            refusal: Mutex::default(),
            conversion: tokio::sync::Mutex::default(),
        }
    }

    pub(super) fn get(&self, side: usize) -> Part {
        locked(&self.sides[side]).clone()
    }

    pub(super) fn claim(&self, side: usize) -> Claim {
        locked(&self.sides[side]).claim.clone()
    }

    pub(super) fn set_token(&self, side: usize, token: Option<FencingToken>) {
        let mut part = locked(&self.sides[side]);
        part.claim.set_token(token.as_ref().map(FencingToken::number));
        part.token = token;
    }

    /// The old store's token with the new store's in it, if both issue tokens.
    pub(super) fn token(&self) -> Option<FencingToken> {
        Some(self.get(OLD).token?.with_new_store(&self.get(NEW).token?))
    }
}

/// How long one store keeps a lease.
#[derive(Clone, Copy)]
pub(super) struct LeaseSpan {
    pub(super) end: Moment,
    pub(super) ttl: Duration,
}

impl LeaseSpan {
    pub(super) fn new(sent: Moment, ttl: Duration) -> LeaseSpan {
        LeaseSpan { end: sent.after(ttl), ttl }
    }

    /// Returns the start and the TTL of a lease that ends with the earlier of the two.
    pub(super) fn common(self, other: LeaseSpan) -> (Moment, Duration) {
        let (end, ttl) = (self.end.min(other.end), self.ttl.min(other.ttl));
        let nanos = u64::try_from(ttl.as_nanos()).unwrap_or(u64::MAX);
        (Moment::from_nanos(end.as_nanos().saturating_sub(nanos)), ttl)
    }
}
