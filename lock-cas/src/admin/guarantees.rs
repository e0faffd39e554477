//! Derives the guarantees.

use lock_core::{ClockKind, Expiry, Faults, Guarantees, Offers, WaitStyle};

use crate::config::CasConfig;

pub(crate) const fn at_best(survives: Faults) -> Guarantees {
    Guarantees::NONE
        .records_survive(survives)
        .tokens_survive(survives)
        .expiry(Expiry::Ttl(ClockKind::Wall))
        .waiting(WaitStyle::Queued)
        .offers(Offers::ALL)
        .run_records(true)
        .holder_times(true)
}

pub(crate) fn guarantees(config: &CasConfig, has_clock: bool) -> Guarantees {
    let clock = if has_clock { ClockKind::Wall } else { ClockKind::BootTime };
    at_best(config.survived_faults()).expiry(Expiry::Ttl(clock)).holder_times(has_clock)
}
