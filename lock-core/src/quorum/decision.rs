//! Assigns seats by running Paxos over the members' records.
//!
//! A round has three steps: a majority *promises* to ignore earlier proposals, a majority *accepts* a seat map, and
//! the seated members *learn* it. A seat map is decided once a majority has accepted it. A proposer adopts the latest
//! seat map that its promising majority has accepted, so a later round cannot undo a decision.
//!
//! There are two kinds of decision. A majority of all members decides the *founders*, which take their seats at first
//! use. A majority of the founders decides each join, because a newcomer could vote for its own seat and then forget
//! it.

use std::sync::Arc;
use std::time::Duration;

use super::call::random_between;
use super::forming::{FormingState, Next};
use super::reachable::{Change, ReachableMember};
use super::record::Record;
use super::seat_map::SeatMap;
use crate::support::erased::TaskSet;

/// Maximum number of rounds before the caller continues without a decision.
const MAX_ROUNDS: u32 = 12;

/// Why the membership is refreshed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Trigger {
    /// The quorum is being opened, or an excluded member is retried. An active quorum is kept.
    Routine,
    /// The members have started new realms, so they must form a new quorum.
    NewRealm,
}

/// The reachable members after all possible decisions, and the resulting state of the quorum.
pub(super) struct Decided {
    pub(super) reachable: Vec<ReachableMember>,
    pub(super) state: FormingState,
}

/// Makes the membership decisions for a quorum of this size.
#[derive(Clone, Copy)]
pub(super) struct Decisions {
    pub(super) members: usize,
    /// True if tokens are guaranteed to survive a crash.
    pub(super) is_durable: bool,
}

impl Decisions {
    /// Makes every pending decision that is currently possible.
    pub(super) async fn decide_all(&self, mut reachable: Vec<ReachableMember>, trigger: Trigger) -> Decided {
        let initial_generation = latest_generation(&reachable);
        for round in 0..MAX_ROUNDS {
            let mut state = self.classify(&reachable);
            let has_new_quorum = state.active.as_ref().is_some_and(|seat_map| seat_map.generation > initial_generation);
            if trigger == Trigger::NewRealm && !has_new_quorum {
                let generation = latest_generation(&reachable) + 1;
                state = FormingState { active: None, next: Some(Next::Form(generation)) };
            }
            let Some(next) = state.next.clone() else {
                // A member may have missed the last decision.
                if let Some(seat_map) = &state.active {
                    self.distribute(&mut reachable, seat_map).await;
                }
                return Decided { reachable, state };
            };
            if let Some(seat_map) = self.decide(&mut reachable, &next).await {
                self.distribute(&mut reachable, &seat_map).await;
                continue;
            }
            // The quorum is usable, so leave the decision to the competing clients.
            if state.active.is_some() && round >= 2 {
                break;
            }
            // A random pause keeps two proposers from outbidding each other in every round.
            let longest = Duration::from_millis(10) * (round + 1);
            tokio::time::sleep(random_between(Duration::from_millis(1), longest)).await;
            reachable = refreshed(reachable).await;
        }
        let state = self.classify(&reachable);
        Decided { reachable, state }
    }

    fn classify(&self, reachable: &[ReachableMember]) -> FormingState {
        if seat_maps(reachable).any(|seat_map| seat_map.of != self.members) {
            return FormingState::default();
        }
        let members: Vec<_> = reachable.iter().map(|member| (member.realm(), &member.record)).collect();
        FormingState::of(self.members, &members, self.is_durable)
    }

