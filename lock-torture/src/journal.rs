//! [`Journal`]: what was observed during a run.

use std::collections::HashMap;
use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::path::Path;
use std::time::Duration;

use leasehold::{Error, Holder, LockName, Result};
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

/// What a worker knows of one of its leases.
#[derive(Clone, Debug, Serialize)]
pub struct LeaseEntry {
    /// Number of the worker, from 0.
    pub worker: usize,
    /// The lease. A later entry of the same holder and number of conversions replaces this one.
    pub lease: Observation,
}

/// A write at the resource: a counter was read, and then the next number written.
#[derive(Clone, Debug, Serialize)]
pub struct WriteEntry {
    /// Number of the worker, from 0.
    pub worker: usize,
    /// The name whose lock protects the counter.
    pub name: LockName,
    /// The number of the token of the lease.
    pub token: u64,
    /// When it came, since the machine's start.
    pub at: Duration,
    /// Without a fence: it overwrote what another had written since the counter was read.
    pub lost_update: bool,
    /// The fence admitted it to the other counter.
    pub was_admitted: bool,
    /// What the fence admitted overwrote what another had written.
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
    /// An empty journal, which is also written to this file, one JSON object a line.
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
            // A full disk must not end the run; the file says by its end that it is not whole.
            self.file = None;
        }
    }

    /// The leases, in any order.
    pub fn leases(&self) -> impl ExactSizeIterator<Item = &LeaseEntry> {
        self.leases.values()
    }

    /// The writes at the resource, in its order.
    pub fn writes(&self) -> &[WriteEntry] {
        &self.writes
    }

    /// The faults, in the order of their ends.
    pub fn faults(&self) -> &[Fault] {
        &self.faults
    }

    /// The leases, for the checker of their laws.
    pub fn observations(&self) -> Observations {
        let mut observations = Observations::default();
        self.leases().for_each(|entry| observations.note(entry.lease.clone()));
        observations
    }
}
