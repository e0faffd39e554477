//! The move of an admitted waiter's key from the short lease of the queue to the lease that it asked for.

use std::sync::Arc;
use std::time::Duration;

use etcd_client::{Compare, CompareOp, PutOptions, Txn, TxnOp};
use lock_core::{Claim, Session};

use crate::backend::Backend;
use crate::call::CallError;
use crate::claim_state::ClaimState;
use crate::lock_key::LockKey;
use crate::queue_entry::{Placement, QueueEntry, Rewrite};
use crate::queue_view::QueueView;

/// The longest TTL with which a claim queues on its own lease. A waiter that dies blocks the name for that
/// long; a move costs one more write.
const MAX_QUEUED_TTL: Duration = Duration::from_secs(60);

/// The TTL of the lease on which claims with a longer TTL queue.
pub(crate) const QUEUE_TTL: Duration = Duration::from_secs(15);

/// True if the claim must not wait on a lease of its own TTL.
pub(crate) fn queues_on_short_lease(claim: &Claim) -> bool {
    claim.queues() && claim.ttl() > MAX_QUEUED_TTL
}

impl Backend {
    /// Moves an admitted key to the claim's own lease; `None` if the key is gone or was broken meanwhile.
    ///
    /// The key keeps its create revision, and so its place for all clients.
    pub(crate) async fn promote(
        self: &Arc<Self>,
        claim: &Claim,
        state: &ClaimState,
        entry: &mut QueueEntry,
        own: &LockKey,
    ) -> Result<Option<QueueView>, CallError> {
        let (lease_id, ttl, shared_lease) = self.lease_for(claim).await.map_err(CallError::of)?;
        // The claim leaves the short lease's session before its key does, which must not make the key an orphan.
        let short = entry.shared_lease.take();
        let _departure = short.as_ref().map(|short| short.departure(&entry.key));
        entry.placement = Placement::Leaving(entry.lease_id);
        entry.create_revision = own.create_revision;
        let (value, share) = (entry.value_if_queued.clone(), entry.share());
        entry.rewrite = Some(Box::new(Rewrite { value, mod_revision: own.mod_revision, share, other_key: None }));
        if shared_lease.is_none() {
            // A claim leaves a session only for another one. Nothing renews or watches this one.
            Session::start(&self.clock).established(lease_id.unsigned_abs(), ttl).carry(claim);
        }
        entry.put_on(lease_id, ttl, shared_lease);
        state.set_entry(claim, entry);
        self.finish_promotion(state, entry).await
    }

    /// Sends the move of an entry that is [leaving](Placement::Leaving). It is idempotent.
    pub(crate) async fn finish_promotion(
        &self,
        state: &ClaimState,
        entry: &mut QueueEntry,
    ) -> Result<Option<QueueView>, CallError> {
        let on_lease = PutOptions::new().with_lease(entry.lease_id);
        let put = TxnOp::put(entry.key.clone(), entry.value_if_queued.clone(), Some(on_lease));
        let Some(not_moved) = is_not_moved(entry) else { return Ok(None) };
        let txn = Txn::new().when(not_moved).and_then([put]).or_else([TxnOp::get(entry.key.clone(), None)]);
        let reply = self.transact_request(state, entry, txn).await?;
        let found = LockKey::firsts(&reply.response).into_iter().next().flatten();
        let mod_revision = match found.filter(|key| entry.is_current(key)) {
            _ if reply.response.succeeded() => reply.revision,
            // An earlier attempt has moved it.
            Some(moved) => moved.mod_revision,
            None => return Ok(None),
        };
        let note = |entry: &mut QueueEntry| {
            entry.placement = Placement::Final;
            if let Some(rewrite) = &mut entry.rewrite {
                rewrite.mod_revision = mod_revision;
            }
        };
        note(entry);
        state.update(&entry.key, note);
        Ok(Some(QueueView::of_head(entry, reply.revision)))
    }

    /// Deletes the key of an entry that is leaving, if it is still on the short lease. A late move then
    /// changes nothing.
    pub(crate) async fn abandon_promotion(&self, entry: &QueueEntry) -> Result<(), CallError> {
        let Some(not_moved) = is_not_moved(entry) else { return Ok(()) };
        let txn = Txn::new().when(not_moved).and_then([TxnOp::delete(entry.key.clone(), None)]);
        self.transact_together("releasing", entry, None, txn).await.map(drop)
    }
}

/// The conditions that the key is still on the short lease; `None` unless the entry is leaving it.
fn is_not_moved(entry: &QueueEntry) -> Option<[Compare; 2]> {
    let Placement::Leaving(short) = entry.placement else { return None };
    Some([
        Compare::create_revision(entry.key.clone(), CompareOp::Equal, entry.create_revision),
        Compare::lease(entry.key.clone(), CompareOp::Equal, short),
    ])
}
