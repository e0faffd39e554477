//! [`Figures`]: the statistics of a run.

use std::collections::BTreeMap;
use std::time::Duration;

use leasehold::inspecting::Space;

use crate::fault::{FaultKind, Target};
use crate::journal::Journal;
use crate::overlap::Overlap;

/// The statistics of a run.
#[derive(Clone, Debug, Default)]
pub struct Figures {
    /// Number of leases that were granted.
    pub leases: usize,
    /// Number of those leases that were read locks or permits.
    pub shared: usize,
    /// Number of faults by target (`workers`, `servers` or `connections`) and kind.
    pub faults: BTreeMap<(&'static str, FaultKind), usize>,
    /// Number of grants that overlapped a conflicting lease.
    pub double_holds: usize,
    /// Number of writes at the resource.
    pub writes: usize,
    /// Number of writes that overwrote another one, without a fence.
    pub lost_updates: usize,
    /// Number of writes that the fence refused.
    pub refused: usize,
    /// Number of writes that the fence admitted although they overwrote another one.
    pub fence_failures: usize,
    /// After a holder was killed: the time from the end of its lease until the next grant of that name, without the
    /// time for which the only server was down. The median, and the longest.
    pub recovery: Option<(Duration, Duration)>,
}

impl Figures {
    pub(crate) fn of(journal: &Journal, overlaps: &[Overlap], has_one_server: bool) -> Figures {
        let count = |is_counted: fn(&crate::WriteEntry) -> bool| {
            journal.writes().iter().filter(|write| is_counted(write)).count()
        };
        let mut faults = BTreeMap::new();
        for fault in journal.faults() {
            let target = match fault.target {
                Target::Worker(_) => "workers",
                Target::Server(_) => "servers",
                Target::Link(_) => "connections",
            };
            *faults.entry((target, fault.kind)).or_default() += 1;
        }
        Figures {
            leases: journal.leases().count(),
            shared: journal.leases().filter(|entry| !entry.lease.lease.share.is_exclusive()).count(),
            faults,
            double_holds: overlaps.len(),
            writes: journal.writes().len(),
            lost_updates: count(|write| write.lost_update),
            refused: count(|write| !write.was_admitted),
            fence_failures: count(|write| write.fence_failed),
            recovery: recovery(journal, has_one_server),
        }
    }

    /// Returns the total number of faults.
    pub fn faults(&self) -> usize {
        self.faults.values().sum()
    }
}

/// The median and the longest takeover from an exclusive lease that was never released.
fn recovery(journal: &Journal, has_one_server: bool) -> Option<(Duration, Duration)> {
    let outages = journal.faults().iter().filter(|fault| {
        has_one_server && matches!(fault.target, Target::Server(_)) && fault.kind != FaultKind::ClockSet
    });
    let uptime = |from: Duration, until: Duration| {
        let downtime = outages.clone().map(|fault| fault.until.min(until).saturating_sub(fault.from.max(from)));
        until.saturating_sub(from).saturating_sub(downtime.sum())
    };
    // Permits have a separate space, in which no lease waits for a lock's holder.
    let leases = journal.leases().map(|entry| &entry.lease).filter(|seen| seen.lease.share.space() == Space::Locks);
    let mut leases: Vec<_> = leases.collect();
    leases.sort_by(|a, b| (&a.name, a.lease.returned).cmp(&(&b.name, b.lease.returned)));
    let mut times: Vec<_> = leases
        .windows(2)
        .filter(|pair| pair[0].name == pair[1].name && pair[0].holder != pair[1].holder)
        .filter(|pair| pair[0].lease.share.is_exclusive() && pair[0].lease.released.is_none())
        .map(|pair| uptime(pair[0].lease.expires, pair[1].lease.returned))
        .collect();
    times.sort_unstable();
    Some((*times.get(times.len() / 2)?, *times.last()?))
}

#[cfg(test)]
mod tests {
    use leasehold::fencing::Realm;
    use leasehold::inspecting::{Holder, Share};
    use leasehold::locking::LockName;
    use lock_conformance::contention::Observation;
    use lock_conformance::history::ObservedLease;

    use super::*;
    use crate::fault::Fault;
    use crate::journal::LeaseEntry;

    #[test]
    fn takeover_ends_at_any_grant_and_excludes_outages() {
        let (mut journal, seconds) = (Journal::default(), Duration::from_secs);
        for (share, granted, released) in
            [(Share::Write, 0, None), (Share::Read, 12, Some(13)), (Share::Lock, 30, None)]
        {
            let (returned, expires, released) = (seconds(granted), seconds(granted + 2), released.map(seconds));
            let lease = ObservedLease { share, returned, expires, released, ..Default::default() };
            let (name, realm) = (LockName::new("a").expect("a name"), Realm::new("a"));
            let lease = Observation { name, realm, holder: Holder::fresh(), conversions: 0, lease };
            journal.note_lease(LeaseEntry { worker: 0, lease });
        }
        for (target, from, until) in
            [(Target::Server(0), 1, 9), (Target::Worker(1), 9, 12), (Target::Server(0), 20, 25)]
        {
            journal.note_fault(Fault { kind: FaultKind::Killed, target, from: seconds(from), until: seconds(until) });
        }
        assert_eq!(recovery(&journal, true), Some((seconds(3), seconds(3))));
        assert_eq!(recovery(&journal, false), Some((seconds(10), seconds(10))));
    }
}
