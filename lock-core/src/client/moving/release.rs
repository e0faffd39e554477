//! Releasing a claim in two stores, or withdrawing one of its parts.

use std::pin::pin;
use std::time::Duration;

use futures_util::future::{join, maybe_done};

use super::Moving;
use super::parts::{InFlight, Part};
use super::sides::{Side, Sides};
use crate::contract::{Claim, ReleaseOutcome};
use crate::types::Result;
use crate::types::unknown_effect::with_unknown_effect;

/// How long the release in the old store waits for the one in the new store.
const RELEASE_HEAD_START: Duration = Duration::from_millis(250);

impl Moving {
    pub(super) async fn release_both(&self, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
        let parts = self.parts(claim);
        let old = parts.get(Side::Old);
        let new = parts.get(Side::New);
        // Set before the releases, so that each store can reject a late request.
        if claim.is_in_doubt() {
            old.claim.set_in_doubt();
            new.claim.set_in_doubt();
        }

        // The new store goes first, so that the next holder of the old one finds it free. The head start is limited,
        // so that an outage of the new store does not keep the old one locked.
        let mut new_release = pin!(maybe_done(self.release_part(claim, Side::New, linger)));
        let _ = tokio::time::timeout(RELEASE_HEAD_START, new_release.as_mut()).await;
        let (old_result, ()) = join(self.release_part(claim, Side::Old, linger), new_release.as_mut()).await;
        let new_result = new_release.take_output().expect("BUG: the release has ended");
        let is_held_in_old = old_result.map_err(with_unknown_effect)? == ReleaseOutcome::Held;
        let is_held_in_new = new_result.map_err(with_unknown_effect)? == ReleaseOutcome::Held;

        if !old.claim.is_in_doubt() && !new.claim.is_in_doubt() {
            claim.clear_doubt();
        }
        parts.end_session();
        let is_held = if old.may_be_known {
            is_held_in_old && is_held_in_new
        } else {
            // A detached lease, which this claim did not request, may be from a process on one store.
            is_held_in_old || is_held_in_new
        };
        Ok(if is_held { ReleaseOutcome::Held } else { ReleaseOutcome::NotHeld })
    }

    async fn release_part(&self, claim: &Claim, side: Side, linger: Duration) -> Result<ReleaseOutcome> {
        let part = self.parts(claim).claim(side);
        if let Some(tokens) = self.detached_tokens(claim) {
            // The lease was not in this store, so a release could end only a later one.
            let Some(token) = tokens[side] else { return Ok(ReleaseOutcome::NotHeld) };
            part.set_token(Some(token));
        }
        self.stores[side].release(&part, linger).await
    }

    /// Returns the token number of a detached lease in each store that has it, if the stores showed them.
    fn detached_tokens(&self, claim: &Claim) -> Option<Sides<Option<u64>>> {
        let shown = claim.shown_token()?;
        let number = Some(shown.number());
        if let Some(new) = shown.in_new_store() {
            Some(Sides { old: number, new: Some(new.number()) })
        } else if *shown.realm() == self.stores.old.realm() {
            Some(Sides { old: number, new: None })
        } else if *shown.realm() == self.stores.new.realm() {
            Some(Sides { old: None, new: number })
        } else {
            None
        }
    }

    /// Releases one part of a claim that has not been granted.
    ///
    /// If a late call could undo the next request, the claim is retired, and the engine continues with another holder.
    pub(super) async fn withdraw_part(&self, claim: &Claim, side: Side) -> Result<()> {
        let parts = self.parts(claim);
        let part = parts.get(side);
        if !part.may_be_known {
            return Ok(());
        }
        // Read before the release, in which the store may clear the doubt.
        let was_in_doubt = part.claim.is_in_doubt();
        let mut in_flight = InFlight::release(claim, &part.claim);
        self.stores[side].release(&part.claim, Duration::ZERO).await.map_err(with_unknown_effect)?;
        in_flight.disarm();
        drop(in_flight);
        if was_in_doubt || part.claim.is_retired() {
            // The part stays, so that the engine's withdrawal covers a late request.
            claim.retire();
            return Ok(());
        }
        // Without a token, a duplicate of this release would end any later lease of the holder. A caller-supplied
        // holder cannot be retired, and its release ends no lease until it has been granted one.
        if part.claim.token().is_none() && !claim.reuses_holder() {
            claim.retire();
        }
        // A session knows its claims by their holder, so this one must not take the place of the next.
        part.claim.settle();
        let fresh = Part::new(claim, side);
        *parts.lock(side) = fresh;
        parts.end_session();
        Ok(())
    }
}
