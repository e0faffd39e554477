//! The state that a store keeps with a claim.

use std::any::Any;
use std::sync::{Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use lock_core::kit::locked;
use lock_core::{Claim, HeldBy};
use tokio::time::Instant;

use crate::protocol::standing::Standing;

/// How often a writer that waits for readers asks again. That extends its mark, which keeps new readers out and lasts
/// twice as long.
pub const MARK_INTERVAL: Duration = Duration::from_secs(1);

/// How a request treats the queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Turn {
    /// It does not touch the queue table, which may be missing.
    #[default]
    Unqueued,
    /// If the name has a live entry, only a holder is granted. Others get [`reserved`](crate::reserved), unless a lease
    /// is in their way too.
    Newcomer,
    /// The queue has admitted the claim. A grant deletes its entry, and the lapsed entries ahead of it.
    Admitted,
}

/// One value for each [`Turn`].
#[derive(Debug)]
pub struct ByTurn<T>([T; 3]);

impl<T> ByTurn<T> {
    /// Creates each value with `make`.
    pub fn new(make: impl Fn(Turn) -> T) -> ByTurn<T> {
        ByTurn([Turn::Unqueued, Turn::Newcomer, Turn::Admitted].map(make))
    }

    /// Returns the value for `turn`.
    pub fn get(&self, turn: Turn) -> &T {
        &self.0[turn as usize]
    }
}

#[derive(Default)]
struct ClaimState {
    waiter: Mutex<WaiterState>,
    attachment: OnceLock<Box<dyn Any + Send + Sync>>,
}

#[derive(Default)]
pub(crate) struct WaiterState {
    has_mark: bool,
    pub(crate) turn: Turn,
    /// The claim may have a queue entry.
    pub(crate) has_entry: bool,
    /// A wait found the claim's turn, so the next request need not read the queue.
    pub(crate) is_called: bool,
    /// What the last request found, for the wait that follows it.
    pub(crate) position: Option<Position>,
    /// Who was in the way, if the claim was last seen far from the front.
    pub(crate) far_behind: Option<HeldBy>,
    pub(crate) progress: Option<Progress>,
}

pub(crate) enum Position {
    Waiting(Box<Standing>),
    /// No entry is in the way, but the dialect refused the claim.
    Refused,
}

/// Where a polling waiter stood at an earlier time.
pub(crate) struct Progress {
    pub(crate) since: Instant,
    pub(crate) ahead: u32,
}

pub(crate) fn state(claim: &Claim) -> MutexGuard<'_, WaiterState> {
    locked(&claim.store_state(ClaimState::default).waiter)
}

/// Returns how the claim's current request treats the queue.
pub fn turn(claim: &Claim) -> Turn {
    state(claim).turn
}

/// Returns true if the current request of an exclusive claim leaves a mark when shares are in its way.
pub fn leaves_mark(claim: &Claim) -> bool {
    claim.leaves_mark() && turn(claim) != Turn::Newcomer
}

/// Notes that the claim is about to leave a mark. Call it before sending, because the reply may be lost.
pub fn note_mark(claim: &Claim) {
    state(claim).has_mark = true;
}

/// Returns true if the claim may have left a mark. Only a waiting claim leaves one.
pub fn may_have_mark(claim: &Claim) -> bool {
    claim.leaves_mark() && state(claim).has_mark
}

/// Replaces [`Claim::store_state`], which this crate occupies, for a dialect or a store that wraps one.
///
/// # Panics
///
/// If it is called with two different types for one claim.
pub fn attachment<T: Any + Send + Sync>(claim: &Claim, init: impl FnOnce() -> T) -> &T {
    let attached = claim.store_state(ClaimState::default).attachment.get_or_init(|| Box::new(init()));
    attached.downcast_ref().expect("BUG: a claim's attachment has one type")
}
