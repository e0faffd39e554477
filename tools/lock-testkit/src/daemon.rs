//! [`Daemon`]: a server process that can be killed and started again.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::process::Signal;

use crate::kill_on_exit::KillOnExit;
use crate::{Process, until};

#[derive(Debug)]
pub(crate) struct Daemon {
    command: Command,
    log: PathBuf,
    running: Option<(Process, KillOnExit)>,
}

impl Daemon {
    pub(crate) fn new(mut command: Command, log: PathBuf) -> Daemon {
        let file = || File::options().create(true).append(true).open(&log).expect("a log");
        command.stdin(Stdio::null()).stdout(file()).stderr(file());
        Daemon { command, log, running: None }
    }

    /// Starts it unless it runs, and waits until it is ready. If it exits instead, this panics with its log.
    pub(crate) fn start(&mut self, mut is_ready: impl FnMut() -> bool) {
        if self.running.as_mut().is_none_or(|(process, _)| process.try_wait().is_some()) {
            self.running = None;
            let process = Process::start(&mut self.command);
            let kill_on_exit = KillOnExit::kill(process.id());
            self.running = Some((process, kill_on_exit));
        }
        until(&format!("the start of {}", self.command.get_program().display()), || {
            if let Some(status) = self.running.as_mut().and_then(|(process, _)| process.try_wait()) {
                self.running = None;
                panic!("a server ended with {status}:\n{}", self.log());
            }
            // Each check may start a process.
            is_ready().then_some(()).or_else(|| {
                std::thread::sleep(Duration::from_millis(200));
                None
            })
        });
    }

    /// Sets a variable for the next start.
    pub(crate) fn set_variable(&mut self, name: &str, value: &str) {
        self.command.env(name, value);
    }

    pub(crate) fn process(&self) -> &Process {
        &self.running.as_ref().expect("the server runs").0
    }

    pub(crate) fn log_file(&self) -> PathBuf {
        self.log.clone()
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// Asks it to shut down, and waits until it has.
    pub(crate) fn stop(&mut self) {
        self.stop_with(Signal::TERM);
    }

    pub(crate) fn stop_with(&mut self, signal: Signal) {
        if let Some((process, _)) = &mut self.running {
            process.signal(signal);
            process.wait();
        }
        self.running = None;
    }

    pub(crate) fn kill(&mut self) {
        if let Some((process, kill_on_exit)) = self.running.take() {
            kill_on_exit.kill_now(process);
        }
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        self.kill();
    }
}
