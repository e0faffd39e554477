//! [`Draft`]: several changes to one snapshot of a semaphore, which become one transaction. It does no I/O.

use lock_core::{Claim, Holder};

use crate::layout::kv::{KvOp, MAX_TXN_OPS, Pair, SEMAPHORE_FLAGS};
use crate::layout::offer::Offer;
use crate::layout::queue::{Queue, Ticket};
use crate::layout::record::encode_claim;
use crate::layout::semaphore::Semaphore;
use crate::protocol::claim::state;
use crate::protocol::queue;

/// The operations that are left for changes, after the realm's check and the document's write and deletion.
pub(super) const MAX_CHANGE_OPS: usize = MAX_TXN_OPS - 3;

/// Each change is judged by the semaphore as the earlier ones have left it, as if it had a transaction to itself.
pub(super) struct Draft {
    semaphore: Semaphore,
    waiters: Queue,
    ops: Vec<KvOp>,
    /// Deletes the offers of the removed holders, as far as the transaction has room.
    cleanup: Vec<KvOp>,
}

impl Draft {
    pub(super) fn new(semaphore: Semaphore, waiters: Queue) -> Draft {
        Draft { semaphore, waiters, ops: Vec::new(), cleanup: Vec::new() }
    }

    /// Removes the claim's permit. Returns false if it has none.
    pub(super) fn remove(&mut self, claim: &Claim, session: &str) -> bool {
        state(claim).has_waiters = self.waiters.waiting().next().is_some();
        let Some(own) = self.semaphore.live_key(session) else { return false };
        self.ops.extend([KvOp::check_index(&own.key, own.modify_index), KvOp::delete(&own.key)]);
        self.semaphore.remove(session);
        // A late copy of its offer must not give it the permit again, here or through another client.
        self.cleanup.extend(self.waiters.offer_of(session).map(|offer| KvOp::delete(&offer.pair.key)));
        self.waiters.offers.retain(|offer| offer.session() != session);
        true
    }

    /// Gives the claim a permit, with this key. Returns false if its request must read again, which shows the reason.
    pub(super) fn add(&mut self, claim: &Claim, session: &str, key: &str) -> bool {
        if self.semaphore.live_key(session).is_some() {
            // A late copy of an earlier transaction has added it.
            return false;
        }
        let no_waiters = Queue::default();
        let waiters = if state(claim).ignores_queue { &no_waiters } else { &self.waiters };
        let Ok(limits) = queue::limits_up_to(claim, waiters) else { return false };
        let permits = claim.share().limit();
        if !self.semaphore.admits(&limits) || !self.semaphore.has_room(permits) {
            return false;
        }

        let ops = waiters.grant(claim.holder(), session);
        self.grant(claim.holder(), new_key(key, session, encode_claim(claim, session)), permits, ops)
    }

    /// Applies the offers that are possible now. `key_of` returns the key of a session's permit.
    pub(super) fn serve_offers(&mut self, key_of: impl Fn(&str) -> String) {
        for offer in self.waiters.offers.clone() {
            let Some(permits) = offer.record.extra.permits else { continue };
            if self.semaphore.live_key(offer.session()).is_some() {
                // Its own request is in this batch.
                continue;
            }
            let own = new_key(&key_of(offer.session()), offer.session(), offer.pair.value.clone());
            match &offer.replaces {
                None => self.serve_request(&offer, own, permits.get()),
                Some(holder) => self.serve_hold(&offer, holder, own, permits.get()),
            }
        }
    }

    fn serve_request(&mut self, offer: &Offer, own: Pair, permits: u32) {
        let holder = offer.record.holder;
        let ticket = self.waiters.ticket_of(holder);
        if ticket.is_some_and(Ticket::is_evicted) {
            return;
        }
        let limits = self.waiters.limits_up_to(ticket.map(|ticket| ticket.position), permits);
        if self.semaphore.admits(&limits) && self.semaphore.has_room(permits) {
            let ops = self.waiters.grant(holder, offer.session());
            self.grant(holder, own, permits, ops);
        }
    }

    /// Passes the permit of the session `holder` to a blocker. The number of holders does not change.
    fn serve_hold(&mut self, offer: &Offer, holder: &str, blocker: Pair, permits: u32) {
        let Some(old) = self.semaphore.live_key(holder) else { return };
        let mut ops = vec![KvOp::check_index(&old.key, old.modify_index), KvOp::delete(&old.key)];
        ops.extend(offer.consume());
        if self.grant(offer.record.holder, blocker, permits, ops) {
            self.semaphore.remove(holder);
        }
    }

    /// Adds a holder with the key `own`, together with `ops`. Returns false if the transaction is full.
    fn grant(&mut self, holder: Holder, own: Pair, permits: u32, mut ops: Vec<KvOp>) -> bool {
        ops.insert(0, KvOp::lock(&own.key, &own.session, &own.value, SEMAPHORE_FLAGS));
        if self.ops.len() + ops.len() > MAX_CHANGE_OPS {
            return false;
        }
        self.ops.extend(ops);
        // Otherwise the claims behind it would count it twice, as a holder and as a waiter.
        self.waiters.forget(holder);
        self.semaphore.insert(own, permits);
        true
    }

    /// The transaction, which fails if the document has changed since the snapshot.
    pub(super) fn into_ops(mut self) -> Vec<KvOp> {
        self.cleanup.truncate(MAX_CHANGE_OPS.saturating_sub(self.ops.len()));
        self.ops.extend(self.cleanup);
        self.ops.extend(self.semaphore.save());
        self.ops
    }
}

/// A permit's key that the transaction will create.
fn new_key(key: &str, session: &str, value: Vec<u8>) -> Pair {
    // The real index is not known yet. Any but 0 says that the key exists.
    Pair { key: key.to_owned(), value, session: session.to_owned(), modify_index: 1, ..Pair::default() }
}
