//! Assigns seats by running Paxos over the members' records.

use std::time::Duration;

use tokio::task::JoinSet;

use super::call::random_between;
use super::forming::{FormingState, Next};
use super::reachable::ReachableMember;
use super::record::Record;
use super::seat_map::SeatMap;

/// Maximum number of rounds before the caller continues without a decision.
const MAX_ROUNDS: u32 = 12;

/// Makes the membership decisions for a quorum of this size.
#[derive(Clone, Copy)]
pub(super) struct Decisions {
    pub(super) members: usize,
    /// True if tokens are guaranteed to survive a crash.
    pub(super) is_durable: bool,
}

impl Decisions {
    /// Makes every pending decision that is currently possible. Returns the members and the resulting quorum
    /// state.
    pub(super) async fn decide_all(
        &self,
        mut reachable: Vec<ReachableMember>,
        has_new_realm: bool,
    ) -> (Vec<ReachableMember>, FormingState) {
        let latest = |reachable: &[ReachableMember]| {
            reachable.iter().map(|member| member.record.generation()).max().unwrap_or(0)
        };
        let before = latest(&reachable);
        for round in 0..MAX_ROUNDS {
            let mut state = self.classify(&reachable);
            if has_new_realm && state.active.as_ref().is_none_or(|seat_map| seat_map.generation <= before) {
                state = FormingState { active: None, next: Some(Next::Form(latest(&reachable) + 1)) };
            }
            let Some(next) = state.next.clone() else {
                reachable = match &state.active {
                    Some(seat_map) => self.distribute(reachable, seat_map).await,
                    None => reachable,
                };
                return (reachable, state);
            };
            let seat_map;
            (reachable, seat_map) = self.decide(reachable, &next).await;
            match seat_map {
                Some(seat_map) => reachable = self.distribute(reachable, &seat_map).await,
                // The quorum is usable, so leave the decision to the competing clients.
                None if state.active.is_some() && round >= 2 => break,
                None => {
                    let longest = Duration::from_millis(10) * (round + 1);
                    tokio::time::sleep(random_between(Duration::from_millis(1), longest)).await;
                    reachable = refreshed(reachable).await;
                }
            }
        }
        let state = self.classify(&reachable);
        (reachable, state)
    }

    fn classify(&self, reachable: &[ReachableMember]) -> FormingState {
        if seat_maps(reachable).any(|seat_map| seat_map.of != self.members) {
            return FormingState::default();
        }
        let members: Vec<_> = reachable.iter().map(|member| (member.realm(), &member.record)).collect();
        FormingState::of(self.members, &members, self.is_durable)
    }

    /// Runs one Paxos round: a majority promises, then accepts. Returns `None` if it does not.
    async fn decide(&self, reachable: Vec<ReachableMember>, next: &Next) -> (Vec<ReachableMember>, Option<SeatMap>) {
        let proposal = Record::propose(reachable.iter().map(|member| &member.record));
        let asked: Vec<_> =
            reachable.iter().filter(|member| next.asks(member.realm())).map(|member| member.at).collect();
        let (reachable, promised) = {
            let (next, proposal) = (next.clone(), proposal.clone());
            changed(reachable, &asked, move |record| next.part(record).is_some_and(|part| part.promise(&proposal)))
                .await
        };
        if !next.is_decided_by(self.members, promised.len()) {
            return (reachable, None);
        }
        let promising = reachable.iter().filter(|member| promised.contains(&member.at));
        let promising: Vec<_> = promising.map(|member| (member.realm(), &member.record)).collect();
        let seat_map = next.seat_map(self.members, &promising);
        let (reachable, accepted) = {
            let (next, seat_map) = (next.clone(), seat_map.clone());
            let accept =
                move |record: &mut Record| next.part(record).is_some_and(|part| part.accept(&proposal, &seat_map));
            changed(reachable, &promised, accept).await
        };
        let decided = next.is_decided_by(self.members, accepted.len());
        (reachable, decided.then_some(seat_map))
    }

    /// Distributes this seat map to the members that have a seat in it.
    async fn distribute(&self, reachable: Vec<ReachableMember>, seat_map: &SeatMap) -> Vec<ReachableMember> {
        let seated: Vec<_> =
            reachable.iter().filter(|member| seat_map.has(member.realm())).map(|member| member.at).collect();
        let seat_map = seat_map.clone();
        let learn = move |record: &mut Record| {
            record.learn(&seat_map);
            true
        };
        changed(reachable, &seated, learn).await.0
    }
}

/// The seat maps that these members have learned.
pub(super) fn seat_maps(reachable: &[ReachableMember]) -> impl Iterator<Item = &SeatMap> {
    reachable.iter().filter_map(|member| member.record.seat_map.as_ref())
}

/// Changes the records of the members with these indices. Returns all members, and the indices at
/// which the change was made.
async fn changed(
    reachable: Vec<ReachableMember>,
    which: &[usize],
    change: impl Fn(&mut Record) -> bool + Clone + Send + Sync + 'static,
) -> (Vec<ReachableMember>, Vec<usize>) {
    let (asked, mut all): (Vec<_>, Vec<_>) = reachable.into_iter().partition(|member| which.contains(&member.at));
    let mut changing = JoinSet::new();
    for member in asked {
        let change = change.clone();
        changing.spawn(async move {
            let mut changed = member.clone();
            let made = changed.change(change).await;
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
        all.push(member);
    }
    all.sort_unstable_by_key(|member| member.at);
    (all, done)
}

/// Reads the records again. A member that does not answer keeps its last known record.
async fn refreshed(reachable: Vec<ReachableMember>) -> Vec<ReachableMember> {
    let mut asking = JoinSet::new();
    for member in reachable {
        asking.spawn(async move { ReachableMember::ask(member.at, member.store.clone()).await.unwrap_or(member) });
    }
    let mut all = Vec::new();
    while let Some(member) = asking.join_next().await {
        all.extend(member.ok());
    }
    all.sort_unstable_by_key(|member| member.at);
    all
}
