//! [`WorkerProcess`]: the parent's handle to a worker.

use std::io::{BufRead, BufReader, Read as _};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

use leasehold::store::kit::locked;
use leasehold::{Error, Result};
use lock_testkit::{Process, WallClock};

use crate::journal::{Journal, LeaseEntry};
use crate::worker::{CONFIG_VARIABLE, WorkerConfig};

/// A worker process, which is killed when dropped.
#[derive(Debug)]
pub(crate) struct WorkerProcess {
    process: Process,
    /// Copies the worker's output into the journal until it exits.
    reading: Option<JoinHandle<()>>,
}

impl WorkerProcess {
    /// Starts a worker, optionally with an adjustable wall clock.
    pub(crate) fn start(
        config: &WorkerConfig,
        clock: Option<&WallClock>,
        journal: &Arc<Mutex<Journal>>,
    ) -> WorkerProcess {
        let program = std::env::current_exe().expect("cannot find the current executable");
        let config_text = serde_json::to_string(config).expect("BUG: a worker's configuration is plain data");
        let mut command = Command::new(program);
        command.env(CONFIG_VARIABLE, config_text).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        if let Some(clock) = clock {
            clock.preload_into(&mut command);
        }
        let mut process = Process::start(&mut command);
        let stdout = BufReader::new(process.child().stdout.take().expect("BUG: stdout is piped"));
        let (journal, worker) = (journal.clone(), config.number);
        let reading = std::thread::spawn(move || read(stdout, worker, &journal));
        WorkerProcess { process, reading: Some(reading) }
    }

    pub(crate) fn pause(&self) {
        self.process.pause();
    }

    pub(crate) fn resume(&self) {
        self.process.resume();
    }

    /// Kills the worker, and waits until all its output has been read.
    pub(crate) fn kill(mut self) {
        self.process.kill();
        if let Some(reading) = self.reading.take() {
            drop(reading.join());
        }
    }

    /// Checks that the worker is still running.
    ///
    /// # Errors
    ///
    /// Fails with the worker's message if it has exited.
    pub(crate) fn check(&mut self) -> Result<()> {
        let Some(status) = self.process.try_wait() else { return Ok(()) };
        let mut message = String::new();
        if let Some(stderr) = &mut self.process.child().stderr {
            drop(stderr.read_to_string(&mut message));
        }
        let message =
            message.lines().find(|line| !line.trim().is_empty() && !line.starts_with("thread ")).unwrap_or_default();
        Err(Error::invalid_config(format!("a worker exited unexpectedly ({status}): {message}")))
    }
}

fn read(mut lines: impl BufRead, worker: usize, journal: &Mutex<Journal>) {
    let mut line = String::new();
    // A killed worker may leave a partial line.
    while lines.read_line(&mut line).is_ok_and(|size| size > 0) && line.ends_with('\n') {
        if let Ok(lease) = serde_json::from_str(&line) {
            locked(journal).note_lease(LeaseEntry { worker, lease });
        }
        line.clear();
    }
}
