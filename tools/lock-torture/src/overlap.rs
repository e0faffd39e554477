//! [`Overlap`]: an interval in which a lock had too many holders.

use std::collections::HashMap;
use std::time::Duration;

use leasehold::inspecting::Space;
use leasehold::locking::LockName;
use lock_conformance::history::ObservedLease;

use crate::journal::LeaseEntry;

/// An interval in which a lock had more holders than its limits allow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Overlap {
    /// The name.
    pub name: LockName,
    /// The namespace. Locks and permits do not exclude each other.
    pub space: Space,
    /// When the last of the leases was granted.
    pub from: Duration,
    /// When the first of the leases ended.
    pub until: Duration,
    /// Each holder's worker index, from 0, and token number.
    pub holders: Vec<(usize, u64)>,
}

/// Which time counts as the end of a lease.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LeaseEnd {
    /// When its holder last found it valid.
    Observed,
    /// At its release or expiry, until which the store had to keep it.
    Promised,
}

impl LeaseEnd {
    fn of(self, lease: &ObservedLease) -> Duration {
        match self {
            LeaseEnd::Observed => lease.believed_until,
            LeaseEnd::Promised => lease.believed_until.max(lease.expires.min(lease.released.unwrap_or(Duration::MAX))),
        }
    }
}

/// Returns all overlaps in chronological order. Unlike the history checker, this needs no tokens, so it also works
/// across realms.
pub(crate) fn overlaps<'j>(leases: impl Iterator<Item = &'j LeaseEntry>, end: LeaseEnd) -> Vec<Overlap> {
    let mut by_name: HashMap<_, Vec<&LeaseEntry>> = HashMap::new();
    // A lease that was never valid overlaps nothing.
    for entry in leases.filter(|entry| entry.lease.lease.returned < entry.lease.lease.believed_until) {
        by_name.entry((entry.lease.lease.share.space(), &entry.lease.name)).or_default().push(entry);
    }
    let mut found = Vec::new();
    for entries in by_name.values_mut() {
        entries.sort_by_key(|entry| entry.lease.lease.returned);
        let mut active: Vec<&LeaseEntry> = Vec::new();
        for entry in entries {
            let from = entry.lease.lease.returned;
            active.retain(|earlier| end.of(&earlier.lease.lease) > from);
            active.push(entry);
            let limit = active.iter().map(|entry| entry.lease.lease.share.limit()).fold(u32::MAX, u32::min);
            if active.len() > limit as usize {
                found.push(Overlap {
                    name: entry.lease.name.clone(),
                    space: entry.lease.lease.share.space(),
                    from,
                    until: active.iter().map(|entry| end.of(&entry.lease.lease)).fold(Duration::MAX, Duration::min),
                    holders: active.iter().map(|entry| (entry.worker, entry.lease.lease.token)).collect(),
                });
            }
        }
    }
    found.sort_by_key(|overlap| overlap.from);
    found
}

#[cfg(test)]
mod tests {
    use leasehold::fencing::Realm;
    use leasehold::inspecting::{Holder, Share};
    use lock_conformance::contention::Observation;

    use super::*;

    fn entry(worker: usize, share: Share, returned: u64, valid_until: u64) -> LeaseEntry {
        let at = Duration::from_secs;
        let (returned, valid_until) = (at(returned), at(valid_until));
        let lease =
            ObservedLease { token: worker as u64, share, returned, believed_until: valid_until, ..Default::default() };
        let (name, realm) = (LockName::new("job").expect("a name"), Realm::new("a"));
        LeaseEntry { worker, lease: Observation { name, realm, holder: Holder::fresh(), conversions: 0, lease } }
    }

    #[test]
    fn only_valid_conflicting_leases_overlap() {
        let found = |entries: &[LeaseEntry]| {
            overlaps(entries.iter(), LeaseEnd::Observed)
                .iter()
                .map(|overlap| (overlap.from.as_secs(), overlap.until.as_secs()))
                .collect::<Vec<_>>()
        };
        let lock = |worker, from, until| entry(worker, Share::Lock, from, until);
        assert!(found(&[lock(0, 1, 3), lock(1, 3, 5), lock(2, 4, 4)]).is_empty());
        assert_eq!(found(&[lock(1, 2, 9), lock(0, 1, 3)]), [(2, 3)]);
        let read = |worker, from, until| entry(worker, Share::Read, from, until);
        assert!(found(&[read(0, 1, 9), read(1, 2, 9)]).is_empty());
        assert_eq!(found(&[read(0, 1, 9), read(1, 2, 9), lock(2, 8, 10)]), [(8, 9)]);
    }
}
