//! [`WorkerProcess`]: a process that takes locks, from the outside.

use std::io::{BufRead, BufReader, Read as _};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

use leasehold::store::kit::locked;
use leasehold::{Error, Result};
use lock_testkit::{Process, WallClock};

use crate::journal::{Journal, LeaseEntry};
use crate::worker::{ORDER, Order};

/// A process that takes locks. Dropped, it is killed.
#[derive(Debug)]
pub(crate) struct WorkerProcess {
    process: Process,
    /// Reads what it prints into the journal, until it has ended.
    reading: Option<JoinHandle<()>>,
}

impl WorkerProcess {
    /// Starts it, with this wall clock if there is one.
    pub(crate) fn start(order: &Order, clock: Option<&WallClock>, journal: &Arc<Mutex<Journal>>) -> WorkerProcess {
        let program = std::env::current_exe().expect("a program has a file");
        let order_text = serde_json::to_string(order).expect("BUG: an order is plain data");
        let mut command = Command::new(program);
        command.env(ORDER, order_text).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        if let Some(clock) = clock {
            clock.preload_into(&mut command);
        }
        let mut process = Process::start(&mut command);
        let stdout = BufReader::new(process.child().stdout.take().expect("it has a pipe"));
        let (journal, worker) = (journal.clone(), order.number);
        let reading = std::thread::spawn(move || read(stdout, worker, &journal));
        WorkerProcess { process, reading: Some(reading) }
    }

    pub(crate) fn pause(&self) {
        self.process.pause();
    }

    pub(crate) fn resume(&self) {
        self.process.resume();
    }

    /// Kills it, and waits until all that it printed is read.
    pub(crate) fn kill(mut self) {
        self.process.kill();
        if let Some(reading) = self.reading.take() {
            drop(reading.join());
        }
    }

    /// Checks that it still works.
    ///
    /// # Errors
    ///
    /// What it said, if it has ended by itself.
    pub(crate) fn check(&mut self) -> Result<()> {
        let Some(status) = self.process.try_wait() else { return Ok(()) };
        let mut said = String::new();
        if let Some(stderr) = &mut self.process.child().stderr {
            drop(stderr.read_to_string(&mut said));
        }
        let said =
            said.lines().find(|line| !line.trim().is_empty() && !line.starts_with("thread ")).unwrap_or_default();
        Err(Error::invalid_config(format!("a worker exited unexpectedly ({status}): {said}")))
    }
}

fn read(mut lines: impl BufRead, worker: usize, journal: &Mutex<Journal>) {
    let mut line = String::new();
    // A kill may leave a part of a line.
    while lines.read_line(&mut line).is_ok_and(|size| size > 0) && line.ends_with('\n') {
        if let Ok(lease) = serde_json::from_str(&line) {
            locked(journal).note_lease(LeaseEntry { worker, lease });
        }
        line.clear();
    }
}
