//! [`ClaimState`]: the state that the store keeps with each claim.

use std::sync::{Arc, Mutex, OnceLock};

use lock_core::kit::locked;
use lock_core::{Claim, Moment};
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};

use crate::entry::QueueEntry;
use crate::session::ZkSession;

/// The state that the store keeps with each claim: its entry in the queue, if it has or may have
/// one.
#[derive(Debug, Default)]
pub(crate) struct ClaimState {
    entry: Mutex<Option<QueueEntry>>,
    /// Locked while the node is changed; most never are.
    changes: OnceLock<Arc<AsyncMutex<()>>>,
    /// Locked during a request. A late copy beside a retry would otherwise create a second node.
    pub(crate) request: AsyncMutex<()>,
}

impl ClaimState {
    pub(crate) fn of(claim: &Claim) -> &ClaimState {
        claim.store_state(ClaimState::default)
    }

    /// Begins to change the claim's node, once no other change is under way. It lasts until the
    /// guard is dropped.
    pub(crate) async fn begin_change(&self) -> OwnedMutexGuard<()> {
        self.changes.get_or_init(Arc::default).clone().lock_owned().await
    }

    /// Waits until no change of the claim's node is under way, and keeps others out until the guard
    /// is dropped. Most nodes are never changed.
    pub(crate) async fn keep_unchanged(&self) -> Option<OwnedMutexGuard<()>> {
        match self.changes.get() {
            Some(changes) => Some(Box::pin(changes.clone().lock_owned()).await),
            None => None,
        }
    }

    /// A copy of the claim's entry.
    pub(crate) fn entry(&self) -> Option<QueueEntry> {
        locked(&self.entry).clone()
    }

    /// Returns `true` if a renewal of the entry's session began at this moment or later.
    pub(crate) fn was_renewed_since(&self, moment: Moment) -> bool {
        locked(&self.entry).as_ref().is_some_and(|entry| *locked(&entry.session().renewal_began) >= Some(moment))
    }

    /// Records a new entry of the claim, before anything is written for it.
    pub(crate) fn begin(&self, claim: &Claim, entry: QueueEntry) {
        let session = entry.session().clone();
        *locked(&self.entry) = Some(entry);
        if let Some(core_session) = session.core_session() {
            // From here on a node of the claim is no orphan.
            core_session.carry(claim);
        }
    }

    pub(crate) fn take_entry(&self) -> Option<QueueEntry> {
        locked(&self.entry).take()
    }

    /// Changes the entry, if the claim still has one on this session.
    pub(crate) fn update(&self, session: &Arc<ZkSession>, change: impl FnOnce(&mut QueueEntry)) {
        if let Some(entry) = locked(&self.entry).as_mut().filter(|entry| Arc::ptr_eq(entry.session(), session)) {
            change(entry);
        }
    }
}
