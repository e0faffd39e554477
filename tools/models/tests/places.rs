//! Checks the membership model exhaustively. A search ends at a counterexample or when all states are visited.

use std::time::Instant;

use quorum_model::places::{Model, Rule};
use stateright::{Checker, HasDiscoveries, Model as _};

const SEATS: &str = "no realm has more seats than members";
const ONE: &str = "only one realm is opened unless data is lost";
const JOINS: &str = "a member joins";
const OPENS: &str = "a quorum is opened";

/// Three new members, one of which may miss the formation.
const NEW: Model =
    Model { rule: Rule::Sound, members: 3, founders: 0, sees: 3, tries: &[2, 1], losses: 0, lasting: true };
/// Five members, two of which missed the formation.
const FORMED: Model = Model { members: 5, founders: 3, tries: &[1, 1], losses: 1, ..NEW };

/// Returns the discovered properties. The search stops at the first violation.
fn search(what: &str, model: Model) -> Vec<&'static str> {
    let started = Instant::now();
    let wrong = HasDiscoveries::AnyOf([SEATS, ONE].into());
    let checker = model.checker().threads(2).finish_when(wrong).spawn_bfs().join();
    println!(
        "{what}: {} states ({} steps, depth {}) in {:.1?}",
        checker.unique_state_count(),
        checker.state_count(),
        checker.max_depth(),
        started.elapsed()
    );
    checker.discoveries().into_keys().collect()
}

/// Asserts that the rule holds, and that the search reached a join and an opening.
fn holds(what: &str, model: Model) {
    let mut found = search(what, model);
    found.sort_unstable();
    assert_eq!(found, [JOINS, OPENS], "{what}");
}

#[test]
fn clients_with_different_views_form_one_quorum() {
    holds("forming", NEW);
}

#[test]
fn no_seat_is_reassigned_after_data_loss() {
    holds("forming again", Model { losses: 1, lasting: false, ..NEW });
}

#[test]
fn late_joins_and_data_loss_add_no_seats() {
    holds("joining", FORMED);
}

#[test]
fn incorrect_joining_rules_are_refuted() {
    for rule in Rule::WRONG_OF_JOINING {
        // Exceeding the seats takes two concurrent newcomers and one returning member.
        let sees = if matches!(rule, Rule::JoinsUnasked | Rule::PlacesAreGivenAgain) { 4 } else { FORMED.sees };
        let found = search(&format!("{rule:?}"), Model { rule, sees, ..FORMED });
        assert!(found.contains(&SEATS), "no counterexample for {rule:?}");
    }
}

#[test]
fn incorrect_formation_rules_are_refuted() {
    for rule in Rule::WRONG_OF_FORMING {
        let found = search(&format!("{rule:?}"), Model { rule, ..NEW });
        assert!(found.contains(&ONE), "no counterexample for {rule:?}");
    }
}
