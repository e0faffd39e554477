//! Checks the model of etcd's grant exhaustively.

use quorum_model::etcd_grant::{Model, Rule};
use stateright::{Checker, HasDiscoveries, Model as _};

const EXCLUDES: &str = "a valid guard keeps all others out";
const PROGRESSES: &str = "no refusal is older than the watch";
const STALE: &str = "a stale member grants";
const RENEWED: &str = "a guard outlasts the first TTL";

/// Returns the discovered properties, sorted. The search stops at the first violation.
fn search(rule: Rule) -> Vec<&'static str> {
    let wrong = HasDiscoveries::AnyOf([EXCLUDES, PROGRESSES].into());
    // Two TTLs are enough to renew, revoke and see the block end.
    let checker = Model { rule, ticks: 6 }.checker().finish_when(wrong).spawn_bfs().join();
    println!("{rule:?}: {} states", checker.unique_state_count());
    let mut found: Vec<_> = checker.discoveries().into_keys().collect();
    found.sort_unstable();
    found
}

#[test]
fn serializable_grant_is_safe_with_a_stale_member() {
    assert_eq!(search(Rule::Sound), [RENEWED, STALE]);
}

#[test]
fn unsafe_rules_are_refuted() {
    for rule in Rule::UNSAFE {
        assert!(search(rule).contains(&EXCLUDES), "no counterexample for {rule:?}");
    }
}

#[test]
fn serializable_refusal_misleads_the_waiter() {
    assert!(search(Rule::TrustsRefusal).contains(&PROGRESSES));
}
