//! Acquiring a lease in two stores.
//!
//! Each request leaves the claim in one of three states:
//!
//! | state | old store | new store |
//! |---|---|---|
//! | refused by the old store | at most a queue entry or mark | nothing |
//! | refused by the new store | its lease while it queues, or else nothing | at most a queue entry or mark |
//! | granted | its lease | its lease |
//!
//! The old store is asked first, and a claim never keeps anything in the new store while the old one refuses it.
//! Processes on one store wait for nothing in the other, so no cycle of waits can form.

use std::pin::pin;
use std::time::Duration;

use futures_util::future::{Either, maybe_done, select};

use super::Moving;
use super::lease::Grant;
use super::parts::{InFlight, LeaseSpan, Part, Refusal};
use super::renewal::PartState;
use super::sides::Side;
use crate::contract::{Attempt, Claim, Contention};
use crate::types::sync::locked;
use crate::types::{Effect, Error, ErrorKind, Moment, Result, WaitStyle};

/// How often a claim that has left a store's queue asks again.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How often a waiter asks within the shortest TTL that its requests must extend.
const REQUESTS_PER_TTL: u32 = 4;

/// What becomes of a claim's entry in the queue of the store that has refused it.
enum QueueEntry {
    /// It has none, or both stores have a queue.
    Unchanged,
    /// It stays, to keep shared holders from starving the claim.
    KeptAsMark,
    /// The claim polls instead.
    Withdrawn,
}

/// One store's answer to a request.
enum Answer {
    Granted(Grant),
    Held(Box<Contention>),
}

impl Answer {
    fn new(attempt: Attempt, sent: Moment) -> Answer {
        let lease = match attempt {
            Attempt::Granted(lease) => lease,
            Attempt::Held(held) => return Answer::Held(Box::new(held)),
        };
        let span = match &lease.session {
            Some(session) => LeaseSpan { end: session.deadline().moment(), ttl: lease.ttl },
            None => LeaseSpan::new(sent, lease.ttl),
        };
        Answer::Granted(Grant { span, retention: lease.retention, is_renewed: false })
    }
}

impl Moving {
    pub(super) async fn request_both(&self, claim: &Claim) -> Result<Attempt> {
        let attempt = self.request_in_order(claim).await?;
        if cfg!(debug_assertions) {
            self.assert_state(claim, &attempt);
        }
        Ok(attempt)
    }

    /// Asserts the table in this module's documentation.
    fn assert_state(&self, claim: &Claim, attempt: &Attempt) {
        let parts = self.parts(claim);
        let in_old = parts.lock(Side::Old).may_be_known;
        let in_new = parts.lock(Side::New).may_be_known;
        if matches!(attempt, Attempt::Granted(_)) {
            assert!(in_old && in_new, "BUG: a granted claim must have a lease in both stores");
            return;
        }
        // A retired claim keeps its parts in doubt, for the engine's withdrawal.
        if claim.is_retired() {
            return;
        }
        let refused_by = locked(&parts.refusal).as_ref().map(|refusal| refusal.side);
        let queues = claim.queues() && self.has_queue();
        match refused_by {
            Some(Side::Old) => assert!(!in_new, "BUG: a claim that the old store refuses must leave the new one"),
            Some(Side::New) => assert!(queues || !in_old, "BUG: only a queued claim may keep its old lease"),
            None => assert!(!in_old && !in_new, "BUG: a claim that polls must leave both stores"),
        }
    }

    async fn request_in_order(&self, claim: &Claim) -> Result<Attempt> {
        // Each repetition also extends the old lease of a claim that waits in the new store.
        let mut old = match self.request_part(claim, Side::Old).await? {
            Answer::Granted(grant) => grant,
            Answer::Held(held) => {
                self.withdraw_part(claim, Side::New).await?;
                return self.refusal(claim, Side::Old, *held).await;
            }
        };
        match self.request_new(claim, &mut old).await {
            Ok(Answer::Granted(new)) => Ok(Attempt::Granted(self.lease(claim, old, new))),
            Ok(Answer::Held(held)) => {
                let waits_in_queue = claim.queues() && self.has_queue();
                if !waits_in_queue || self.must_yield(claim, &held).await {
                    self.withdraw_part(claim, Side::Old).await?;
                }
                self.refusal(claim, Side::New, *held).await
            }
            Err(error) => {
                // An outage of the new store must not block the processes that use only the old one.
                self.withdraw_part(claim, Side::Old).await?;
                Err(error)
            }
        }
    }

    /// Asks the new store, and renews the `old` lease meanwhile if it becomes due. The delays of the two stores would
    /// otherwise add up, and the work could start with a lease that is about to expire.
    async fn request_new(&self, claim: &Claim, old: &mut Grant) -> Result<Answer> {
        if claim.is_fixed() {
            return self.request_part(claim, Side::New).await;
        }
        let start = old.span.start();
        let validity = old.span.ttl.saturating_sub(claim.lock_delay());
        let mut renewal = pin!(maybe_done(async {
            self.clock.sleep_until(start.after(validity / 3)).await;
            self.renew_part(claim, Side::Old).await
        }));
        let request = pin!(self.request_part(claim, Side::New));
        let answer = match select(request, renewal.as_mut()).await {
            Either::Left((answer, _)) => answer?,
            Either::Right(((), request)) => request.await?,
        };
        if matches!(answer, Answer::Held(_)) {
            return Ok(answer);
        }
        if self.clock.now().since(start) > validity / 2 {
            renewal.as_mut().await;
        }
        match renewal.take_output() {
            Some(PartState::Renewed(span)) => {
                old.span = span;
                old.is_renewed = true;
            }
            Some(PartState::Lost | PartState::SessionOver(_)) => return Err(retire_lost(claim)),
            Some(PartState::Unknown) | None => {}
        }
        Ok(answer)
    }

