//! The two steps of every acquisition in a [`MemoryStore`]: the request and the release.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::MemoryStore;
use super::queue::{Ask, LeaseEnd};
use super::session::{ClaimState, MemorySession};
use super::state::{State, key};
use crate::contract::{Attempt, Claim, Contention, HandOver, Lease, ReleaseOutcome};
use crate::internal::evicted_waiter;
use crate::sync::locked;
use crate::types::Result;

impl HandOver for MemoryStore {}

impl MemoryStore {
    /// Grants the claim its share; if others are in the way, it gets a place in the line.
    pub(super) async fn grant_or_enqueue(&self, claim: &Claim) -> Result<Attempt> {
        let session = self.session_for(claim).await?;
        let now = self.0.clock.now();
        let until = match &session {
            Some(handle) => LeaseEnd::Session(handle.id),
            None => LeaseEnd::Moment(now.after(claim.ttl())),
        };

        let mut state = locked(&self.0.state);
        if claim.store_state_if_any::<ClaimState>().is_some_and(|own| own.wakeup.is_evicted.load(Ordering::Acquire)) {
            return Err(evicted_waiter(claim.name()));
        }
        let retention = state.retention(now);
        let ask = Ask { claim, now, until };
        let (granted, ahead) = state.change(&key(claim), now, |line, last_token| match line.grant(&ask, last_token) {
            Some(number) => (Some(number), None),
            None if self.0.queues => (None, line.enqueue(&ask, &claim.store_state(ClaimState::default).wakeup)),
            None => {
                // Until it has asked again, and as long once more.
                line.mark(&ask, now.after(2 * retry_interval(claim)));
                (None, None)
            }
        });
        if let Some(number) = granted {
            drop(state);
            self.0.changes.notify_waiters();
            let token = Some(self.token(number));
            return Ok(Attempt::Granted(match session {
                Some(handle) => {
                    claim.store_state(ClaimState::default).granted.store(true, Ordering::Release);
                    Lease::on_session(handle.session.clone(), token, retention)
                }
                None => Lease::new(claim.ttl(), token, retention),
            }));
        }
        let contention = self.contention(&state, claim, ahead);
        Ok(Attempt::Held(match session {
            Some(handle) if claim.queues() => contention.on_session(handle.session.clone()),
            _ => contention,
        }))
    }

    /// Frees the share of this claim, and its place in the line.
    pub(super) fn free(&self, claim: &Claim, linger: Duration) -> ReleaseOutcome {
        let lingers = (!linger.is_zero()).then(|| self.0.clock.now().after(linger));
        let left = self.change(&key(claim), |line, _| {
            if line.has_newer_lease(claim) { None } else { line.leave(claim.holder(), lingers) }
        });
        let held = left.is_some_and(|left| left.token.is_some());
        if held { ReleaseOutcome::Held } else { ReleaseOutcome::NotHeld }
    }

    /// The session that carries this claim, with the claim on it; `None` for a lease with a TTL of
    /// its own.
    async fn session_for(&self, claim: &Claim) -> Result<Option<Arc<MemorySession>>> {
        let Some(sessions) = self.0.sessions.as_ref().filter(|_| !claim.is_fixed()) else { return Ok(None) };
        let own = claim.store_state(ClaimState::default);
        // The holder's belief rests on this session: a retry or a late request must not move the
        // claim to another.
        let carrying = locked(&own.session).clone().filter(|handle| handle.session.is_valid());
        let handle = match carrying {
            Some(handle) => handle,
            None => sessions.for_claim(&self.0, claim).await?,
        };
        *locked(&own.session) = Some(handle.clone());
        handle.session.carry(claim);
        Ok(Some(handle))
    }

    fn contention(&self, state: &State, claim: &Claim, ahead: Option<usize>) -> Contention {
        let line = state.lines.get(&key(claim));
        let in_the_way = line.and_then(|line| line.obstacle(claim)).map(|entry| self.held_by(state, entry));
        let mut by = in_the_way.or_else(|| line?.marked_by(self.0.clock.now())).unwrap_or_default();
        by.ahead = ahead.map(|ahead| ahead as u32);
        // An entry without a session lasts one TTL; each retry extends it.
        let retry_after = by.remaining.unwrap_or(claim.ttl()).min(retry_interval(claim));
        Contention::new(by, retry_after)
    }
}

/// Time after which a claim that waits asks again without a hint.
fn retry_interval(claim: &Claim) -> Duration {
    claim.ttl() / 3
}
