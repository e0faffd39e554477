//! Checks the token model exhaustively. A search ends at a counterexample or when all states are visited.

mod etcd_grant;
mod etcd_lease;

use std::time::Instant;

use quorum_model::{Model, Rule};
use stateright::{Checker, HasDiscoveries, Model as _};

const TOKENS: &str = "tokens are unique and rise";
const TWO: &str = "two clients hold the lock at once";

/// Two clients. Each request of the first can arrive twice, at any time. No counter can exceed the bound: there are at
/// most nine grants, and each exceeds the greatest counter by at most one.
const TWO_CLIENTS: Model = Model {
    rule: Rule::Sound,
    clients: 2,
    attempts: 1,
    copies: 2,
    asks_again: false,
    losses: 0,
    bumps: 0,
    greatest: 9,
};

/// Three clients whose requests arrive once. The bound excludes a quarter of the states, which take another half a
/// minute and contain no further discoveries.
const THREE_CLIENTS: Model = Model { clients: 3, copies: 1, greatest: 4, ..TWO_CLIENTS };

/// Returns whether each property had a discovery. The search stops at the first incorrect token.
fn search(what: &str, model: Model) -> (bool, bool) {
    let started = Instant::now();
    let wrong = HasDiscoveries::AllOf([TOKENS].into());
    let checker = model.checker().threads(2).finish_when(wrong).spawn_bfs().join();
    println!(
        "{what}: {} states ({} steps, depth {}) in {:.1?}",
        checker.unique_state_count(),
        checker.state_count(),
        checker.max_depth(),
        started.elapsed()
    );
    let found = checker.discoveries();
    (found.contains_key(TOKENS), found.contains_key(TWO))
}

/// Asserts that the rule holds. The search must reach two concurrent holders, or it would prove nothing.
fn holds(what: &str, model: Model) {
    let (wrong, two) = search(what, model);
    assert!(!wrong, "{what}: two tokens are equal, or one did not rise");
    assert!(two, "{what}: no state has two concurrent holders, so the search proves nothing");
}

#[test]
fn tokens_rise_with_duplicate_and_late_requests() {
    holds("two clients", TWO_CLIENTS);
}

#[test]
fn tokens_of_three_clients_rise() {
    holds("three clients", THREE_CLIENTS);
}

#[test]
fn tokens_rise_when_a_holder_retries() {
    holds("retry", Model { copies: 1, asks_again: true, ..TWO_CLIENTS });
}

#[test]
fn tokens_rise_when_other_names_share_the_counters() {
    holds("shared counters", Model { copies: 1, bumps: 2, ..TWO_CLIENTS });
}

#[test]
fn incorrect_rules_are_refuted() {
    for rule in Rule::WRONG {
        // This one needs a request that arrives twice; three clients alone do not show it.
        let model = if rule == Rule::GreaterCountsAcknowledge { TWO_CLIENTS } else { THREE_CLIENTS };
        let (wrong, _) = search(&format!("{rule:?}"), Model { rule, ..model });
        assert!(wrong, "no counterexample for {rule:?}");
    }
}

#[test]
fn data_loss_on_one_member_duplicates_tokens() {
    let (wrong, _) = search("a loss", Model { copies: 1, losses: 1, ..TWO_CLIENTS });
    assert!(wrong, "no counterexample although a member lost its counter");
}
