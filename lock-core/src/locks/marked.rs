//! [`Marked`]: the part of a lease that [detects abandonment](crate::Lock::detect_abandonment).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::contract::{Claim, StoreCall};
use crate::types::HeldBy;

/// The state of a lease that has stored a mark.
pub(crate) struct Marked {
    pub(crate) abandoned_by: Option<HeldBy>,
    /// True until the work can begin, and after it has failed: the previous holder's damage is then not repaired.
    restores_previous: AtomicBool,
    /// Removes this holder's mark, and puts the previous one back if its argument is true.
    remove: Arc<dyn Fn(bool) -> StoreCall<()> + Send + Sync>,
}

impl Marked {
    pub(crate) fn new(remove: impl Fn(bool) -> StoreCall<()> + Send + Sync + 'static) -> Marked {
        Marked { abandoned_by: None, restores_previous: AtomicBool::new(true), remove: Arc::new(remove) }
    }

    pub(super) fn set_restores_previous(&self, restores: bool) {
        self.restores_previous.store(restores, Ordering::Release);
    }

    /// Makes the release of this claim remove the mark first.
    pub(super) fn remove_at_release(&self, claim: &Claim) {
        let (remove, restores) = (self.remove.clone(), self.restores_previous.load(Ordering::Acquire));
        claim.set_before_release(Arc::new(move || remove(restores)));
    }
}
