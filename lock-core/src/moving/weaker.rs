//! The guarantees of a lease that needs two stores.

use std::time::Duration;

use crate::types::{ClockKind, Expiry, Faults, Guarantees, LeaseLimits, LeaseNeeds, Offer, Offers, Shortfall};

/// Returns what both stores guarantee.
pub(super) fn of(a: &Guarantees, b: &Guarantees) -> Guarantees {
    let common = |a: Faults, b: Faults| a - (Faults::ALL - b);
    let least = |a: Option<Duration>, b: Option<Duration>| a.into_iter().chain(b).min();
    Guarantees {
        records_survive: common(a.records_survive, b.records_survive),
        tokens_survive: a.tokens_survive.zip(b.tokens_survive).map(|(a, b)| common(a, b)),
        expiry: a.expiry.zip(b.expiry).map(|(a, b)| expiry(a, b)),
        waiting: a.waiting.min(b.waiting),
        offers: a.offers - (Offers::ALL - b.offers),
        run_records: a.run_records && b.run_records,
        limits: LeaseLimits {
            shortest_ttl: a.limits.shortest_ttl.max(b.limits.shortest_ttl),
            longest_ttl: least(a.limits.longest_ttl, b.limits.longest_ttl),
            longest_hold: least(a.limits.longest_hold, b.limits.longest_hold),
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
        longest_hold: has_holds.then_some(limits.longest_hold.unwrap_or(Duration::MAX)),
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

fn expiry(a: Expiry, b: Expiry) -> Expiry {
    let clock = |a: ClockKind, b: ClockKind| if a == ClockKind::Wall || b == ClockKind::BootTime { a } else { b };
    match (a, b) {
        (Expiry::Ttl(a), Expiry::Ttl(b)) => Expiry::Ttl(clock(a, b)),
        (Expiry::Ttl(a) | Expiry::Session(a), Expiry::Ttl(b) | Expiry::Session(b)) => Expiry::Session(clock(a, b)),
        _ => Expiry::Connection,
    }
}
