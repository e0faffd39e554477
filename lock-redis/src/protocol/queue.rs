//! This store's identity in the servers' queues.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use lock_core::{Claim, Share, random};

use crate::layout::keys::Keys;
use crate::layout::queue::{entry, place};

pub(crate) struct Queue {
    inbox_id: String,
    /// The channel on which this store's waiters are woken.
    pub(crate) inbox: String,
    /// Set when the store opens. It never changes, because every call of a claim must name the same entry.
    entry_parts: OnceLock<EntryParts>,
    /// Whether the user had the privileges at connect.
    is_enabled: AtomicBool,
}

struct EntryParts {
    /// Empty if the store polls.
    inbox_id: String,
    lock_place: String,
    writer_place: String,
}

impl Queue {
    pub(super) fn new(keys: &Keys) -> Queue {
        let inbox_id = random::hex128();
        let inbox = keys.inbox(&inbox_id);
        Queue { inbox_id, inbox, entry_parts: OnceLock::new(), is_enabled: AtomicBool::new(false) }
    }

    /// Decides whether entries name the inbox, once the servers are known.
    pub(crate) fn open(&self, is_notified: bool) {
        let inbox_id = if is_notified { self.inbox_id.clone() } else { String::new() };
        let lock_place = place(Share::Lock, &inbox_id);
        let writer_place = place(Share::Write, &inbox_id);
        self.entry_parts.get_or_init(|| EntryParts { inbox_id, lock_place, writer_place });
    }

    pub(crate) fn set_enabled(&self, is_enabled: bool) {
        self.is_enabled.store(is_enabled, Ordering::Relaxed);
    }

    /// `None` if the claim does not queue.
    fn parts_for(&self, claim: &Claim) -> Option<&EntryParts> {
        if claim.queues() && self.is_enabled.load(Ordering::Relaxed) { self.entry_parts.get() } else { None }
    }

    /// What a script needs to build an exclusive claim's entry on refusal; empty if the claim does not queue.
    pub(super) fn exclusive_place(&self, claim: &Claim) -> &str {
        let Some(parts) = self.parts_for(claim) else { return "" };
        match claim.share() {
            Share::Write => &parts.writer_place,
            _ => &parts.lock_place,
        }
    }

    /// The claim's entry; empty if it does not queue.
    pub(super) fn entry(&self, claim: &Claim) -> String {
        self.parts_for(claim).map_or_else(String::new, |parts| entry(claim, &parts.inbox_id))
    }

    /// The entry that a release has to delete; empty after a grant, which has deleted it.
    pub(super) fn entry_to_delete(&self, claim: &Claim) -> String {
        if matches!(claim.token(), None | Some(0)) { self.entry(claim) } else { String::new() }
    }
}
