//! Combining the grants of two stores into one lease.
//!
//! The lease ends with the first of its parts. If a part is on a session, the guard gets a dedicated session that
//! follows those of the parts, so that it learns of a loss at once.

use futures_util::future::select_all;

use super::Moving;
use super::parts::{LeaseSpan, Parts};
use super::sides::Side;
use crate::contract::{Claim, Lease, Retention, Session};
use crate::support::runtime;
use crate::types::LossReason;
use crate::types::sync::locked;

/// One store's lease.
pub(super) struct Grant {
    pub(super) span: LeaseSpan,
    pub(super) retention: Retention,
    /// True if `span` comes from a renewal, and so starts after the engine's request.
    pub(super) is_renewed: bool,
}

impl Moving {
    pub(super) fn lease(&self, claim: &Claim, old: Grant, new: Grant) -> Lease {
        let parts = self.parts(claim);
        let retention = match (old.retention, new.retention) {
            (Retention::Since(old), Retention::Since(new)) => Retention::Since(old.min(new)),
            (Retention::Complete, other) | (other, Retention::Complete) => other,
        };
        let token = parts.token();
        let span = old.span.common(new.span);
        let has_sessions = !parts.store_sessions().is_empty();
        // Without a session, the engine counts the validity from the start of its request.
        if !has_sessions && !old.is_renewed {
            return Lease::new(span.ttl, token, retention);
        }
        let session = if claim.is_fixed() || !has_sessions {
            Session::single(claim.clone(), &self.clock, span.start(), span.ttl)
        } else {
            self.confirmed_session(claim, span)
        };
        Lease::on_session(session, token, retention)
    }

    /// Returns the guard's session, valid for `span`. A repeated request gets the same one, unless that has ended.
    fn confirmed_session(&self, claim: &Claim, span: LeaseSpan) -> Session {
        let parts = self.parts(claim);
        let mut kept = locked(&parts.session);
        let session = match &*kept {
            Some(session) if session.is_valid() => session.clone(),
            _ => {
                let session = Session::started_at(&self.clock, span.start()).established(0, span.ttl);
                session.carry(claim);
                self.follow_sessions(parts, session.clone());
                session
            }
        };
        session.confirm(span.start(), span.ttl);
        *kept = Some(session.clone());
        session
    }

    /// Ends `whole` as soon as the session of a part ends.
    fn follow_sessions(&self, parts: &Parts, whole: Session) {
        let Ok(runtime) = runtime::for_engine() else { return };
        let sessions = parts.store_sessions();
        // Weak, so that this task does not keep the entries of a dropped claim alive.
        let claims = Side::BOTH.map(|side| parts.claim(side).downgrade());
        let clock = self.clock.clone();
        runtime.spawn(async move {
            tokio::select! {
                biased;
                _ = whole.lost() => {}
                (why, ..) = select_all(sessions.iter().map(|session| Box::pin(session.lost()))) => whole.end(why),
            }
            if whole.loss() == Some(LossReason::Released) {
                return;
            }
            // Other leases may keep a part's session alive. Its entry becomes an orphan when it would have expired.
            clock.sleep_until(clock.now().after(whole.ttl())).await;
            for claim in &claims {
                if let Some(claim) = claim.upgrade() {
                    claim.settle();
                }
            }
        });
    }
}
