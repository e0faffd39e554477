//! Requests of sharers: readers, and holders of permits.

use lock_core::{Claim, Result};

use crate::backend::Backend;
use crate::call::CallError;
use crate::claim_state::ClaimState;
use crate::connections::CallPermit;
use crate::queue_entry::QueueEntry;
use crate::sharer_transactions;
use crate::sharer_view::SharerView;

/// Maximum number of tries to enter a line without waiting. Whoever is overtaken this often between
/// a look and the next step has met a name that is as good as held.
const MAX_TRIES: usize = 32;

impl Backend {
    /// Creates the entry of a sharer, if it is admitted or queues.
    pub(crate) async fn enter_as_sharer(
        &self,
        permit: &CallPermit,
        claim: &Claim,
        state: &ClaimState,
        entry: &mut QueueEntry,
        queues: bool,
    ) -> Result<SharerView, CallError> {
        let tombstone = self.layout.tombstone(entry.lease_id, claim.holder());
        let (mut seen, mut tries) = (0, 0);
        loop {
            tries += 1;
            let txn = sharer_transactions::acquire(entry, &tombstone, seen, queues);
            let reply = self.transact_request(state, entry, txn).await?;
            let mut view = SharerView::parse(entry, &reply).map_err(CallError::of)?;
            match view.own.as_ref().filter(|own| entry.owns(own)) {
                Some(_) if view.is_new => return Ok(view),
                // An earlier request has created it, whose reply was lost: only its place in the
                // line tells if it is admitted.
                Some(own) => {
                    entry.create_revision = own.create_revision;
                    return self.read_line_ahead(permit, entry).await;
                }
                // No step can count the keys of a line and write. So a claim that does not queue
                // looks first, and enters if nobody came since.
                None if view.is_admitted && !claim.queues() && tries < MAX_TRIES => seen = view.revision,
                None => {
                    view.is_admitted = false;
                    return Ok(view);
                }
            }
        }
    }

    /// Reads the line ahead of a sharer's entry that exists.
    pub(crate) async fn read_line_ahead(
        &self,
        permit: &CallPermit,
        entry: &QueueEntry,
    ) -> Result<SharerView, CallError> {
        let reply = self.execute_in_realm(permit, "inspecting a lock", sharer_transactions::read(entry)).await?;
        SharerView::parse(entry, &reply).map_err(CallError::of)
    }
}
