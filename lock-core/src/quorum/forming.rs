//! [`FormingState`]: the state of a quorum, derived from its reachable members.

use super::record::{Decision, Record};
use super::seat_map::SeatMap;
use crate::erased;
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
        let enough = majority(members);
        let seat_maps = seat_maps(reachable);
        let seated = |seat_map: &SeatMap| reachable.iter().filter(|(member, _)| seat_map.has(member)).count();
        let founders = |seat_map: &SeatMap| reachable.iter().filter(|(member, _)| seat_map.is_founder(member)).count();

        let mut latest = 0;
        for (_, record) in reachable {
            latest = latest.max(record.generation());
            // An accepted seat map whose founders have since lost their data would be proposed forever, because no
            // reachable member learns it. Skip its generation.
            if let Some((_, accepted)) = &record.forming.accepted {
                let may_stand = seated(accepted) >= enough || accepted.is_decided_by(founders(accepted));
                if !is_durable && !may_stand {
                    latest = latest.max(accepted.generation);
                }
            }
        }
        let form = || {
            if reachable.len() < enough {
                return None;
            }
            Some(Next::Form(latest + 1))
        };

        let active = seat_maps.iter().find(|seat_map| seated(seat_map) >= enough).copied();
        let Some(seat_map) = active.or_else(|| seat_maps.first().copied()) else {
            return FormingState { active: None, next: form() };
        };
        // A member of another quorum of this generation, or of a later one, cannot join.
        let newcomers: Vec<_> = reachable
            .iter()
            .filter(|(member, record)| !seat_map.has(member) && record.generation() < seat_map.generation)
            .map(|(member, _)| (*member).clone())
            .collect();
        let joining: Vec<_> = newcomers.iter().take(seat_map.free()).cloned().collect();
        let joins = !joining.is_empty()
            && seat_map.is_decided_by(founders(seat_map))
            && seated(seat_map) + joining.len() >= enough;
        let next = if joins {
            Some(Next::Join { seat_map: seat_map.clone(), joining })
        } else if !is_durable && (active.is_none() || newcomers.len() > seat_map.free()) {
            // Members without persistence lose their seats at each restart, and these losses must
            // not accumulate.
            form()
        } else {
            None
        };
        FormingState { active: active.cloned(), next }
    }
}

/// The seat maps that members have learned: the latest of each quorum, and the latest quorum first.
fn seat_maps<'a>(reachable: &[MemberRecord<'a>]) -> Vec<&'a SeatMap> {
    let mut seat_maps: Vec<&SeatMap> = reachable.iter().filter_map(|(_, record)| record.seat_map.as_ref()).collect();
    erased::sort_by(&mut seat_maps, |a, b| b.age(a).then_with(|| a.realm.as_str().cmp(b.realm.as_str())));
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
