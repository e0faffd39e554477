//! The guarantees of a lease that needs two stores.
//!
//! If only one store has a queue, callers of one `Locks` with different options can pass each other during the move.

use std::time::Duration;

use crate::types::{ClockKind, Expiry, Faults, Guarantees, LeaseLimits, LeaseNeeds, Offer, Offers, Shortfall};

/// Returns what both stores guarantee.
pub(super) fn of(a: &Guarantees, b: &Guarantees) -> Guarantees {
    let tokens_survive = match (a.tokens_survive, b.tokens_survive) {
        (Some(a), Some(b)) => Some(common_faults(a, b)),
        _ => None,
    };
    let expiry = match (a.expiry, b.expiry) {
        (Some(a), Some(b)) => Some(weaker_expiry(a, b)),
        _ => None,
    };
    Guarantees {
        records_survive: common_faults(a.records_survive, b.records_survive),
        tokens_survive,
        expiry,
        waiting: a.waiting.min(b.waiting),
        offers: common_offers(a.offers, b.offers),
        run_records: a.run_records && b.run_records,
        limits: LeaseLimits {
            shortest_ttl: a.limits.shortest_ttl.max(b.limits.shortest_ttl),
            longest_ttl: lower_limit(a.limits.longest_ttl, b.limits.longest_ttl),
            longest_hold: lower_limit(a.limits.longest_hold, b.limits.longest_hold),
            ends_with_process: a.limits.ends_with_process || b.limits.ends_with_process,
            stretches_hold: a.limits.stretches_hold || b.limits.stretches_hold,
        },
        upgrade_yields: a.upgrade_yields || b.upgrade_yields,
        holder_times: a.holder_times && b.holder_times,
        numeric_names: a.numeric_names || b.numeric_names,
        leases: Guarantees::NONE.leases,
    }
}

/// Returns what a program could rely on in the store `before`, and cannot in the store `after`.
pub(super) fn losses(before: &Guarantees, after: &Guarantees) -> Vec<Shortfall> {
    let limits = before.limits;
    let has_holds = before.offers.contains(Offer::Linger.into());
    let leases = LeaseNeeds {
        shortest_ttl: Some(limits.shortest_ttl.unwrap_or_default()),
        longest_ttl: Some(limits.longest_ttl.unwrap_or(Duration::MAX)),
        longest_hold: if has_holds { Some(limits.longest_hold.unwrap_or(Duration::MAX)) } else { None },
        exact_hold: has_holds && !limits.stretches_hold,
        outlives_process: !limits.ends_with_process && before.expiry != Some(Expiry::Connection),
        individual_ttl: matches!(before.expiry, Some(Expiry::Ttl(_))),
        upgrade_before_waiters: before.offers.contains(Offer::Upgrade.into()) && !before.upgrade_yields,
        holder_times: before.holder_times,
        any_name: !before.numeric_names,
    };
    // Another kind of expiry is no loss in itself.
    after.shortfalls(&Guarantees { expiry: None, leases, ..*before })
}

fn common_faults(a: Faults, b: Faults) -> Faults {
    let only_in_a = a - b;
    a - only_in_a
}

fn common_offers(a: Offers, b: Offers) -> Offers {
    let only_in_a = a - b;
    a - only_in_a
}

/// The lower of two upper limits, where `None` means that there is no limit.
fn lower_limit(a: Option<Duration>, b: Option<Duration>) -> Option<Duration> {
    match (a, b) {
        (Some(a), Some(b)) => Some(a.min(b)),
        (a, b) => a.or(b),
    }
}

fn weaker_expiry(a: Expiry, b: Expiry) -> Expiry {
    match (a, b) {
        (Expiry::Ttl(a), Expiry::Ttl(b)) => Expiry::Ttl(weaker_clock(a, b)),
        (Expiry::Ttl(a) | Expiry::Session(a), Expiry::Ttl(b) | Expiry::Session(b)) => {
            Expiry::Session(weaker_clock(a, b))
        }
        _ => Expiry::Connection,
    }
}

/// The wall clock is the weakest kind, and the time since boot the strongest.
fn weaker_clock(a: ClockKind, b: ClockKind) -> ClockKind {
    if a == ClockKind::Wall || b == ClockKind::BootTime { a } else { b }
}
