//! [`ReusedHolders`]: orders the successive claims of a caller-supplied holder.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use tokio::sync::Notify;

use crate::contract::Claim;
use crate::contract::claim::WeakClaim;
use crate::types::sync::locked;
use crate::types::{Holder, LockName, LossReason};

/// Orders the successive claims of one holder on one name.
///
/// A store cannot tell such claims apart while the first one's lease lasts, so a release of the first would
/// end the lease of the second. A claim with a caller-supplied holder therefore starts only when no release
/// is under way, and earlier claims send none while it is in use.
#[derive(Default)]
pub(super) struct ReusedHolders {
    /// False until a caller supplies a holder, which spares all other programs a lookup for each release.
    is_used: AtomicBool,
    uses: Mutex<Uses>,
    released: Notify,
}

#[derive(Default)]
struct Uses {
    by_key: HashMap<Key, Use>,
    /// The size at which unused entries are removed.
    sweep_at: usize,
}

#[derive(PartialEq, Eq, Hash)]
pub(super) struct Key {
    holder: Holder,
    name: LockName,
}

#[derive(Default)]
struct Use {
    /// The latest claim whose holder the caller supplied.
    latest: Option<WeakClaim>,
    /// The number of releases under way. `latest` changes only while it is zero.
    releases: usize,
}

/// Keeps new claims of a holder waiting until it is dropped.
pub(super) struct Releasing {
    holders: Arc<ReusedHolders>,
    key: Key,
}

/// The claim must not send a release, because a later claim of its holder is in use.
pub(super) struct Superseded;

impl ReusedHolders {
    /// Waits until no release of this holder is under way, and makes `claim` its latest claim.
    pub(super) async fn enter(&self, claim: &Claim) {
        self.is_used.store(true, Ordering::SeqCst);
        let earlier = loop {
            // Subscribed before the check, so that a release that ends in between is not missed.
            let released = self.released.notified();
            {
                let mut uses = locked(&self.uses);
                let entry = uses.entry(Key::of(claim));
                if entry.releases == 0 {
                    break entry.latest.replace(claim.downgrade());
                }
            }
            released.await;
        };
        // Its guard would stay valid after the new one has released their common lease.
        if let Some(earlier) = earlier.as_ref().and_then(WeakClaim::upgrade) {
            earlier.lose(LossReason::NotHeld);
        }
    }

    /// Returns true if a caller has ever supplied a holder.
    pub(super) fn is_used(&self) -> bool {
        self.is_used.load(Ordering::SeqCst)
    }

    /// Registers a release of `claim`.
    pub(super) fn begin_release(self: &Arc<Self>, claim: &Claim) -> Result<Releasing, Superseded> {
        let mut uses = locked(&self.uses);
        let entry = uses.entry(Key::of(claim));
        let latest = entry.latest.as_ref().and_then(WeakClaim::upgrade);
        let is_superseded = latest.as_ref().is_some_and(|latest| !latest.is(claim) && is_in_use(latest));
        if !is_superseded {
            entry.releases += 1;
        }
        // Dropping `latest` may run the store's code, which must not happen under the lock.
        drop(uses);
        if is_superseded {
            return Err(Superseded);
        }
        Ok(Releasing { holders: self.clone(), key: Key::of(claim) })
    }
}

impl Key {
    pub(super) fn of(claim: &Claim) -> Key {
        Key { holder: claim.holder(), name: claim.name().clone() }
    }
}

impl Uses {
    fn entry(&mut self, key: Key) -> &mut Use {
        if self.by_key.len() >= self.sweep_at {
            self.by_key.retain(|_, entry| !entry.is_unused());
            self.sweep_at = (2 * self.by_key.len()).max(64);
        }
        self.by_key.entry(key).or_default()
    }
}

impl Use {
    fn is_unused(&self) -> bool {
        self.releases == 0 && self.latest.as_ref().is_none_or(WeakClaim::is_dropped)
    }
}

impl Drop for Releasing {
    fn drop(&mut self) {
        let mut uses = locked(&self.holders.uses);
        let Some(entry) = uses.by_key.get_mut(&self.key) else { return };
        debug_assert!(entry.releases > 0, "each release is counted until it has ended");
        entry.releases -= 1;
        if entry.is_unused() {
            uses.by_key.remove(&self.key);
        }
        drop(uses);
        self.holders.released.notify_waiters();
    }
}

/// Returns true if the claim is being requested, or holds a lease.
fn is_in_use(claim: &Claim) -> bool {
    !claim.is_settled() && !claim.deadline().is_over()
}
