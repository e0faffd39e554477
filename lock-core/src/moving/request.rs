//! Acquiring and releasing a lease in two stores.
//!
//! The old store is asked first, and a claim never keeps anything in the new store while the old one refuses it.
//! Processes on one store wait for nothing in the other, so no cycle of waits can form.

use std::pin::pin;
use std::time::Duration;

use futures_util::future::{join, maybe_done, select_all};

use super::Moving;
use super::parts::{LeaseSpan, NEW, OLD, Part, Parts};
use crate::contract::{Attempt, Claim, Contention, Lease, ReleaseOutcome, RenewalBatch, Retention, Session};
use crate::runtime;
use crate::sync::locked;
use crate::types::{Effect, Error, ErrorKind, LossReason, Result, WaitStyle};

/// How long the release in the old store waits for the one in the new store.
const RELEASE_HEAD_START: Duration = Duration::from_millis(250);
/// How often a claim that has left a store's queue asks again.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// One store's answer to a request.
enum Answer {
    Granted(LeaseSpan, Retention),
    Held(Box<Contention>),
}

/// Puts a claim in doubt if it is dropped, as when its call is interrupted.
struct InFlight<'c>(Option<&'c Claim>);

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.0.into_iter().for_each(Claim::set_in_doubt);
    }
}

impl Moving {
    pub(super) async fn request_both(&self, claim: &Claim) -> Result<Attempt> {
        // Each repetition also extends the old lease of a claim that waits in the new store.
        let old = match self.request_part(claim, OLD).await? {
            Answer::Granted(span, retention) => (span, retention),
            Answer::Held(held) => {
                self.withdraw_part(claim, NEW).await?;
                return self.refusal(claim, OLD, *held).await;
            }
        };
        match self.request_part(claim, NEW).await {
            Ok(Answer::Granted(span, retention)) => Ok(Attempt::Granted(self.lease(claim, old, (span, retention)))),
            Ok(Answer::Held(held)) => {
                if !claim.queues() || !self.has_queue() || self.must_yield(claim, &held).await {
                    self.withdraw_part(claim, OLD).await?;
                }
                self.refusal(claim, NEW, *held).await
            }
            Err(error) => {
                // An outage of the new store must not block the processes that use only the old one.
                self.withdraw_part(claim, OLD).await?;
                Err(error)
            }
        }
    }

    async fn request_part(&self, claim: &Claim, side: usize) -> Result<Answer> {
        let (parts, store) = (self.parts(claim), &self.stores[side]);
        let part = parts.claim(side);
        let was_known = std::mem::replace(&mut locked(&parts.sides[side]).may_be_known, true);
        let (sent, mut in_flight) = (self.clock.now(), InFlight(Some(&part)));
        let attempt = store.request(&part).await;
        if !attempt.as_ref().is_err_and(Error::may_have_taken_effect) {
            in_flight.0 = None;
            let has_written = attempt.as_ref().is_ok_and(|it| matches!(it, Attempt::Granted(_)) || part.leaves_mark());
            locked(&parts.sides[side]).may_be_known = was_known || has_written;
        }
        drop(in_flight);
        if part.is_retired() {
            claim.retire();
        }
        let attempt = attempt?;
        let session = match &attempt {
            Attempt::Granted(lease) => {
                parts.set_token(side, lease.token.clone());
                lease.session.clone()
            }
            Attempt::Held(held) => held.session.clone(),
        };
        locked(&parts.sides[side]).session.clone_from(&session);
        // The engine does not know this session, so a waiter's requests renew it.
        if let Some(session) = session.clone().filter(|it| it.schedule().due(it.ttl()) <= self.clock.now()) {
            // After a failure the session keeps its deadline, and the next request tries again.
            let _ = store.renew(&RenewalBatch::of_sessions(&self.clock, [session])).await;
        }
        if part.deadline().is_over() {
            claim.retire();
            let text = format!("\"{}\" was lost in one store before the other had granted it; try again", claim.name());
            return Err(Error::new(ErrorKind::Unavailable, Effect::Unknown, text));
        }
        Ok(match (attempt, session) {
            (Attempt::Held(held), _) => Answer::Held(Box::new(held)),
            (Attempt::Granted(lease), None) => Answer::Granted(LeaseSpan::new(sent, lease.ttl), lease.retention),
            (Attempt::Granted(lease), Some(session)) => {
                Answer::Granted(LeaseSpan { end: session.deadline().moment(), ttl: lease.ttl }, lease.retention)
            }
        })
    }

    /// Returns true if the holder of the new store waits for this claim's old lease, because it moves in the opposite
    /// direction. Of the two, the one with the greater ID yields.
    async fn must_yield(&self, claim: &Claim, held: &Contention) -> bool {
        let Some(other) = held.by.holder.filter(|other| other.as_u128() < claim.holder().as_u128()) else {
            return false;
        };
        let waiters = self.stores[OLD].waiters(claim.name(), claim.share().space()).await;
        waiters.is_ok_and(|waiters| waiters.iter().any(|by| by.holder == Some(other)))
    }

