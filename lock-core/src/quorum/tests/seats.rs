//! Competing clients agree on one seat map, which never has more seats than members.

use std::sync::Arc;

use super::seat_map;
use crate::client::testing::{Call, Disturbance, Faulty};
use crate::contract::RecordStore;
use crate::memory::MemoryStore;
use crate::quorum::decision::{Decisions, Trigger};
use crate::quorum::forming::{FormingState, Next};
use crate::quorum::reachable::ReachableMember;
use crate::quorum::record::{Proposal, Record};
use crate::quorum::seat_map::SeatMap;
use crate::types::Realm;

/// An earlier and a later proposal.
fn proposals() -> [Proposal; 2] {
    let mut record = Record::default();
    [(); 2].map(|()| {
        let proposal = Record::propose([&record].into_iter());
        assert!(record.forming.promise(&proposal));
        proposal
    })
}

fn knowing(seat_map: &SeatMap) -> Record {
    Record { seat_map: Some(seat_map.clone()), ..Record::default() }
}

#[test]
fn promise_excludes_earlier_proposals() {
    let [earlier, later] = proposals();
    let mut decision = Record::default().forming;
    assert!(decision.promise(&later));
    assert!(!decision.promise(&earlier));
    assert!(!decision.accept(&earlier, &seat_map(1, 3, &["a", "b"])));
    assert_eq!(decision.accepted, None);
}

#[test]
fn proposer_adopts_the_latest_accepted_seat_map() {
    let [earlier, later] = proposals();
    let [a, b, c, d, e] = ["a", "b", "c", "d", "e"].map(Realm::new);
    let formed = seat_map(1, 3, &["a", "b"]);
    let outbid = formed.joined_by(&[c]);
    let latest = formed.joined_by(&[d]);
    for next in [Next::Form(1), Next::Join { seat_map: formed, joining: vec![e] }] {
        let mut records = [Record::default(), Record::default()];
        assert!(next.part(&mut records[0]).unwrap().accept(&earlier, &outbid));
        assert!(next.part(&mut records[1]).unwrap().accept(&later, &latest));
        assert_eq!(next.seat_map(3, &[(&a, &records[0]), (&b, &records[1])]), latest, "{next:?}");
        assert_eq!(next.seat_map(3, &[(&b, &records[1]), (&a, &records[0])]), latest, "{next:?}");
    }
}

#[test]
fn only_a_majority_of_the_founders_gives_away_a_seat() {
    let joined = Realm::new("e");
    let seat_map = seat_map(1, 7, &["a", "b", "c", "d"]).joined_by(std::slice::from_ref(&joined));
    let next = Next::Join { seat_map, joining: vec![Realm::new("f")] };
    assert!(next.asks(&Realm::new("a")));
    assert!(!next.asks(&joined));
    assert_eq!([2, 3].map(|founders| next.is_decided_by(7, founders)), [false, true]);
}

#[test]
fn member_takes_no_part_in_an_earlier_or_rival_quorum() {
    let formed = seat_map(2, 3, &["a", "b"]);
    let current = formed.joined_by(&[Realm::new("c")]);
    let mut record = knowing(&current);
    assert!(record.forming(2).is_none());
    for generation in [1, 2] {
        assert!(record.joining(&seat_map(generation, 3, &["a", "b"])).is_none(), "generation {generation}");
    }
    record.learn(&formed);
    assert_eq!(record.seat_map, Some(current));
}

#[test]
fn accepted_seat_is_remembered_for_as_long_as_its_quorum() {
    let [proposal, _] = proposals();
    let formed = seat_map(1, 3, &["a", "b"]);
    let joined = formed.joined_by(&[Realm::new("c")]);
    let mut record = Record::default();
    assert!(record.joining(&formed).unwrap().accept(&proposal, &joined));
    record.learn(&joined);
    assert!(record.joining.accepted.is_some());
    record.learn(&seat_map(2, 3, &["a", "b"]));
    assert_eq!(record.joining.accepted, None);
}

#[test]
fn member_of_a_rival_quorum_gets_no_seat() {
    let [a, b, c] = ["a", "b", "c"].map(Realm::new);
    let ours = knowing(&seat_map(1, 3, &["a", "b"]));
    let rival = knowing(&seat_map(1, 3, &["c", "d"]));
    assert_eq!(FormingState::of(3, &[(&a, &ours), (&b, &ours), (&c, &rival)], true).next, None);
}

#[tokio::test(start_paused = true)]
async fn seat_map_that_only_a_minority_accepted_is_not_used() {
    let mut reachable = Vec::new();
    for at in 0..3 {
        let store = Faulty::new(Arc::new(MemoryStore::new()));
        reachable.push(ReachableMember::ask(at, store.clone()).await.unwrap());
        if at > 0 {
            // It fails after its promise.
            store.script(Call::Record, [Disturbance::Pass]);
            store.always(Call::Record, Disturbance::Fail);
        }
    }
    let decided = Decisions { members: 3, is_durable: true }.decide_all(reachable, Trigger::Routine).await;
    assert_eq!(decided.state.active, None);
}

#[tokio::test(start_paused = true)]
async fn promise_depends_on_the_stored_record_and_its_realm() {
    let [earlier, later] = proposals();
    let store = Arc::new(MemoryStore::new());
    let mut slow = ReachableMember::ask(0, store.clone()).await.unwrap();
    let mut fast = slow.clone();
    let mut slowest = slow.clone();
    let promise_earlier = move |record: &mut Record| record.forming.promise(&earlier);
    assert!(fast.change(&move |record: &mut Record| record.forming.promise(&later)).await.unwrap());
    assert!(!slow.change(&promise_earlier).await.unwrap());
    store.forget();
    slowest.change(&promise_earlier).await.unwrap_err();
    assert_eq!(store.read_record().await.unwrap().text, None);
}
