//! The state that a store keeps with a claim.

use std::any::Any;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use lock_core::Claim;

/// How often a writer that waits for readers asks again. That extends its mark, which keeps new readers out and lasts
/// twice as long.
pub const MARK_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
struct ClaimState {
    has_mark: AtomicBool,
    attachment: OnceLock<Box<dyn Any + Send + Sync>>,
}

/// Notes that the claim is about to leave a mark. Call it before sending, because the reply may be lost.
pub fn note_mark(claim: &Claim) {
    claim.store_state(ClaimState::default).has_mark.store(true, Ordering::Release);
}

/// Returns true if the claim may have left a mark. Only a waiting claim leaves one.
pub fn may_have_mark(claim: &Claim) -> bool {
    let state = claim.store_state_if_any::<ClaimState>();
    claim.queues() && state.is_some_and(|state| state.has_mark.load(Ordering::Acquire))
}

/// Replaces [`Claim::store_state`], which this crate occupies, for a store that wraps a lease-row store.
///
/// # Panics
///
/// If it is called with two different types for one claim.
pub fn attachment<T: Any + Send + Sync>(claim: &Claim, init: impl FnOnce() -> T) -> &T {
    let attached = claim.store_state(ClaimState::default).attachment.get_or_init(|| Box::new(init()));
    attached.downcast_ref().expect("BUG: a claim's attachment has one type")
}
