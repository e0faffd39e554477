//! [`Journal`]: what was observed during a run.

use std::collections::HashMap;
use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::path::Path;
use std::time::Duration;

use leasehold::inspecting::Holder;
use leasehold::locking::LockName;
use leasehold::{Error, Result};
use lock_conformance::contention::{Observation, Observations};
use serde::Serialize;

use crate::fault::Fault;

/// What was observed during a run: leases, writes at the resource, and faults.
#[derive(Debug, Default)]
pub struct Journal {
    leases: HashMap<(Holder, u32), LeaseEntry>,
    writes: Vec<WriteEntry>,
    faults: Vec<Fault>,
    file: Option<BufWriter<File>>,
}

/// A lease as its worker observed it.
#[derive(Clone, Debug, Serialize)]
pub struct LeaseEntry {
    /// Number of the worker, from 0.
    pub worker: usize,
    /// The lease. A later entry of the same holder and number of conversions replaces this one.
    pub lease: Observation,
}

/// A write to the resource, which stores the successor of a counter value read earlier.
#[derive(Clone, Debug, Serialize)]
pub struct WriteEntry {
    /// Number of the worker, from 0.
    pub worker: usize,
    /// The name whose lock protects the counter.
    pub name: LockName,
    /// The number of the token of the lease.
    pub token: u64,
    /// The arrival time, measured from boot.
    pub at: Duration,
    /// True if the write to the unfenced counter overwrote another worker's update.
    pub lost_update: bool,
    /// True if the fence admitted the write to the fenced counter.
    pub was_admitted: bool,
    /// True if the admitted write overwrote another worker's update.
    pub fence_failed: bool,
}

/// One line of the file.
#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
enum Line<'a> {
    Lease(&'a LeaseEntry),
    Write(&'a WriteEntry),
    Fault(&'a Fault),
}

impl Journal {
    /// Creates an empty journal, which is also written to `file` as JSON lines.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](leasehold::ErrorKind::InvalidConfig) if the file cannot be created.
    pub(crate) fn new(file: Option<&Path>) -> Result<Journal> {
        let create = |path: &Path| {
            let refused = |error| Error::invalid_config(format!("cannot write {}: {error}", path.display()));
            File::create(path).map(BufWriter::new).map_err(refused)
        };
        Ok(Journal { file: file.map(create).transpose()?, ..Journal::default() })
    }

    pub(crate) fn note_lease(&mut self, entry: LeaseEntry) {
        self.print(&Line::Lease(&entry));
        self.leases.insert((entry.lease.holder, entry.lease.conversions), entry);
    }

    pub(crate) fn note_write(&mut self, entry: WriteEntry) {
        self.print(&Line::Write(&entry));
        self.writes.push(entry);
    }

    pub(crate) fn note_fault(&mut self, fault: Fault) {
        self.print(&Line::Fault(&fault));
        self.faults.push(fault);
    }

    fn print(&mut self, line: &Line<'_>) {
        let Some(file) = &mut self.file else { return };
        let written = serde_json::to_writer(&mut *file, line).map_err(std::io::Error::from);
        if written.and_then(|()| file.write_all(b"\n")).is_err() {
            // A full disk must not end the run, so the file is left truncated.
            self.file = None;
        }
    }

    /// The leases, in any order.
    pub fn leases(&self) -> impl ExactSizeIterator<Item = &LeaseEntry> {
        self.leases.values()
    }

    /// Returns the writes in the order in which the resource received them.
    pub fn writes(&self) -> &[WriteEntry] {
        &self.writes
    }

    /// Returns the faults, ordered by end time.
    pub fn faults(&self) -> &[Fault] {
        &self.faults
    }

    /// Returns the leases in the form that the history checker takes.
    pub fn observations(&self) -> Observations {
        let mut observations = Observations::default();
        self.leases().for_each(|entry| observations.note(entry.lease.clone()));
        observations
    }
}
