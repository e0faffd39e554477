//! [`Place`]: a waiter's claims and its ticket, which it gives up together.

use std::mem;
use std::sync::Arc;

use super::admission::Departure;
use super::handover::Handover;
use super::wait_queue::Ticket;
use crate::client::engine::pending::{Grant, Pending};
use crate::client::engine::request::AcquireRequest;
use crate::client::engine::shared::Engine;
use crate::types::{HeldBy, Holder, Moment};

/// A waiter's place in the store's queue and in that of its process.
///
/// If it is dropped before it is served, its claim passes to another waiter or is withdrawn. The last waiter has
/// nobody to pass a claim to, so nothing stays held or queued after it.
pub(in crate::client::engine) struct Place<'e> {
    engine: &'e Arc<Engine>,
    wanted: &'e AcquireRequest,
    pub(in crate::client::engine) ticket: Ticket<'e>,
    /// The claim that it works on.
    pub(in crate::client::engine) pending: Pending<'e>,
    /// Its own claim, while `pending` is that of an older waiter that gave up.
    pub(in crate::client::engine) set_aside: Option<Box<Pending<'e>>>,
    /// Its grants that older waiters may not have taken yet, oldest first.
    offers: Vec<Offer>,
    has_left: bool,
}

/// A grant that was passed to an older waiter, and is taken back unless that waiter reacts in time.
struct Offer {
    receiver: u64,
    holder: Holder,
    until: Moment,
}

impl<'e> Place<'e> {
    /// Joins the end of the process's queue, with a claim that has not been requested.
    pub(in crate::client::engine) fn join(engine: &'e Arc<Engine>, wanted: &'e AcquireRequest) -> Place<'e> {
        let pending = Pending::new(engine, wanted);
        Place {
            engine,
            wanted,
            ticket: engine.queues.join(wanted),
            pending,
            set_aside: None,
            offers: Vec::new(),
            has_left: false,
        }
    }

    /// Withdraws the current claim, and continues with the one that was set aside, or with a new one.
    pub(in crate::client::engine) fn discard_claim(&mut self) {
        self.pending = match self.set_aside.take() {
            Some(own) => *own,
            None => Pending::new(self.engine, self.wanted),
        };
    }

    /// True if the claim that was set aside is this obstacle. Requests can overtake each other, so the claim of an
    /// older waiter may be behind it.
    pub(in crate::client::engine) fn blocks_itself(&self, obstacle: &HeldBy) -> bool {
        self.set_aside.as_ref().is_some_and(|own| obstacle.holder == Some(own.claim.holder()))
    }

    /// Takes the claims that other waiters have given to this one. Returns false if there were none.
    pub(in crate::client::engine) fn take_handovers(&mut self) -> bool {
        let handovers = self.ticket.take_handovers();
        let has_any = !handovers.is_empty();
        for handover in handovers {
            self.inherit(handover);
        }
        has_any
    }

    fn inherit(&mut self, handover: Handover) {
        let inherited = Pending::resume(self.engine, handover);
        if self.pending.is_granted() {
            self.pass_spare(inherited);
        } else if inherited.is_granted() {
            if self.set_aside.is_some() {
                self.discard_claim();
            }
            let own = mem::replace(&mut self.pending, inherited);
            self.pass_spare(own);
        } else if !self.pending.has_place() {
            self.pending = inherited;
        } else if self.set_aside.is_none() && inherited.has_place() {
            let own = mem::replace(&mut self.pending, inherited);
            self.set_aside = Some(Box::new(own));
        } else {
            self.pass_spare(inherited);
        }
    }

    /// Gives a claim to a waiter that is owed one, or else withdraws it.
    fn pass_spare(&self, mut spare: Pending<'e>) {
        // An unused claim would settle the debt, and leave nobody to take the claim that the store has.
        if !spare.has_place() {
            return;
        }
        let Some(spare) = spare.hand_over() else { return };
        if let Some(unused) = self.ticket.pass_spare(spare) {
            self.withdraw(unused);
        }
    }

    /// Offers the granted claim to an older waiter `until` then, if one can use it. Returns true if it did.
    pub(in crate::client::engine) fn offer_grant(&mut self, until: Moment) -> bool {
        if !self.ticket.has_older_claimant() {
            return false;
        }
        let Some(grant) = self.pending.hand_over() else { return false };
        let holder = grant.claim.holder();
        let receiver = self.ticket.offer_grant(grant);
        self.offers.push(Offer { receiver, holder, until });
        self.discard_claim();
        true
    }

    /// When its oldest offer ends.
    pub(in crate::client::engine) fn offer_ends_at(&self) -> Option<Moment> {
        self.offers.first().map(|offer| offer.until)
    }

    /// Ends its oldest offer, and continues with that grant if it was not taken.
    pub(in crate::client::engine) fn end_offer(&mut self) {
        let offer = self.offers.remove(0);
        let mut untaken = self.ticket.take_back(offer.receiver, offer.holder);
        if untaken.is_none() && self.offers.is_empty() {
            untaken = self.ticket.end_exchange();
        }
        if let Some(grant) = untaken {
            self.inherit(grant);
        }
    }

    /// Leaves the process's queue with a lease.
    pub(in crate::client::engine) fn leave_served(&mut self, grant: &Grant) {
        debug_assert!(grant.claim.is(&self.pending.claim), "a waiter is granted only its current claim");
        let is_inherited = self.pending.is_inherited();
        let departure = if is_inherited { Departure::ServedByInheritedClaim } else { Departure::ServedByOwnClaim };
        self.leave(departure, Some(grant));
    }

    fn leave(&mut self, departure: Departure, grant: Option<&Grant>) {
        self.has_left = true;
        if self.ticket.leave_if_alone() {
            return;
        }
        // Nobody could take these back later.
        for offer in mem::take(&mut self.offers) {
            if let Some(untaken) = self.ticket.take_back(offer.receiver, offer.holder) {
                self.pass_spare(Pending::resume(self.engine, untaken));
            }
        }
        if let Some(grant) = grant {
            self.ticket.note_grant(&grant.claim, &grant.session);
        }
        let mut claims = Vec::from_iter(self.pending.hand_over());
        if let Some(own) = &mut self.set_aside {
            claims.extend(own.hand_over());
        }
        // The withdrawals start after the queue is unlocked, because they run the store's code.
        for unused in self.ticket.leave(departure, claims) {
            self.withdraw(unused);
        }
    }

    /// Withdraws a claim that no waiter continues, by dropping it as a `Pending`.
    fn withdraw(&self, unused: Handover) {
        drop(Pending::resume(self.engine, unused));
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        if !self.has_left {
            self.leave(Departure::GaveUp, None);
        }
    }
}
