//! [`FormingState`]: the state of a quorum, derived from its reachable members.

use super::record::{Decision, Record};
use super::seat_map::SeatMap;
use crate::types::Realm;

/// The state of a quorum, derived from its reachable members.
///
/// | `active` | `next` | state |
/// |---|---|---|
/// | `None` | `None` | Unusable until more members respond, or an operator starts a new realm. |
/// | `None` | `Some` | Usable once the decision is made. |
/// | `Some` | `Some` | Usable, and the decision will seat more members. |
/// | `Some` | `None` | Usable, with nothing to decide. |
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct FormingState {
    /// The active seat map: a majority of all members is reachable and has a seat in it.
    pub(super) active: Option<SeatMap>,
    /// The next decision needed to form the quorum or to seat more members.
    pub(super) next: Option<Next>,
}

/// The next decision of a quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Next {
    /// The reachable members form the quorum of this generation. A majority of all members decides.
    Form(u64),
    /// These members join the quorum. A majority of the founders decides, so that any two decisions share a
    /// founder. A member that has no seat yet, or may have lost it, does not vote.
    Join { seat_map: SeatMap, joining: Vec<Realm> },
}

/// A reachable member: the realm of its data, and its record.
pub(super) type MemberRecord<'a> = (&'a Realm, &'a Record);

/// Number of members that are a majority of `members`.
pub(super) fn majority(members: usize) -> usize {
    members / 2 + 1
}

impl FormingState {
    /// Derives the state from the `reachable` members, out of `members`. `is_durable` means that tokens are
    /// guaranteed to survive a crash; data loss is then exceptional, and an operator must decide.
    pub(super) fn of(members: usize, reachable: &[MemberRecord<'_>], is_durable: bool) -> FormingState {
        let survey = Survey { reachable, majority: majority(members), is_durable };
        let seat_maps = seat_maps(reachable);
        let Some(&latest) = seat_maps.first() else {
            return FormingState { active: None, next: survey.form() };
        };
        let active = seat_maps.iter().copied().find(|seat_map| survey.is_active(seat_map));
        FormingState { active: active.cloned(), next: survey.next_for(active.unwrap_or(latest)) }
    }
}

/// The reachable members, and what they can decide.
struct Survey<'a> {
    reachable: &'a [MemberRecord<'a>],
    /// A majority of all members, reachable or not.
    majority: usize,
    is_durable: bool,
}

impl Survey<'_> {
    fn seated(&self, seat_map: &SeatMap) -> usize {
        self.reachable.iter().filter(|(member, _)| seat_map.has(member)).count()
    }

    fn is_active(&self, seat_map: &SeatMap) -> bool {
        self.seated(seat_map) >= self.majority
    }

    fn can_founders_decide(&self, seat_map: &SeatMap) -> bool {
        let founders = self.reachable.iter().filter(|(member, _)| seat_map.is_founder(member)).count();
        seat_map.is_decided_by(founders)
    }

    /// The next decision for an existing quorum: to seat more members, or to replace it.
    fn next_for(&self, seat_map: &SeatMap) -> Option<Next> {
        let newcomers = self.newcomers(seat_map);
        let joining: Vec<_> = newcomers.iter().take(seat_map.free()).cloned().collect();
        let would_be_active = self.seated(seat_map) + joining.len() >= self.majority;
        if !joining.is_empty() && self.can_founders_decide(seat_map) && would_be_active {
            return Some(Next::Join { seat_map: seat_map.clone(), joining });
        }
        // Only an operator replaces a durable quorum.
        if self.is_durable {
            return None;
        }
        // Members without persistence lose their seats at each restart, and these losses must not accumulate.
        let lacks_seats = newcomers.len() > seat_map.free();
        if !self.is_active(seat_map) || lacks_seats { self.form() } else { None }
    }

    /// The members that could take a free seat.
    fn newcomers(&self, seat_map: &SeatMap) -> Vec<Realm> {
        let mut newcomers = Vec::new();
        for &(member, record) in self.reachable {
            // A member of another quorum of this generation, or of a later one, cannot join.
            if !seat_map.has(member) && record.generation() < seat_map.generation {
                newcomers.push(member.clone());
            }
        }
        newcomers
    }

    /// The decision to form a quorum of the next generation, if enough members are reachable.
    fn form(&self) -> Option<Next> {
        if self.reachable.len() < self.majority {
            return None;
        }
        let mut latest = 0;
        for (_, record) in self.reachable {
            latest = latest.max(record.generation());
            let Some((_, accepted)) = &record.forming.accepted else { continue };
            // An accepted seat map whose founders have since lost their data would be proposed forever, because no
            // reachable member learns it. Skip its generation.
            let may_stand = self.is_active(accepted) || self.can_founders_decide(accepted);
            if !self.is_durable && !may_stand {
                latest = latest.max(accepted.generation);
            }
        }
        Some(Next::Form(latest + 1))
    }
}