    /// Releases one part of a claim that has not been granted, so that it can be requested again.
    async fn withdraw_part(&self, claim: &Claim, side: usize) -> Result<()> {
        let parts = self.parts(claim);
        let part = parts.get(side);
        if !part.may_be_known {
            return Ok(());
        }
        let was_in_doubt = part.claim.is_in_doubt();
        let mut in_flight = InFlight(Some(&part.claim));
        let released = self.stores[side].release(&part.claim, Duration::ZERO).await;
        if released.is_ok() {
            in_flight.0 = None;
        }
        if was_in_doubt || released.is_err() || part.claim.is_retired() {
            // A late call could undo a retry, so the engine withdraws this holder and continues with another.
            claim.retire();
            return released.map(drop).map_err(partly_applied);
        }
        *locked(&parts.sides[side]) = Part::new(Moving::new_part(claim, side));
        if let Some(session) = locked(&parts.session).take() {
            session.end(LossReason::Released);
        }
        Ok(())
    }

    async fn refusal(&self, claim: &Claim, side: usize, held: Contention) -> Result<Attempt> {
        let parts = self.parts(claim);
        let mut shown = Contention { session: None, ..held.clone() };
        let session_ttl = [OLD, NEW].iter().filter_map(|side| parts.get(*side).session).map(|it| it.ttl()).min();
        if side == NEW || session_ttl.is_some() {
            shown.retry_after = shown.retry_after.min(session_ttl.unwrap_or(claim.ttl()).min(claim.ttl()) / 4);
        }
        let mut waits_in_store = true;
        if claim.queues() && !self.has_queue() && self.stores[side].guarantees().waiting == WaitStyle::Queued {
            // With no queue promised, an entry stays only where a mark would: to keep shared holders from starving it.
            waits_in_store = !held.by.share.is_exclusive();
            shown.has_leased_entry = waits_in_store;
            if !waits_in_store {
                self.withdraw_part(claim, side).await?;
                shown.retry_after = shown.retry_after.min(POLL_INTERVAL);
            }
        }
        *locked(&parts.refusal) = waits_in_store.then_some((side, held));
        Ok(Attempt::Held(shown))
    }

    fn lease(&self, claim: &Claim, old: (LeaseSpan, Retention), new: (LeaseSpan, Retention)) -> Lease {
        let parts = self.parts(claim);
        let retention = match (old.1, new.1) {
            (Retention::Since(old), Retention::Since(new)) => Retention::Since(old.min(new)),
            (Retention::Complete, other) | (other, Retention::Complete) => other,
        };
        let (token, (since, ttl)) = (parts.token(), old.0.common(new.0));
        if [OLD, NEW].iter().all(|side| parts.get(*side).session.is_none()) {
            return Lease::new(ttl, token, retention);
        }
        if claim.is_fixed() {
            return Lease::on_session(Session::single(claim.clone(), &self.clock, since, ttl), token, retention);
        }
        let mut kept = locked(&parts.session);
        let session = kept.clone().filter(Session::is_valid).unwrap_or_else(|| {
            let session = Session::started_at(&self.clock, since).established(0, ttl);
            session.carry(claim);
            self.follow_sessions(parts, session.clone());
            session
        });
        session.confirm(since, ttl);
        *kept = Some(session.clone());
        Lease::on_session(session, token, retention)
    }

    /// Ends `whole` as soon as the session of a part ends.
    fn follow_sessions(&self, parts: &Parts, whole: Session) {
        let Ok(runtime) = runtime::for_engine() else { return };
        let sessions: Vec<_> = [OLD, NEW].iter().filter_map(|side| parts.get(*side).session).collect();
        let (claims, clock) = ([OLD, NEW].map(|side| parts.claim(side).downgrade()), self.clock.clone());
        runtime.spawn(async move {
            tokio::select! {
                biased;
                _ = whole.lost() => {}
                (why, ..) = select_all(sessions.iter().map(|session| Box::pin(session.lost()))) => whole.end(why),
            }
            if whole.loss() != Some(LossReason::Released) {
                // Other leases may keep a part's session alive. Its entry becomes an orphan when it would have expired.
                clock.sleep_until(clock.now().after(whole.ttl())).await;
                claims.iter().filter_map(|claim| claim.upgrade()).for_each(|claim| claim.settle());
            }
        });
    }

    pub(super) async fn release_both(&self, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
        let parts = self.parts(claim);
        let [old, new] = [OLD, NEW].map(|side| parts.get(side));
        if claim.is_in_doubt() {
            old.claim.set_in_doubt();
            new.claim.set_in_doubt();
        }
        // The new store goes first, so that the next holder of the old one finds it free.
        let mut in_new = pin!(maybe_done(self.stores[NEW].release(&new.claim, linger)));
        let _ = tokio::time::timeout(RELEASE_HEAD_START, in_new.as_mut()).await;
        let (in_old, ()) = join(self.stores[OLD].release(&old.claim, linger), in_new.as_mut()).await;
        let in_new = in_new.take_output().expect("BUG: the release has ended");
        let outcomes = [in_old.map_err(partly_applied)?, in_new.map_err(partly_applied)?];
        if !old.claim.is_in_doubt() && !new.claim.is_in_doubt() {
            claim.clear_doubt();
        }
        if let Some(session) = locked(&parts.session).take() {
            session.end(LossReason::Released);
        }
        // A detached lease, which this claim did not request, may be from a process on one store.
        let needed = if old.may_be_known { 2 } else { 1 };
        let held = outcomes.iter().filter(|outcome| **outcome == ReleaseOutcome::Held).count();
        Ok(if held >= needed { ReleaseOutcome::Held } else { ReleaseOutcome::NotHeld })
    }
}

/// The error of one store, in a call that may have changed the other.
fn partly_applied(error: Error) -> Error {
    Error::new(error.kind(), Effect::Unknown, error.to_string()).with_source(error)
}
