//! The steps of the claim, and the writes to its key. Each returns `None` if it cannot happen.

use super::Rule;
use super::cluster::{Key, LeaseId, Origin};
use super::state::{Check, Claim, State, Upgrade};

/// Takes the next step towards a guard.
pub(super) fn advance(rule: Rule, state: &mut State) -> Option<()> {
    state.claim = match state.claim {
        Claim::Requesting => {
            state.cluster.key.as_mut()?.origin = Origin::Granted;
            Claim::Admitted
        }
        Claim::Admitted if state.has_moved() => Claim::Checking(Check::Read { wanted: state.current.id }),
        Claim::Admitted | Claim::Checking(Check::Passed) => Claim::Holding,
        Claim::Checking(_) if rule == Rule::GrantLeavesKey && state.has_granted_key() => Claim::Checking(Check::Passed),
        Claim::Checking(check) => Claim::Checking(check_key(rule, state, check)?),
        Claim::Holding | Claim::Released => return None,
    };
    Some(())
}

/// Takes one step of a check. A check that finds the key lost ends the claim, so the search need not follow it.
pub(super) fn check_key(rule: Rule, state: &mut State, check: Check) -> Option<Check> {
    match check {
        Check::Read { wanted } => {
            let key = state.cluster.key?;
            if !state.has_granted_key() && rule != Rule::IgnoresCreateRevision {
                return None;
            }
            if key.lease >= wanted {
                return Some(Check::Passed);
            }
            Some(Check::Move { wanted, is_upgraded: key.origin == Origin::Upgraded })
        }
        Check::Move { wanted, is_upgraded } => {
            // The move names the key that was read. It does nothing if an upgrade has replaced that one since.
            let has_same_name = state.cluster.key.is_some_and(|key| (key.origin == Origin::Upgraded) == is_upgraded);
            if has_same_name {
                apply_move(rule, state, wanted)?;
            }
            if rule == Rule::TrustsMove { Some(Check::Passed) } else { Some(Check::Read { wanted }) }
        }
        Check::Passed => None,
    }
}

pub(super) fn apply_request(state: &mut State, lease: LeaseId) -> Option<()> {
    if state.cluster.key.is_some() {
        return None;
    }
    state.cluster.put(Key { lease, origin: Origin::Requested })
}

pub(super) fn apply_move(rule: Rule, state: &mut State, to: LeaseId) -> Option<()> {
    let key = state.cluster.key?;
    if key.lease < to || rule == Rule::MovesBackward {
        state.cluster.put(Key { lease: to, ..key })?;
    }
    Some(())
}

pub(super) fn send_upgrade(state: &mut State) -> Option<()> {
    let key = state.cluster.key.filter(|key| key.origin == Origin::Granted)?;
    state.sent_upgrade = Some(Upgrade { from: key.lease, to: state.current.id });
    Some(())
}

pub(super) fn apply_upgrade(rule: Rule, state: &mut State) -> Option<()> {
    // The upgrade deletes the key that it compares, so a second copy would change nothing.
    let upgrade = state.sent_upgrade.take()?;
    let key = state.cluster.key.filter(|key| key.origin == Origin::Granted)?;
    if key.lease != upgrade.from && rule != Rule::UpgradesMovedKey {
        return None;
    }
    state.cluster.put(Key { lease: upgrade.to, origin: Origin::Upgraded })
}

/// Releases the claim as a `fixed()` lock does: without a tombstone, because etcd refuses a request on a revoked lease.
pub(super) fn release(rule: Rule, state: &mut State) {
    state.claim = Claim::Released;
    state.valid_for = 0;
    state.renewals = [None; 2];
    state.cluster.key = None;
    let oldest = if rule == Rule::ReleasesCurrentLease { state.current.id } else { 0 };
    for id in oldest..=state.current.id {
        state.cluster.revoke(id);
    }
}