    /// Runs one Paxos round: a majority promises, then accepts. Returns `None` if it does not.
    async fn decide(&self, reachable: &mut Vec<ReachableMember>, next: &Next) -> Option<SeatMap> {
        let proposal = Record::propose(reachable.iter().map(|member| &member.record));
        let asked: Vec<_> =
            reachable.iter().filter(|member| next.asks(member.realm())).map(|member| member.at).collect();
        let promise = {
            let next = next.clone();
            let proposal = proposal.clone();
            move |record: &mut Record| next.part(record).is_some_and(|part| part.promise(&proposal))
        };
        let promised = change_records(reachable, &asked, Arc::new(promise)).await;
        if !next.is_decided_by(self.members, promised.len()) {
            return None;
        }

        // Choose the seat map only now: the promises have revealed what these members accepted earlier.
        let promising: Vec<_> = reachable
            .iter()
            .filter(|member| promised.contains(&member.at))
            .map(|member| (member.realm(), &member.record))
            .collect();
        debug_assert_eq!(promising.len(), promised.len(), "each promise reveals one record");
        let seat_map = next.seat_map(self.members, &promising);
        let accept = {
            let next = next.clone();
            let seat_map = seat_map.clone();
            move |record: &mut Record| next.part(record).is_some_and(|part| part.accept(&proposal, &seat_map))
        };
        let accepted = change_records(reachable, &promised, Arc::new(accept)).await;
        if !next.is_decided_by(self.members, accepted.len()) {
            return None;
        }
        Some(seat_map)
    }

    /// Distributes this seat map to the members that have a seat in it.
    async fn distribute(&self, reachable: &mut Vec<ReachableMember>, seat_map: &SeatMap) {
        let seated: Vec<_> =
            reachable.iter().filter(|member| seat_map.has(member.realm())).map(|member| member.at).collect();
        let seat_map = seat_map.clone();
        let learn = move |record: &mut Record| {
            record.learn(&seat_map);
            true
        };
        change_records(reachable, &seated, Arc::new(learn)).await;
    }
}

/// The seat maps that these members have learned.
pub(super) fn seat_maps(reachable: &[ReachableMember]) -> impl Iterator<Item = &SeatMap> {
    reachable.iter().filter_map(|member| member.record.seat_map.as_ref())
}

/// The latest generation that any of these members belongs to; 0 for none.
fn latest_generation(reachable: &[ReachableMember]) -> u64 {
    reachable.iter().map(|member| member.record.generation()).max().unwrap_or(0)
}

/// Changes the records of the members with these indices, and updates them in `reachable`. Returns the indices at
/// which the change was made.
///
/// # Cancel safety
///
/// The members that have not answered are missing from `reachable` if the future is dropped.
async fn change_records(reachable: &mut Vec<ReachableMember>, which: &[usize], change: Arc<Change>) -> Vec<usize> {
    let (asked, others): (Vec<_>, Vec<_>) = reachable.drain(..).partition(|member| which.contains(&member.at));
    *reachable = others;
    let mut changing = TaskSet::default();
    for member in asked {
        let change = change.clone();
        changing.spawn(async move {
            let mut changed = member.clone();
            let made = changed.change(&*change).await;
            (changed, made)
        });
    }
    let mut done = Vec::new();
    while let Some(answer) = changing.join_next().await {
        let Ok((member, made)) = answer else { continue };
        match made {
            Ok(true) => done.push(member.at),
            Ok(false) => {}
            Err(error) => {
                tracing::debug!(target: "leasehold", store = "quorum", member = member.at + 1, %error, "a member did not take part in a decision");
            }
        }
        reachable.push(member);
    }
    reachable.sort_by_key(|member| member.at);
    done
}

/// Reads the records again. A member that does not answer keeps its last known record.
async fn refreshed(reachable: Vec<ReachableMember>) -> Vec<ReachableMember> {
    let mut asking = TaskSet::default();
    for member in reachable {
        asking.spawn(async move { ReachableMember::ask(member.at, member.store.clone()).await.unwrap_or(member) });
    }
    let mut all = Vec::new();
    while let Some(answer) = asking.join_next().await {
        let Ok(member) = answer else { continue };
        all.push(member);
    }
    all.sort_by_key(|member| member.at);
    all
}
