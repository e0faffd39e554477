//! [`RenewalRound`]: one renewal call, for one batch.

use std::sync::Arc;

use super::shared::Engine;
use crate::contract::call::answer_within;
use crate::contract::{RenewalBatch, RenewalOutcome, Session};
use crate::support::observe::{self, Verb};
use crate::types::sync::locked;
use crate::types::{Error, Result};

/// One renewal call. While it is in flight, and after it ends without an answer, its sessions are
/// retried later than others.
///
/// [`begin`](RenewalRound::begin) counts the call in each session's schedule, and dropping the round ends it there. So
/// the sessions are planned again even if the round is cancelled or never runs.
pub(crate) struct RenewalRound {
    engine: Arc<Engine>,
    batch: RenewalBatch,
}

impl RenewalRound {
    pub(crate) fn begin(engine: &Arc<Engine>, sessions: Vec<Session>) -> RenewalRound {
        let now = engine.clock.now();
        let mut timers = locked(&engine.timers);
        for session in &sessions {
            session.schedule().request_sent(now);
            timers.replan(session);
        }
        drop(timers);
        RenewalRound { engine: engine.clone(), batch: RenewalBatch::of_sessions(&engine.clock, sessions) }
    }

    /// Makes the call. Every answer takes effect at once, even if this future is dropped before the
    /// call ends.
    pub(crate) async fn run(&mut self) {
        // A response is useless once their validity has ended.
        let longest_validity = self.batch.iter().map(|entry| entry.session().remaining()).max().unwrap_or_default();
        let limit = self.engine.call_timeout.min(longest_validity);
        let call = self.engine.meter.call(Verb::Renew);
        let renewed = answer_within(limit, "a renewal", self.engine.store.renew(&self.batch)).await;
        call.ended(renewed.as_ref());
        match renewed {
            Some(Ok(())) => {}
            Some(Err(error)) => self.batch.note_failure(error),
            None => self.batch.note_failure(self.engine.no_answer("renewing")),
        }
    }

    /// The error, if any entry is unanswered.
    pub(crate) fn unanswered(&self) -> Option<Error> {
        if self.batch.iter().all(|entry| entry.outcome().is_some()) {
            return None;
        }
        let error = self.batch.failure().unwrap_or_else(|| self.engine.no_answer("renewing"));
        Some(error)
    }
}

impl Engine {
    /// Renews one session now, once.
    pub(crate) async fn renew_now(self: &Arc<Self>, session: &Session) -> Result<()> {
        let mut round = RenewalRound::begin(self, vec![session.clone()]);
        round.run().await;
        match round.unanswered() {
            Some(error) => Err(error),
            None => Ok(()),
        }
    }
}

impl Drop for RenewalRound {
    fn drop(&mut self) {
        let mut unanswered = 0;
        let mut not_held = 0;
        let mut must_wake = false;
        let failure = self.unanswered();
        let mut timers = locked(&self.engine.timers);
        for entry in &self.batch {
            let session = entry.session();
            match entry.outcome() {
                // A lease that was released meanwhile needs no answer.
                None if session.only_claim().is_some_and(|claim| claim.deadline().is_over()) => {}
                None => unanswered += 1,
                Some(RenewalOutcome::NotHeld) => not_held += 1,
                Some(_) => {}
            }
            // The schedule is updated first, because the next check is computed from it.
            let is_answered = entry.outcome().is_some();
            session.schedule().request_ended(is_answered, failure.as_ref());
            must_wake |= timers.replan(session);
        }
        // Reporting runs the application's tracing subscriber, which must not happen under the lock.
        drop(timers);
        if unanswered > 0 {
            let outage = &self.engine.outage;
            outage.renewal_failed(unanswered, self.batch.len(), self.batch.failure().as_ref());
        } else {
            self.engine.outage.store_answered();
            observe::renewed(self.batch.len() - not_held, not_held);
        }
        if must_wake {
            self.engine.task_wakeup.notify_one();
        }
    }
}
