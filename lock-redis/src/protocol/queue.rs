//! This store's identity in the servers' queues.

use std::sync::atomic::{AtomicBool, Ordering};

use lock_core::{Claim, Share, random};

use crate::layout::keys::Keys;
use crate::layout::queue::{entry, place};

pub(crate) struct Queue {
    /// The id of the inbox; empty if the store polls.
    id: String,
    /// The channel on which this store's waiters are woken.
    pub(crate) inbox: String,
    lock_place: String,
    writer_place: String,
    /// Whether the user had the privileges at connect.
    is_enabled: AtomicBool,
}

impl Queue {
    pub(super) fn new(keys: &Keys, is_notified: bool) -> Queue {
        let id = if is_notified { random::hex128() } else { String::new() };
        let lock_place = place(Share::Lock, &id);
        let writer_place = place(Share::Write, &id);
        Queue { inbox: keys.inbox(&id), lock_place, writer_place, id, is_enabled: AtomicBool::new(false) }
    }

    pub(crate) fn set_enabled(&self, is_enabled: bool) {
        self.is_enabled.store(is_enabled, Ordering::Relaxed);
    }

    fn is_used_by(&self, claim: &Claim) -> bool {
        claim.queues() && self.is_enabled.load(Ordering::Relaxed)
    }

    /// What a script needs to build an exclusive claim's entry on refusal; empty if the claim does not queue.
    pub(super) fn exclusive_place(&self, claim: &Claim) -> &str {
        match claim.share() {
            _ if !self.is_used_by(claim) => "",
            Share::Write => &self.writer_place,
            _ => &self.lock_place,
        }
    }

    /// The claim's entry; empty if it does not queue.
    pub(super) fn entry(&self, claim: &Claim) -> String {
        if self.is_used_by(claim) { entry(claim, &self.id) } else { String::new() }
    }

    /// The entry that a release has to delete; empty after a grant, which has deleted it.
    pub(super) fn entry_to_delete(&self, claim: &Claim) -> String {
        if matches!(claim.token(), None | Some(0)) { self.entry(claim) } else { String::new() }
    }
}
