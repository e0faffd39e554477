//! How far a replica lags before it is promoted.

use std::collections::HashMap;
use std::time::Duration;

use crate::journal::Journal;

/// The longest lag. It outlasts the lease of a killed worker, during which nobody gets that lock.
pub(super) const MAX_LAG_TTLS: u32 = 4;

/// The replica misses at least this many exclusive grants of one name.
const MIN_LOST_GRANTS: usize = 3;

/// Returns true if one name has had several exclusive grants since `held_since`, and one of those is not released.
///
/// A replica that has missed them can grant that lock again, and with a token that is too small.
pub(super) fn has_grants_to_lose(journal: &Journal, held_since: Duration) -> bool {
    let mut by_name: HashMap<_, Vec<_>> = HashMap::new();
    for entry in journal.leases() {
        let lease = &entry.lease.lease;
        // An earlier request may have been granted while the replica still kept up.
        if lease.invoked > held_since && lease.share.is_exclusive() {
            by_name.entry(&entry.lease.name).or_default().push(lease);
        }
    }
    by_name
        .values()
        .any(|leases| leases.len() >= MIN_LOST_GRANTS && leases.iter().any(|lease| lease.released.is_none()))
}
