//! The steps of a renewal. Each returns `None` if it cannot succeed; the renewal can then only [`fail`].

use super::Rule;
use super::claim::check_key;
use super::cluster::{LeaseId, MAX_LEASES, TTL, Term};
use super::state::{Check, Fallback, Lease, Renewal, State, Step};

/// Begins a renewal, whose first read etcd answers at once. A delay before that would only shorten the validity.
pub(super) fn begin(rule: Rule, state: &mut State, slot: usize) {
    let misses_claim = rule == Rule::ListsClaimsFirst && !state.has_token();
    let step = Step::CompareTerms { read: state.cluster.term };
    state.renewals[slot] = Some(Renewal { valid_for: TTL, misses_claim, fallback: Fallback::default(), step });
}

pub(super) fn advance(rule: Rule, state: &mut State, slot: usize) -> Option<()> {
    let renewal = state.renewals[slot]?;
    let step = match renewal.step {
        Step::CompareTerms { read } => compare_terms(rule, state, read)?,
        Step::Grant(lease) => {
            state.cluster.grant(lease.id);
            Step::Replace(lease)
        }
        Step::Replace(lease) => {
            replace(rule, state, lease);
            Step::KeepAlive(state.current)
        }
        Step::KeepAlive(lease) => {
            state.cluster.keep_alive(lease.id)?;
            after_keep_alive(rule, renewal.fallback, lease)
        }
        Step::ConfirmTerm(lease) if state.cluster.term > lease.term => Step::CompareTerms { read: state.cluster.term },
        Step::ConfirmTerm(lease) => Step::ListClaims(oldest_renewed(renewal.fallback, lease)),
        Step::ListClaims(_) if renewal.misses_claim || !state.has_token() => Step::Check(Check::Passed),
        Step::ListClaims(wanted) => Step::Check(Check::Read { wanted }),
        Step::Check(Check::Passed) => {
            state.valid_for = state.valid_for.max(renewal.valid_for);
            state.renewals[slot] = None;
            return Some(());
        }
        Step::Check(_) if rule == Rule::RenewalLeavesKey && state.has_granted_key() => Step::Check(Check::Passed),
        Step::Check(check) => Step::Check(check_key(rule, state, check)?),
    };
    // A fallback belongs to one attempt, and has no effect after its second read.
    let fallback = if let Step::ConfirmTerm(_) = step { renewal.fallback } else { Fallback::default() };
    state.renewals[slot] = Some(Renewal { step, fallback, ..renewal });
    Some(())
}

/// The renewal gets no new lease, because etcd is full or the handle has handed out a fence condition.
pub(super) fn keep_lease(rule: Rule, state: &mut State, slot: usize) -> Option<()> {
    let renewal = state.renewals[slot].as_mut()?;
    let Step::CompareTerms { read } = renewal.step else { return None };
    renewal.fallback.keeps_lease = true;
    renewal.step = Step::KeepAlive(Lease { term: read, ..state.current });
    if rule != Rule::AcceptsPendingGrant {
        reject_pending_grants(state);
    }
    Some(())
}

/// The client gives up a lease to which it has sent a move. Renewals that have already chosen that lease continue.
pub(super) fn give_up(rule: Rule, state: &mut State) -> Option<()> {
    let is_first_or_given_up = state.current.term == 0;
    if is_first_or_given_up {
        return None;
    }
    // The first term is over, so no later renewal counts on this lease, and a lease of the present term replaces it.
    state.current.term = 0;
    if rule != Rule::GivesUpToPendingGrant {
        reject_pending_grants(state);
    }
    Some(())
}

/// etcd has no space for the move, so the renewal also renews the earlier leases that still exist.
pub(super) fn renew_earlier(state: &mut State, slot: usize) -> Option<()> {
    let renewal = state.renewals[slot].as_mut()?;
    let Step::KeepAlive(lease) = renewal.step else { return None };
    if lease.id == 0 || renewal.fallback.renews_earlier {
        return None;
    }
    for id in 0..lease.id {
        if state.cluster.has_lease(id) {
            state.cluster.keep_alive(id)?;
        }
    }
    renewal.fallback.renews_earlier = true;
    Some(())
}

