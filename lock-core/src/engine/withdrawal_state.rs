//! [`WithdrawalState`]: a withdrawal queued in the engine.

use super::dropped::FirstAttempt;
use super::reused_holders::Releasing;
use crate::contract::{Attempt, Claim, ReleaseOutcome, StoreCall};
use crate::types::{LockName, Moment};

/// The state of a suspended withdrawal.
pub(crate) struct WithdrawalState {
    pub(super) claim: Claim,
    pub(super) calls: Calls,
    pub(super) began: Moment,
    /// The store has responded and no caller is waiting. Further attempts only guard against late requests.
    pub(super) settled: bool,
    /// Present while a new claim of the same holder must wait.
    pub(super) releasing: Option<Releasing>,
    /// Until then, a release that names no token may still be applied, and would end any lease of the holder.
    pub(super) quiet_at: Option<Moment>,
    /// Present until the first attempt of a background release has ended.
    pub(super) first_attempt: Option<FirstAttempt>,
}

/// Calls of a withdrawal that are in flight.
#[derive(Default)]
pub(super) struct Calls {
    /// The request that was in flight when its acquire was dropped. It is finished first, since a
    /// release that is sent at once could overtake it.
    pub(super) request: Option<StoreCall<Attempt>>,
    pub(super) release: Option<StoreCall<ReleaseOutcome>>,
}

impl WithdrawalState {
    pub(super) fn new(claim: Claim, request: Option<StoreCall<Attempt>>, began: Moment) -> WithdrawalState {
        let calls = Calls { request, ..Calls::default() };
        WithdrawalState { claim, calls, began, settled: false, releasing: None, quiet_at: None, first_attempt: None }
    }

    pub(super) fn name(&self) -> &LockName {
        self.claim.name()
    }
}
