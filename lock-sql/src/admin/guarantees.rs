//! The guarantees of lease rows.

use lock_core::{ClockKind, Expiry, Fault, Faults, Guarantees, Offers, WaitStyle};

/// The guarantees on a server that syncs every commit, and that no lagging server can replace.
///
/// Leases expire by the server's wall clock, so a clock step, which can also follow a pause, ends or prolongs them.
/// Tokens are not affected.
pub const AT_BEST: Guarantees = Guarantees::NONE
    .records_survive(Faults::of(&[Fault::Crash, Fault::PowerLoss, Fault::FailOver]))
    .tokens_survive(Faults::of(&[Fault::Crash, Fault::PowerLoss, Fault::FailOver, Fault::ClockStep, Fault::Pause]))
    .expiry(Expiry::Ttl(ClockKind::Wall))
    .waiting(WaitStyle::Queued)
    .offers(Offers::ALL)
    .run_records(true)
    .holder_times(true);
