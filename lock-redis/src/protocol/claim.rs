//! [`ClaimState`]: the store's part of a claim.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use lock_core::kit::locked;
use lock_core::{Claim, Holder};

use crate::client::watch::Channel;

/// The store's part of a claim. Most claims have none, since they are granted at once.
#[derive(Debug, Default)]
pub(crate) struct ClaimState {
    /// Keeps its channel subscribed while it waits.
    channel: Mutex<Option<Arc<Channel>>>,
    has_met_sharers: AtomicBool,
    tombstone: Mutex<Tombstone>,
}

/// The tombstone that rejects a claim's late requests.
#[derive(Debug, Default)]
struct Tombstone {
    /// Names its key instead of the holder, if an earlier claim of that holder has left one.
    id: Option<Holder>,
    is_written: bool,
}

impl ClaimState {
    fn of(claim: &Claim) -> &ClaimState {
        claim.store_state(ClaimState::default)
    }

    /// Keeps this channel subscribed for as long as the claim lives.
    pub(crate) fn keep_channel(claim: &Claim, channel: &Arc<Channel>) {
        *locked(&ClaimState::of(claim).channel) = Some(channel.clone());
    }

    /// Notes whether a claim for all of a name has met sharers, and may have left a mark.
    pub(crate) fn set_met_sharers(claim: &Claim, has_met: bool) {
        ClaimState::of(claim).has_met_sharers.store(has_met, Ordering::Release);
    }

    /// Notes that this claim is about to write its tombstone.
    pub(crate) fn set_withdrawn(claim: &Claim) {
        locked(&ClaimState::of(claim).tombstone).is_written = true;
    }

    /// Gives a claim that has met a tombstone another key for its own. Returns false if that was its own.
    pub(crate) fn avoid_tombstone(claim: &Claim) -> bool {
        let mut tombstone = locked(&ClaimState::of(claim).tombstone);
        let is_foreign = !tombstone.is_written && tombstone.id.is_none();
        if is_foreign {
            tombstone.id = Some(Holder::fresh());
        }
        is_foreign
    }
}

/// The name of a claim's tombstone.
pub(crate) fn tombstone_id(claim: &Claim) -> Holder {
    claim.store_state_if_any().and_then(|state: &ClaimState| locked(&state.tombstone).id).unwrap_or(claim.holder())
}

/// True if all that the server can have of a claim is the text of a lock: no share, and no mark.
pub(crate) fn is_plain(claim: &Claim) -> bool {
    let has_met_sharers = |state: &ClaimState| state.has_met_sharers.load(Ordering::Acquire);
    !claim.may_be_shared() && !claim.store_state_if_any().is_some_and(has_met_sharers)
}