/// The seat maps that members have learned: the latest of each quorum, and the latest quorum first.
fn seat_maps<'a>(reachable: &[MemberRecord<'a>]) -> Vec<&'a SeatMap> {
    let mut seat_maps: Vec<&SeatMap> = reachable.iter().filter_map(|(_, record)| record.seat_map.as_ref()).collect();
    seat_maps.sort_by(|a, b| b.age(a).then_with(|| a.realm.as_str().cmp(b.realm.as_str())));
    let mut seen: Vec<&Realm> = Vec::new();
    seat_maps.retain(|seat_map| {
        let is_first = !seen.contains(&&seat_map.realm);
        seen.push(&seat_map.realm);
        is_first
    });
    seat_maps
}

impl Next {
    /// The seat map to propose after these members have promised. A seat map that may already have been
    /// decided is proposed again.
    pub(super) fn seat_map(&self, members: usize, promised: &[MemberRecord<'_>]) -> SeatMap {
        match self {
            Next::Form(generation) => match accepted(promised, |record| &record.forming) {
                Some(seat_map) if seat_map.generation >= *generation => seat_map.clone(),
                _ => {
                    let founders = promised.iter().map(|(member, _)| (*member).clone()).collect();
                    SeatMap::formed(*generation, members, founders)
                }
            },
            Next::Join { seat_map, joining } => {
                let latest = accepted(promised, |record| &record.joining).unwrap_or(seat_map);
                latest.joined_by(joining)
            }
        }
    }

    /// True if this member votes in the decision.
    pub(super) fn asks(&self, member: &Realm) -> bool {
        match self {
            Next::Form(_) => true,
            Next::Join { seat_map, .. } => seat_map.is_founder(member),
        }
    }

    /// A member's acceptor state for the decision; `None` if it no longer takes part.
    pub(super) fn part<'r>(&self, record: &'r mut Record) -> Option<&'r mut Decision> {
        match self {
            Next::Form(generation) => record.forming(*generation),
            Next::Join { seat_map, .. } => record.joining(seat_map),
        }
    }

    /// True if `by` votes are enough to decide.
    pub(super) fn is_decided_by(&self, members: usize, by: usize) -> bool {
        match self {
            Next::Form(_) => by >= majority(members),
            Next::Join { seat_map, .. } => seat_map.is_decided_by(by),
        }
    }
}

/// The seat map that was accepted last, by the order of proposals.
fn accepted<'a>(members: &[MemberRecord<'a>], of: impl Fn(&'a Record) -> &'a Decision) -> Option<&'a SeatMap> {
    let accepted = members.iter().filter_map(|(_, record)| of(record).accepted.as_ref());
    accepted.max_by(|(a, _), (b, _)| a.cmp(b)).map(|(_, seat_map)| seat_map)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Realm;

    /// The record of a member that accepted this seat map but never learned it.
    fn accepted(seat_map: &SeatMap) -> Record {
        let mut record = Record::default();
        let proposal = Record::propose(std::iter::once(&record));
        let part = record.forming(seat_map.generation).expect("the acceptor state");
        assert!(part.promise(&proposal) && part.accept(&proposal, seat_map));
        record
    }

    fn next<const N: usize>(seat_map: &SeatMap, reachable: [&str; N], is_durable: bool) -> Option<Next> {
        let (members, record) = (reachable.map(Realm::new), accepted(seat_map));
        let reachable: Vec<_> = members.iter().map(|member| (member, &record)).collect();
        FormingState::of(seat_map.of, &reachable, is_durable).next
    }

    #[test]
    fn data_loss_after_acceptance_forms_the_next_quorum() {
        let seat_map = SeatMap::formed(2, 3, vec![Realm::new("a"), Realm::new("b")]);
        assert_eq!(next(&seat_map, ["x", "y", "z"], false), Some(Next::Form(3)));
        assert_eq!(next(&seat_map, ["a", "y", "z"], false), Some(Next::Form(3)));
    }

    #[test]
    fn viable_accepted_seat_map_is_proposed_again() {
        let seat_map = SeatMap::formed(2, 3, vec![Realm::new("a"), Realm::new("b")]);
        assert_eq!(next(&seat_map, ["a", "b", "z"], false), Some(Next::Form(1)));
        // A majority of its founders can let the others join.
        let five = SeatMap::formed(1, 5, ["a", "b", "c"].map(Realm::new).to_vec());
        assert_eq!(next(&five, ["a", "b", "z"], false), Some(Next::Form(1)));
        // With durable members, it may have been decided, whichever members are reachable.
        assert_eq!(next(&seat_map, ["x", "y", "z"], true), Some(Next::Form(1)));
    }
}
