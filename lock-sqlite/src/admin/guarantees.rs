//! The guarantees of a lock file, and the facts on which they depend.

use std::path::Path;

use lock_core::{ClockKind, Expiry, Fact, Fault, Faults, Guarantees, Offers, WaitStyle};
use rusqlite::Connection;

use crate::client::system;
use crate::layout::queue;

/// The guarantees of a file on a disk.
///
/// Every commit is synced, and the boot-time clock is not affected when the wall clock is set. A pause is harmless: all
/// processes measure leases on the same clock, so none can end a lease early while a process or the machine is stopped.
/// There is no other server, so tokens trivially survive a failover.
pub(crate) const AT_BEST: Guarantees = Guarantees::NONE
    .records_survive(Faults::of(&[Fault::Crash, Fault::PowerLoss, Fault::ClockStep, Fault::Pause]))
    .tokens_survive(Faults::of(&[Fault::Crash, Fault::PowerLoss, Fault::FailOver, Fault::ClockStep, Fault::Pause]))
    .expiry(Expiry::Ttl(ClockKind::BootTime))
    .waiting(WaitStyle::Queued)
    .offers(Offers::ALL)
    .run_records(true)
    .holder_times(true);

/// The lowest `PRAGMA synchronous` level at which a grant is on disk before it is returned.
const SYNCHRONOUS_FULL: i64 = 2;

/// The facts about the file system and the connection's sync level, in that order.
pub(crate) fn probe(path: &Path, db: &Connection, durable: Option<bool>) -> [Fact; 2] {
    let level = db.query_row("pragma synchronous", [], |row| row.get(0));
    [system::durability(path).declared_durable(durable), synchronous(level)]
}

/// Waiters are queued unless the queue's table cannot be created. A failed probe gives the weaker guarantee.
pub(crate) fn waiting(db: &Connection) -> WaitStyle {
    if queue::is_usable(db).unwrap_or(false) { WaitStyle::Queued } else { WaitStyle::Polled }
}

fn synchronous(level: rusqlite::Result<i64>) -> Fact {
    const CODE: &str = "synchronous";
    const REMEDY: &str = "use the SQLite that leasehold bundles";
    let fact = match level {
        Ok(SYNCHRONOUS_FULL..) => Fact::confirmed(CODE, "each grant is synced"),
        Ok(level) => Fact::refuted(CODE, format!("grants are not synced: the level is {level}, not 2 (full)"), REMEDY),
        Err(error) => Fact::unknown(CODE, format!("cannot read the level: {error}"), REMEDY),
    };
    fact.protects(Fault::PowerLoss)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn synchronous_fact_needs_at_least_full() {
        let holds = [Ok(0), Ok(1), Ok(2), Ok(3), Err(rusqlite::Error::InvalidQuery)].map(|l| synchronous(l).holds());
        assert_eq!(holds, [false, false, true, true, false]);
    }
}
