//! The JSON data for the report's timeline. Times are milliseconds since the start of the run.

use std::time::Duration;

use leasehold::inspecting::{Share, Space};
use leasehold::locking::LockName;
use serde_json::{Value, json};

use crate::fault::{Fault, Target};
use crate::journal::{LeaseEntry, WriteEntry};
use crate::overlap::Overlap;
use crate::run::Run;

pub(super) fn of(run: &Run) -> Value {
    let mut leases: Vec<_> = run.journal.leases().collect();
    leases.sort_by_key(|entry| entry.lease.lease.returned);
    json!({
        "end": run.millis(run.ended),
        "workers": run.plan.workers,
        "names": run.plan.names().iter().map(|name| name.rsplit('/').next()).collect::<Vec<_>>(),
        "leases": leases.into_iter().map(|entry| run.lease(entry)).collect::<Vec<_>>(),
        "writes": run.journal.writes().iter().map(|write| run.write(write)).collect::<Vec<_>>(),
        "faults": run.journal.faults().iter().map(|fault| run.fault(fault)).collect::<Vec<_>>(),
        "overlaps": run.overlaps.iter().map(|overlap| run.overlap(overlap)).collect::<Vec<_>>(),
    })
}

impl Run {
    fn millis(&self, time: Duration) -> f64 {
        // Round to a tenth of a millisecond, which is enough for display.
        ((time.as_secs_f64() - self.started.as_secs_f64()) * 10_000.0).round() / 10.0
    }

    fn name(&self, name: &LockName) -> Option<usize> {
        self.plan.names().iter().position(|known| *known == name.as_str())
    }

    /// Returns `[worker, name, kind, granted, kept by the store until, valid until, token]`.
    fn lease(&self, entry: &LeaseEntry) -> Value {
        let lease = &entry.lease.lease;
        let kind = match lease.share {
            share if share.space() == Space::Permits => "permit",
            Share::Read => "read",
            _ => "lock",
        };
        let kept_until = lease.released.map_or(lease.expires, |released| released.min(lease.expires));
        json!([
            entry.worker,
            self.name(&entry.lease.name),
            kind,
            self.millis(lease.returned),
            self.millis(kept_until.max(lease.returned)),
            self.millis(lease.believed_until.max(lease.returned)),
            lease.token,
        ])
    }

    /// Returns `[worker, name, time, outcome, token]`.
    fn write(&self, write: &WriteEntry) -> Value {
        let outcome = match (write.was_admitted, write.lost_update) {
            (true, false) => "admitted",
            (true, true) => "lost",
            (false, false) => "refused",
            (false, true) => "refused-lost",
        };
        json!([write.worker, self.name(&write.name), self.millis(write.at), outcome, write.token])
    }

    /// Returns `[worker, description, start, end]`. The worker is null for a store fault.
    fn fault(&self, fault: &Fault) -> Value {
        let worker = if let Target::Worker(number) = fault.target { Some(number) } else { None };
        let text = format!("{} {}", fault.target, fault.kind);
        json!([worker, text, self.millis(fault.from), self.millis(fault.until)])
    }

    /// Returns `[name, is a semaphore, start, end, workers]`.
    fn overlap(&self, overlap: &Overlap) -> Value {
        let workers: Vec<_> = overlap.holders.iter().map(|(worker, _)| worker).collect();
        let is_of_permits = overlap.space == Space::Permits;
        json!([self.name(&overlap.name), is_of_permits, self.millis(overlap.from), self.millis(overlap.until), workers])
    }
}
