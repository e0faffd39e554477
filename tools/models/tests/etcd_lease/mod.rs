//! Checks the model of etcd's leases exhaustively.

use quorum_model::etcd_lease::{Model, Rule};
use stateright::{Checker, HasDiscoveries, Model as _};

const EXCLUDES: &str = "a valid guard has its key";
const RELEASES: &str = "a released key stays deleted";
const SURVIVES: &str = "a holder survives two frozen leaders";
const GIVES_UP: &str = "a holder survives giving up a lease";

const LATE_REQUESTS: Model =
    Model { rule: Rule::Sound, freezes: true, falls_back: false, concurrent_renewals: false, starts_held: false };

/// With late requests as well, this search would take more than a minute.
const CONCURRENT_RENEWALS: Model = Model { concurrent_renewals: true, starts_held: true, ..LATE_REQUESTS };

/// Prints the steps to each discovered property, and returns their names in alphabetical order. The search stops at the
/// first violation.
fn search(model: Model) -> Vec<&'static str> {
    let wrong = HasDiscoveries::AnyOf([EXCLUDES, RELEASES].into());
    let checker = model.checker().finish_when(wrong).spawn_bfs().join();
    println!("{:?}: {} states", checker.model(), checker.unique_state_count());
    let mut found = Vec::new();
    for (property, path) in checker.discoveries() {
        println!("  {property}: {:?}", path.into_actions());
        found.push(property);
    }
    found.sort_unstable();
    found
}

#[test]
fn moving_is_safe_with_late_requests() {
    assert_eq!(search(LATE_REQUESTS), [GIVES_UP, SURVIVES]);
}

#[test]
fn holder_survives_two_elections_with_concurrent_renewals() {
    assert_eq!(search(CONCURRENT_RENEWALS), [GIVES_UP, SURVIVES]);
}

#[test]
fn keeping_the_lease_is_unsafe_only_with_a_frozen_leader() {
    let model = Model { rule: Rule::KeepsLease, ..LATE_REQUESTS };
    assert_eq!(search(model.clone()), [EXCLUDES]);
    assert!(search(Model { freezes: false, ..model }).is_empty());
}

#[test]
fn incomplete_rules_are_refuted() {
    for rule in Rule::UNSAFE {
        assert!(search(Model { rule, ..LATE_REQUESTS }).contains(&EXCLUDES), "no counterexample for {rule:?}");
    }
}

#[test]
fn falling_back_is_unsafe_only_with_a_frozen_leader() {
    for model in [LATE_REQUESTS, CONCURRENT_RENEWALS] {
        let model = Model { falls_back: true, ..model };
        assert!(search(model.clone()).contains(&EXCLUDES));
        assert!(search(Model { freezes: false, ..model }).is_empty());
    }
}

#[test]
fn falling_back_must_reject_pending_grants() {
    let model = Model { rule: Rule::AcceptsPendingGrant, freezes: false, falls_back: true, ..CONCURRENT_RENEWALS };
    assert_eq!(search(model), [EXCLUDES]);
}

#[test]
fn giving_up_must_reject_pending_grants() {
    let model = Model { rule: Rule::GivesUpToPendingGrant, freezes: false, ..CONCURRENT_RENEWALS };
    assert_eq!(search(model), [EXCLUDES]);
}

#[test]
fn lease_ids_must_rise() {
    assert!(search(Model { rule: Rule::IgnoresLeaseOrder, ..CONCURRENT_RENEWALS }).contains(&EXCLUDES));
}

#[test]
fn released_key_returns_unless_every_lease_is_revoked() {
    assert!(search(Model { rule: Rule::ReleasesCurrentLease, ..LATE_REQUESTS }).contains(&RELEASES));
}