    async fn request_part(&self, claim: &Claim, side: Side) -> Result<Answer> {
        let parts = self.parts(claim);
        let store = &self.stores[side];
        let part = parts.claim(side);

        // Set before the request, which may be applied even if this future is dropped.
        let was_known = std::mem::replace(&mut parts.lock(side).may_be_known, true);
        // Validity counts from before the request is sent.
        let sent = self.clock.now();
        let mut in_flight = InFlight::request(claim, &part);
        let attempt = store.request(&part).await;
        let is_in_doubt = attempt.as_ref().is_err_and(Error::may_have_taken_effect);
        if !is_in_doubt {
            in_flight.disarm();
            let has_written = match &attempt {
                Ok(Attempt::Granted(_)) => true,
                Ok(Attempt::Held(_)) => part.leaves_mark(),
                Err(_) => false,
            };
            parts.lock(side).may_be_known = was_known || has_written;
        }
        drop(in_flight);
        let attempt = attempt?;

        let session = match &attempt {
            Attempt::Granted(lease) => {
                parts.set_token(side, lease.token.clone());
                lease.session.clone()
            }
            Attempt::Held(held) => held.session.clone(),
        };
        parts.lock(side).session.clone_from(&session);
        // The session's deadline is read before the check. A renewal that extends it has then also reported any loss.
        let answer = Answer::new(attempt, sent);
        if part.deadline().is_over() {
            return Err(retire_lost(claim));
        }
        if let Some(session) = session {
            self.start_renewal_if_due(side, session);
        }
        Ok(answer)
    }

    /// Returns true if the holder of the new store waits for this claim's old lease, because it moves in the opposite
    /// direction. Of the two, the one with the greater ID yields.
    async fn must_yield(&self, claim: &Claim, held: &Contention) -> bool {
        let Some(other) = held.by.holder else { return false };
        if claim.holder().as_u128() <= other.as_u128() {
            return false;
        }
        match self.stores.old.waiters(claim.name(), claim.share().space()).await {
            Ok(waiters) => waiters.iter().any(|waiter| waiter.holder == Some(other)),
            Err(_) => false,
        }
    }

    /// Turns one store's refusal into the answer for the engine, and notes where the claim waits.
    async fn refusal(&self, claim: &Claim, side: Side, held: Contention) -> Result<Attempt> {
        let parts = self.parts(claim);
        let part = parts.get(side);
        if !claim.queues() && !part.may_be_known {
            // Nobody renews the session of a refused try, so a repeated one must not be granted on it.
            part.claim.settle();
            *parts.lock(side) = Part::new(claim, side);
        }
        let mut shown = Contention { session: None, ..held.clone() };
        if let Some(interval) = self.keep_alive_interval(claim, side) {
            shown.retry_after = shown.retry_after.min(interval);
        }
        let refusal = match self.queue_entry(claim, side, &held) {
            QueueEntry::Unchanged => Some(Refusal { side, held }),
            QueueEntry::KeptAsMark => {
                shown.has_leased_entry = true;
                Some(Refusal { side, held })
            }
            QueueEntry::Withdrawn => {
                self.withdraw_part(claim, side).await?;
                shown.has_leased_entry = false;
                shown.retry_after = shown.retry_after.min(POLL_INTERVAL);
                None
            }
        };
        *locked(&parts.refusal) = refusal;
        Ok(Attempt::Held(shown))
    }

    /// The longest pause between the requests of a waiter, which alone extend its old lease and its sessions. Returns
    /// `None` if it can have neither.
    fn keep_alive_interval(&self, claim: &Claim, refused_by: Side) -> Option<Duration> {
        let sessions = self.parts(claim).store_sessions();
        if refused_by == Side::Old && sessions.is_empty() {
            return None;
        }
        let mut shortest_ttl = claim.ttl();
        for session in sessions {
            shortest_ttl = shortest_ttl.min(session.ttl());
        }
        Some(shortest_ttl / REQUESTS_PER_TTL)
    }

    fn queue_entry(&self, claim: &Claim, refused_by: Side, held: &Contention) -> QueueEntry {
        if !claim.queues() || self.has_queue() {
            return QueueEntry::Unchanged;
        }
        if self.stores[refused_by].guarantees().waiting != WaitStyle::Queued {
            return QueueEntry::Unchanged;
        }
        // Only this store has a queue, so none is promised, and an entry stays only where a mark would.
        if held.by.share.is_exclusive() { QueueEntry::Withdrawn } else { QueueEntry::KeptAsMark }
    }
}

/// Retires a claim that has lost one part, and returns the error after which the engine withdraws the other.
fn retire_lost(claim: &Claim) -> Error {
    claim.retire();
    let text = format!("\"{}\" was lost in one store before the other had granted it; try again", claim.name());
    Error::new(ErrorKind::Unavailable, Effect::Unknown, text)
}