/// A frozen leader answers the keepalive. Its own countdown is left as it is, which only allows more revocations.
pub(super) fn answer_from_frozen_leader(rule: Rule, state: &mut State, slot: usize) -> Option<()> {
    let renewal = state.renewals[slot].as_mut()?;
    let Step::KeepAlive(lease) = renewal.step else { return None };
    // Under every rule, the client rejects a reply with an older term than the first read's.
    let is_recent_enough = state.cluster.term > lease.term;
    if !is_recent_enough || !state.cluster.is_known_to_frozen_leader(lease.id) {
        return None;
    }
    renewal.step = after_keep_alive(rule, renewal.fallback, lease);
    Some(())
}

/// The lease's list of keys passes the check. It has only names, so it also shows a key that was created again.
pub(super) fn find_key_in_list(state: &mut State, slot: usize) -> Option<()> {
    let renewal = state.renewals[slot].as_mut()?;
    let Step::Check(Check::Read { wanted }) = renewal.step else { return None };
    if state.cluster.key?.lease < wanted {
        return None;
    }
    renewal.step = Step::Check(Check::Passed);
    Some(())
}

pub(super) fn fail(state: &mut State, slot: usize) -> Option<()> {
    if let Step::Replace(lease) = state.renewals[slot].take()?.step {
        forget(state, lease.id);
    }
    Some(())
}

fn reject_pending_grants(state: &mut State) {
    for renewal in state.renewals.iter_mut().flatten() {
        if let Step::Grant(pending) | Step::Replace(pending) = &mut renewal.step {
            // A lease of the first term replaces no other.
            pending.term = 0;
        }
    }
}

fn compare_terms(rule: Rule, state: &State, read: Term) -> Option<Step> {
    if read <= state.current.term {
        return Some(Step::KeepAlive(state.current));
    }
    if rule == Rule::KeepsLease {
        return Some(Step::KeepAlive(Lease { term: read, ..state.current }));
    }
    // Another call may have shown a later term by now. A renewal that fails here and begins again covers that.
    Some(Step::Grant(Lease { id: next_id(state)?, term: read }))
}

/// An ID above all that are in use, or `None` at the model's bound.
fn next_id(state: &State) -> Option<LeaseId> {
    let mut greatest = state.current.id;
    for renewal in state.renewals.iter().flatten() {
        if let Step::Grant(lease) | Step::Replace(lease) = renewal.step {
            greatest = greatest.max(lease.id);
        }
    }
    Some(greatest + 1).filter(|&id| usize::from(id) < MAX_LEASES)
}

/// Makes the new lease the current one, unless a concurrent renewal was faster.
fn replace(rule: Rule, state: &mut State, mut lease: Lease) {
    if rule == Rule::TrustsGrantTerm {
        lease.term = state.cluster.term;
    }
    let is_in_order = lease.id > state.current.id || rule == Rule::IgnoresLeaseOrder;
    if lease.term <= state.current.term || !is_in_order {
        forget(state, lease.id);
        return;
    }
    if rule == Rule::RevokesAfterMove {
        // The case in which the list has missed the key, so that nothing moves first.
        state.cluster.revoke(state.current.id);
    }
    state.current = lease;
    // The product now lists the old lease's keys and moves them. That list can miss the key, so the renewal does not
    // wait for the move here.
    state.sent_moves[usize::from(lease.id)] = true;
}

/// Removes a lease that nothing will ever name. Its ID is then free, so failed grants do not count towards the bound.
fn forget(state: &mut State, id: LeaseId) {
    state.cluster.revoke(id);
}

fn after_keep_alive(rule: Rule, fallback: Fallback, lease: Lease) -> Step {
    let counts_in_any_term = rule == Rule::KeepsLease || fallback.keeps_lease;
    // A follower fills in the header before it forwards the keepalive, so it can always show the expected term.
    if counts_in_any_term || rule == Rule::TrustsKeepAliveTerm {
        return Step::ListClaims(oldest_renewed(fallback, lease));
    }
    Step::ConfirmTerm(lease)
}

fn oldest_renewed(fallback: Fallback, lease: Lease) -> LeaseId {
    if fallback.renews_earlier { 0 } else { lease.id }
}
