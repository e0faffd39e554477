//! Releases, and the withdrawal of waiters.

use std::time::Duration;

use lock_core::{Claim, Effect, Error, ErrorKind, ReleaseOutcome, Result};

use crate::backend::Backend;
use crate::claim_state::ClaimState;
use crate::holder_record::encode_vacant;
use crate::lease_grant::grant;
use crate::lock_key::LockKey;
use crate::queue_entry::{Placement, QueueEntry};
use crate::released_entry::{ReleasedEntry, parse_next_head};
use crate::transactions;

impl Backend {
    /// Releases the claim. If it holds the name, the name stays blocked while it `linger`s.
    pub(crate) async fn release(&self, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
        self.members.identity().unregister_claim(claim);
        let state = ClaimState::of(claim);
        state.set_released(true);
        let Some(entry) = state.entry() else { return Ok(ReleaseOutcome::NotHeld) };
        let tombstone = self.tombstone_of(claim, &entry);
        if !linger.is_zero() && entry.token.is_some() && self.vacate(&entry, linger, tombstone.as_deref()).await? {
            return Ok(ReleaseOutcome::Held);
        }
        self.withdraw_entry(claim, &entry, tombstone.as_deref()).await
    }

    /// The key that keeps a late request from creating the entry again, if one may still arrive. A lease of the
    /// claim's own is revoked instead.
    pub(crate) fn tombstone_of(&self, claim: &Claim, entry: &QueueEntry) -> Option<Vec<u8>> {
        let is_in_doubt = claim.is_in_doubt() || ClaimState::of(claim).is_in_doubt();
        (is_in_doubt && entry.shared_lease.is_some()).then(|| self.layout.tombstone(entry.lease_id, claim.holder()))
    }

    /// Puts a record without a holder in the place of the claim's entry, on a lease of the time for
    /// which it lingers. Returns false if the claim had no entry.
    async fn vacate(&self, entry: &QueueEntry, linger: Duration, tombstone: Option<&[u8]>) -> Result<bool> {
        let (lease_id, _) = grant(&self.members, linger).await?;
        for entry in std::iter::once(entry.clone()).chain(entry.moved()) {
            let Some(unchanged) = entry.is_unchanged() else { continue };
            let record = encode_vacant(&entry.granted_key());
            let txn = transactions::vacate(&entry, unchanged, &record, lease_id, tombstone);
            let reply = match self.transact_together("releasing", &entry, None, txn).await {
                Ok(reply) => reply.response,
                // Its session has ended, and so has the claim's own key.
                Err(failed) if failed.lease_is_gone => break,
                Err(failed) => return Err(failed.error),
            };
            // An earlier attempt may have done it, whose reply was lost.
            let found = LockKey::firsts(&reply).into_iter().next().flatten();
            if reply.succeeded() || found.is_some_and(|key| key.lease_id == lease_id) {
                if entry.shared_lease.is_none() {
                    Box::pin(self.revoke(entry.lease_id)).await;
                }
                return Ok(true);
            }
        }
        self.revoke(lease_id).await;
        Ok(false)
    }

    /// Deletes the claim's entry. With `tombstone`, a request that arrives later creates nothing.
    pub(crate) async fn withdraw_entry(
        &self,
        claim: &Claim,
        entry: &QueueEntry,
        tombstone: Option<&[u8]>,
    ) -> Result<ReleaseOutcome> {
        self.watches.remove_entry(entry);
        if matches!(entry.placement, Placement::Leaving(_)) {
            Box::pin(self.abandon_promotion(entry)).await?;
        }
        let deletion = self.watches.start_deletion(&entry.range, &entry.key);
        let txn = transactions::release(entry, tombstone, deletion.is_some());
        let reply = match self.transact_together("releasing", entry, None, txn).await {
            Ok(reply) => reply,
            // The lease has ended with all its keys, and no request can create another on it.
            Err(failed) if failed.lease_is_gone => {
                entry.set_key_reusable(true);
                return Ok(ReleaseOutcome::NotHeld);
            }
            Err(failed) => return Err(failed.error),
        };
        if let (Some(deletion), Some(head)) = (deletion, parse_next_head(&reply.response)) {
            deletion.finish(reply.revision, head);
        }
        if entry.shared_lease.is_none() {
            Box::pin(self.revoke(entry.lease_id)).await;
        }
        let released = ReleasedEntry::parse(entry, &reply.response);
        if released == ReleasedEntry::Absent
            && !reply.in_doubt
            && let Some(moved) = entry.moved()
        {
            return Box::pin(self.withdraw_entry(claim, &moved, tombstone)).await;
        }
        // A known key that was not found may be on another lease, where an operator has put it.
        let is_known = entry.create_revision != 0 || entry.rewrite.is_some();
        let is_gone = released != ReleasedEntry::Absent || !is_known;
        entry.set_key_reusable(is_gone && !claim.is_in_doubt() && !ClaimState::of(claim).is_in_doubt());
        match released {
            ReleasedEntry::Held => Ok(ReleaseOutcome::Held),
            // An earlier attempt may have deleted it, and its reply was lost.
            ReleasedEntry::Absent if reply.in_doubt && entry.token.is_some() => {
                let text = format!("\"{}\" is released; whether it was held until now is unknown", claim.name());
                Err(Error::new(ErrorKind::TimedOut, Effect::Unknown, text))
            }
            ReleasedEntry::Waiting | ReleasedEntry::Absent => Ok(ReleaseOutcome::NotHeld),
        }
    }
}
