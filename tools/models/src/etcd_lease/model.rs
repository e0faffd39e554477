//! [`Model`]: actions and properties of the model of etcd's leases.

use stateright::Property;

use super::cluster::{LeaseId, MAX_LEASES, TTL, Term};
use super::state::{Claim, Lease, State};
use super::{Rule, claim, renewal};

const MAX_ELECTIONS: Term = 2;

/// The model and its bounds.
#[derive(Clone, Debug)]
pub struct Model {
    /// The client's rule.
    pub rule: Rule,
    /// Whether each leader is frozen while its successor is elected. It need not resume, which covers ordinary
    /// elections.
    pub freezes: bool,
    /// Whether a renewal can do without a move, as in a full cluster or after a fence condition was handed out.
    pub falls_back: bool,
    /// Whether two renewals can run at once.
    pub concurrent_renewals: bool,
    /// Whether the lock is held from the start, which leaves out late requests.
    pub starts_held: bool,
}

/// A step of the model. A renewal is identified by its slot in the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    Tick,
    Elect,
    Expire(LeaseId),
    SendRequest,
    ApplyRequest(LeaseId),
    AdvanceClaim,
    ApplyMove(LeaseId),
    SendUpgrade,
    ApplyUpgrade,
    Release,
    BeginRenewal(usize),
    AdvanceRenewal(usize),
    AnswerFromFrozenLeader(usize),
    FindKeyInList(usize),
    KeepLease(usize),
    RenewEarlier(usize),
    FailRenewal(usize),
    GiveUpLease,
}

impl Model {
    fn cluster_actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.push(Action::Tick);
        if state.cluster.term < MAX_ELECTIONS {
            actions.push(Action::Elect);
        }
        for id in (0..).take(MAX_LEASES) {
            if state.cluster.has_expired(id) {
                actions.push(Action::Expire(id));
            }
            if state.sent_requests[usize::from(id)] {
                actions.push(Action::ApplyRequest(id));
            }
            if state.sent_moves[usize::from(id)] {
                actions.push(Action::ApplyMove(id));
            }
        }
        actions.push(Action::ApplyUpgrade);
    }

    fn client_actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.extend([Action::AdvanceClaim, Action::Release, Action::GiveUpLease]);
        match state.claim {
            Claim::Requesting => actions.push(Action::SendRequest),
            Claim::Holding if state.sent_upgrade.is_none() => actions.push(Action::SendUpgrade),
            _ => {}
        }
        let slots = if self.concurrent_renewals { 2 } else { 1 };
        for (slot, renewal) in state.renewals[..slots].iter().enumerate() {
            match renewal {
                None => actions.push(Action::BeginRenewal(slot)),
                Some(_) => actions.extend([
                    Action::AdvanceRenewal(slot),
                    Action::AnswerFromFrozenLeader(slot),
                    Action::FindKeyInList(slot),
                    Action::FailRenewal(slot),
                ]),
            }
            if self.falls_back {
                actions.extend([Action::KeepLease(slot), Action::RenewEarlier(slot)]);
            }
        }
    }
}

impl stateright::Model for Model {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![if self.starts_held { State::holding() } else { State::opened() }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        self.cluster_actions(state, actions);
        if state.claim != Claim::Released {
            self.client_actions(state, actions);
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let rule = self.rule;
        let mut next = *state;
        match action {
            Action::Tick => next.tick(),
            Action::Elect => next.cluster.elect(self.freezes),
            Action::Expire(id) => next.cluster.revoke(id),
            Action::SendRequest => next.sent_requests[usize::from(state.current.id)] = true,
            Action::ApplyRequest(id) => claim::apply_request(&mut next, id)?,
            Action::AdvanceClaim => claim::advance(rule, &mut next)?,
            Action::ApplyMove(id) => claim::apply_move(rule, &mut next, id)?,
            Action::SendUpgrade => claim::send_upgrade(&mut next)?,
            Action::ApplyUpgrade => claim::apply_upgrade(rule, &mut next)?,
            Action::Release => claim::release(rule, &mut next),
            Action::BeginRenewal(slot) => renewal::begin(rule, &mut next, slot),
            Action::AdvanceRenewal(slot) => renewal::advance(rule, &mut next, slot)?,
            Action::AnswerFromFrozenLeader(slot) => renewal::answer_from_frozen_leader(rule, &mut next, slot)?,
            Action::FindKeyInList(slot) => renewal::find_key_in_list(&mut next, slot)?,
            Action::KeepLease(slot) => renewal::keep_lease(rule, &mut next, slot)?,
            Action::RenewEarlier(slot) => renewal::renew_earlier(&mut next, slot)?,
            Action::FailRenewal(slot) => renewal::fail(&mut next, slot)?,
            Action::GiveUpLease => renewal::give_up(rule, &mut next)?,
        }
        // The slots are interchangeable, so one order is enough. Empty ones go last.
        next.renewals.sort_unstable_by(|a, b| b.cmp(a));
        Some(next)
    }

    /// No guard is valid again once the session's deadline has passed.
    fn within_boundary(&self, state: &State) -> bool {
        state.valid_for > 0 || state.claim == Claim::Released
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("a valid guard has its key", |_, state: &State| {
                !state.has_valid_guard() || state.has_granted_key()
            }),
            Property::always("a released key stays deleted", |_, state: &State| {
                state.claim != Claim::Released || state.cluster.key.is_none()
            }),
            Property::sometimes("a holder survives two frozen leaders", |_, state: &State| survives_twice(state)),
            Property::sometimes("a holder survives giving up a lease", |_, state: &State| survives_giving_up(state)),
        ]
    }
}

/// True if a guard has just been renewed on a third lease, although frozen leaders can revoke the first two.
fn survives_twice(state: &State) -> bool {
    is_just_renewed(state) && state.current.id == 2 && is_exposed(state, 0) && is_exposed(state, 1)
}

/// True if a guard has just been renewed on the second lease of one term, although a frozen leader can revoke the
/// session's first lease.
fn survives_giving_up(state: &State) -> bool {
    let was_replaced_in_its_term = state.sent_moves[1] && state.current == Lease { id: 2, term: 1 };
    is_just_renewed(state) && was_replaced_in_its_term && is_exposed(state, 0)
}

fn is_just_renewed(state: &State) -> bool {
    state.has_valid_guard() && state.valid_for == TTL
}

/// True if the lease has expired, and a frozen leader knows it.
fn is_exposed(state: &State, id: LeaseId) -> bool {
    state.cluster.is_known_to_frozen_leader(id) && state.cluster.has_expired(id)
}
