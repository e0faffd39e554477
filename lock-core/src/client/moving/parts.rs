//! [`Parts`]: a claim's state in each of the two stores.

use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use super::sides::{Side, Sides};
use crate::contract::{Claim, Contention, Session};
use crate::types::sync::locked;
use crate::types::{FencingToken, LossReason, Moment};

/// The store state of a claim on two stores.
pub(super) struct Parts {
    sides: Sides<Mutex<Part>>,
    /// The session that the guard relies on if a part is on a session. It carries only this claim.
    pub(super) session: Mutex<Option<Session>>,
    /// The answer to the last request, if the store that refused it can notify the claim.
    pub(super) refusal: Mutex<Option<Refusal>>,
    /// Held during a conversion.
    pub(super) conversion: tokio::sync::Mutex<Conversion>,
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

/// One store's answer that the lock is held.
#[derive(Clone)]
pub(super) struct Refusal {
    pub(super) side: Side,
    pub(super) held: Contention,
}

/// What the earlier conversions of a lease have left behind.
#[derive(Default)]
pub(super) struct Conversion {
    /// True if a downgrade in the new store was interrupted, and may still be applied.
    pub(super) may_be_downgraded: bool,
}

impl Part {
    /// Returns a part of `whole` that its store has not seen yet.
    pub(super) fn new(whole: &Claim, side: Side) -> Part {
        let claim = whole.for_part();
        if side == Side::Old {
            // The number of the whole claim's token is the old store's.
            claim.set_token(whole.token());
        }
        Part { claim, session: None, token: None, may_be_known: false }
    }
}

impl Parts {
    pub(super) fn new(whole: &Claim) -> Parts {
        let old = Mutex::new(Part::new(whole, Side::Old));
        let new = Mutex::new(Part::new(whole, Side::New));
        Parts {
            sides: Sides { old, new },
            session: Mutex::default(),
            refusal: Mutex::default(),
            conversion: tokio::sync::Mutex::default(),
        }
    }

    pub(super) fn lock(&self, side: Side) -> MutexGuard<'_, Part> {
        locked(&self.sides[side])
    }

    /// Returns a copy of one part, which can be kept across an await.
    pub(super) fn get(&self, side: Side) -> Part {
        self.lock(side).clone()
    }

    pub(super) fn claim(&self, side: Side) -> Claim {
        self.lock(side).claim.clone()
    }

    /// The sessions of the parts that have one, the old store's first.
    pub(super) fn store_sessions(&self) -> Vec<Session> {
        let mut sessions = Vec::new();
        for side in Side::BOTH {
            if let Some(session) = &self.lock(side).session {
                sessions.push(session.clone());
            }
        }
        sessions
    }

    /// Ends the guard's session after a release.
    pub(super) fn end_session(&self) {
        if let Some(session) = locked(&self.session).take() {
            session.end(LossReason::Released);
        }
    }

    pub(super) fn set_token(&self, side: Side, token: Option<FencingToken>) {
        let mut part = self.lock(side);
        part.claim.set_token(token.as_ref().map(FencingToken::number));
        part.token = token;
    }

    /// The old store's token with the new store's in it, if both issue tokens.
    pub(super) fn token(&self) -> Option<FencingToken> {
        let old = self.get(Side::Old).token?;
        let new = self.get(Side::New).token?;
        Some(old.with_new_store(&new))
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

    /// Returns a span that ends with the earlier of the two, and has the shorter TTL.
    pub(super) fn common(self, other: LeaseSpan) -> LeaseSpan {
        LeaseSpan { end: self.end.min(other.end), ttl: self.ttl.min(other.ttl) }
    }

    /// The time from which the TTL counts.
    pub(super) fn start(self) -> Moment {
        let ttl_nanos = u64::try_from(self.ttl.as_nanos()).unwrap_or(u64::MAX);
        Moment::from_nanos(self.end.as_nanos().saturating_sub(ttl_nanos))
    }
}

/// A call for one part. Its outcome is recorded when this is dropped, so that an interrupted call is covered too.
pub(super) struct InFlight<'c> {
    whole: &'c Claim,
    part: &'c Claim,
    is_release: bool,
    is_armed: bool,
}

impl<'c> InFlight<'c> {
    /// A request, which puts the part in doubt unless it is disarmed.
    pub(super) fn request(whole: &'c Claim, part: &'c Claim) -> InFlight<'c> {
        InFlight { whole, part, is_release: false, is_armed: true }
    }

    /// A release, which also retires the holder unless it is disarmed.
    pub(super) fn release(whole: &'c Claim, part: &'c Claim) -> InFlight<'c> {
        InFlight { whole, part, is_release: true, is_armed: true }
    }

    /// Declares that the outcome of the call is known.
    pub(super) fn disarm(&mut self) {
        self.is_armed = false;
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        if self.is_armed {
            self.part.set_in_doubt();
        }
        // Such a release may still be applied, and would end the lease that a retry gets.
        let may_release_late = self.is_armed && self.is_release;
        // The engine sees only the whole claim.
        if may_release_late || self.part.is_retired() {
            self.whole.retire();
        }
    }
}
