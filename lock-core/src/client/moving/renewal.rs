//! Renewing leases in two stores.
//!
//! A lease is renewed once both stores have renewed their part, and is lost as soon as either has lost it. In any
//! other case its renewal gets no answer, and it keeps its deadline.

use std::collections::HashMap;

use futures_util::future::join;
use tracing::instrument::WithSubscriber as _;

use super::Moving;
use super::parts::LeaseSpan;
use super::sides::{Side, Sides};
use crate::contract::call::catch_panic;
use crate::contract::{Claim, Renewal, RenewalBatch, RenewalOutcome, Session};
use crate::support::{erased, runtime};
use crate::types::{LossReason, Result};

/// One batch for each store. Dropping it answers the entries whose result is known, even if a store hangs.
struct Round<'b> {
    entries: Vec<Entry<'b>>,
    batches: Sides<RenewalBatch>,
}

/// One lease of the engine's batch.
struct Entry<'b> {
    renewal: &'b Renewal,
    claim: Claim,
    parts: Sides<BatchedPart>,
}

struct BatchedPart {
    claim: Claim,
    /// The position of its session in its store's batch.
    position: usize,
}

/// What one store has said about its part of a lease.
pub(super) enum PartState {
    Renewed(LeaseSpan),
    Lost,
    /// Its session has expired or ended.
    SessionOver(LossReason),
    Unknown,
}

/// The sessions for one store's batch. Each appears once, however many leases it carries.
#[derive(Default)]
struct SessionList {
    sessions: Vec<Session>,
    positions: HashMap<Session, usize>,
}

impl SessionList {
    /// Returns the position of `session`, after adding it if necessary.
    fn add(&mut self, session: Session) -> usize {
        if let Some(position) = self.positions.get(&session) {
            return *position;
        }
        let position = self.sessions.len();
        self.sessions.push(session.clone());
        self.positions.insert(session, position);
        position
    }
}

impl Moving {
    pub(super) async fn renew_both(&self, batch: &RenewalBatch) -> Result<()> {
        let round = self.round(batch);
        let old = self.stores.old.renew(&round.batches.old);
        let new = self.stores.new.renew(&round.batches.new);
        // One store's error must not cancel the other's call, which may reveal a loss.
        let (old, new) = join(old, new).await;
        old.and(new)
    }

    /// Renews one part of a claim that has not been granted yet.
    pub(super) async fn renew_part(&self, claim: &Claim, side: Side) -> PartState {
        let mut list = SessionList::default();
        let part = self.add_part(claim, side, &mut list);
        let batch = RenewalBatch::of_sessions(&self.clock, list.sessions);
        // An error leaves the entry unanswered.
        let _ = self.stores[side].renew(&batch).await;
        part.state(&batch)
    }

    /// Renews the session of a part in the background. The engine does not know that session, so requests keep it alive.
    ///
    /// A request must not wait for this. On ZooKeeper it takes a tick, during which a free lock would be held in only
    /// one store.
    pub(super) fn start_renewal_if_due(&self, side: Side, session: Session) {
        let Ok(runtime) = runtime::for_engine() else { return };
        let now = self.clock.now();
        let mut schedule = session.schedule();
        if schedule.due(session.ttl(), session.deadline().moment()) > now {
            return;
        }
        // Noted under the same lock, so that simultaneous requests start only one renewal.
        schedule.request_sent(now);
        drop(schedule);

        let store = self.stores[side].clone();
        let batch = RenewalBatch::of_sessions(&self.clock, [session.clone()]);
        let limit = self.call_timeout;
        let renewal = async move {
            // After a failure the session keeps its deadline, and a later request tries again.
            let _ = tokio::time::timeout(limit, catch_panic("a renewal", store.renew(&batch))).await;
            let is_answered = batch.iter().all(|entry| entry.outcome().is_some());
            session.schedule().request_ended(is_answered, None);
        };
        erased::spawn(&runtime, Box::pin(renewal.with_current_subscriber()));
    }

    fn round<'b>(&self, batch: &'b RenewalBatch) -> Round<'b> {
        let mut lists = Sides::<SessionList>::default();
        let mut entries = Vec::new();
        for renewal in batch {
            // A session of the engine carries at most one claim of a move.
            let Some(claim) = renewal.session().claims().pop() else {
                renewal.answer(RenewalOutcome::NotHeld);
                continue;
            };
            let old = self.add_part(&claim, Side::Old, &mut lists.old);
            let new = self.add_part(&claim, Side::New, &mut lists.new);
            entries.push(Entry { renewal, claim, parts: Sides { old, new } });
        }
        let old = RenewalBatch::of_sessions(&self.clock, lists.old.sessions);
        let new = RenewalBatch::of_sessions(&self.clock, lists.new.sessions);
        Round { entries, batches: Sides { old, new } }
    }

    fn add_part(&self, claim: &Claim, side: Side, list: &mut SessionList) -> BatchedPart {
        let part = self.parts(claim).get(side);
        let session = match part.session {
            Some(session) => session,
            None => Session::single(part.claim.clone(), &self.clock, self.clock.now(), claim.ttl()),
        };
        BatchedPart { claim: part.claim, position: list.add(session) }
    }
}

impl BatchedPart {
    fn state(&self, batch: &RenewalBatch) -> PartState {
        let renewal = &batch.iter().as_slice()[self.position];
        if !self.claim.deadline().is_over()
            && let Some(reason @ (LossReason::Expired | LossReason::SessionEnded)) = renewal.session().loss()
        {
            return PartState::SessionOver(reason);
        }
        if self.claim.deadline().is_over() || !renewal.session().is_valid() {
            return PartState::Lost;
        }
        let sent = batch.sent();
        match renewal.outcome() {
            Some(RenewalOutcome::HeldFor(ttl)) => PartState::Renewed(LeaseSpan::new(sent, ttl)),
            Some(RenewalOutcome::HeldSince(since, ttl)) => PartState::Renewed(LeaseSpan::new(since.min(sent), ttl)),
            // `NotHeld` ends the session, which the check above reports.
            Some(RenewalOutcome::NotHeld) | None => PartState::Unknown,
        }
    }
}

impl Entry<'_> {
    fn answer_lost(&self) {
        // The other store may still have its part. A guard releases a lost lease only if it is in doubt, so that is
        // set before the answer wakes it.
        if !self.claim.deadline().is_over() {
            self.claim.set_in_doubt();
        }
        if self.renewal.session().only_claim().is_none() {
            self.renewal.not_held(&self.claim);
        }
        self.renewal.answer(RenewalOutcome::NotHeld);
    }
}

impl Drop for Round<'_> {
    fn drop(&mut self) {
        for entry in &self.entries {
            let old = entry.parts.old.state(&self.batches.old);
            let new = entry.parts.new.state(&self.batches.new);
            match (old, new) {
                (PartState::Lost, _) | (_, PartState::Lost) => entry.answer_lost(),
                (PartState::SessionOver(reason), _) | (_, PartState::SessionOver(reason)) => {
                    entry.renewal.session().end(reason);
                }
                (PartState::Renewed(old), PartState::Renewed(new)) => {
                    let span = old.common(new);
                    entry.renewal.answer(RenewalOutcome::HeldSince(span.start(), span.ttl));
                }
                (PartState::Unknown, _) | (_, PartState::Unknown) => {}
            }
        }
    }
}
