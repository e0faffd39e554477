//! [`MariaDb`]: a server on a private port.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use tempfile::TempDir;

use super::programs::Programs;
use crate::kill_on_exit::KillOnExit;
use crate::postgres::{faketime_library, unprivileged};
use crate::process::not_installed;
use crate::server::single_server;
use crate::{Process, Release, free_port, until};

/// A MariaDB server on a private port. It runs as an unprivileged user even if the tests run as root. Dropping it kills
/// the server and removes its data directory.
///
/// It is a MySQL server if [`Release::MySql84`] or [`Release::MySql9`] is selected when it is created.
#[derive(Debug)]
pub struct MariaDb {
    programs: Programs,
    port: u16,
    folder: TempDir,
    options: Vec<String>,
    process: Process,
    kill_on_exit: KillOnExit,
}

/// The file with the server's clock offset. It exists only if the clock is adjustable.
const CLOCK_FILE: &str = "clock";

impl MariaDb {
    /// Starts a server with these options, such as `["--innodb-flush-log-at-trx-commit=2"]`.
    ///
    /// # Panics
    ///
    /// If it does not start.
    #[track_caller]
    pub fn start(options: &[&str]) -> MariaDb {
        let programs = Programs::selected();
        MariaDb::launch(programs, programs.new_data(), free_port, options)
    }

    /// Starts a server on a port that other servers already know.
    #[track_caller]
    pub(super) fn start_on(port: u16, options: &[&str]) -> MariaDb {
        let programs = Programs::selected();
        MariaDb::launch(programs, programs.new_data(), || port, options)
    }

    /// Starts a server with an adjustable wall clock; see [`set_clock`](MariaDb::set_clock).
    ///
    /// # Panics
    ///
    /// If it does not start.
    #[track_caller]
    pub fn start_with_clock() -> MariaDb {
        let programs = Programs::selected();
        let folder = programs.new_data();
        fs::write(folder.path().join(CLOCK_FILE), "+0\n").expect("a clock");
        MariaDb::launch(programs, folder, free_port, &[])
    }

    /// Offsets its wall clock from the machine's by this many seconds. Other clocks are unaffected.
    #[track_caller]
    pub fn set_clock(&self, ahead: i64) {
        let (new, clock) = (self.folder.path().join("clock.new"), self.folder.path().join(CLOCK_FILE));
        fs::write(&new, format!("{ahead:+}\n")).expect("a clock");
        // Atomic: a concurrent reader sees the old or the new offset.
        fs::rename(new, clock).expect("a clock");
    }

    #[track_caller]
    fn launch(programs: Programs, folder: TempDir, port: impl Fn() -> u16, options: &[&str]) -> MariaDb {
        let options: Vec<_> = options.iter().map(|option| (*option).to_owned()).collect();
        // Another process may take the port before the server binds it.
        for _ in 0..4 {
            let port = port();
            let mut process = spawn(programs, port, &folder, &options);
            if wait_until_ready(programs, &folder, &mut process) {
                let kill_on_exit = KillOnExit::kill_and_remove(process.id(), folder.path());
                return MariaDb { programs, port, folder, options, process, kill_on_exit };
            }
        }
        panic!("MariaDB does not start: {}", fs::read_to_string(folder.path().join("log")).unwrap_or_default())
    }

    /// Its port on 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// The URL of its `locks` database.
    pub fn url(&self) -> String {
        format!("mysql://root@127.0.0.1:{}/locks", self.port)
    }

    /// Runs statements with the command-line client. Returns one row per line, with tab-separated columns.
    ///
    /// # Panics
    ///
    /// If one of them fails.
    #[track_caller]
    pub fn sql(&self, sql: &str) -> String {
        match self.try_sql(sql) {
            Ok(output) => output,
            Err(error) => panic!("mariadb: {sql}: {error}"),
        }
    }

    /// Like [`sql`](MariaDb::sql), for statements that may fail.
    ///
    /// # Errors
    ///
    /// The error output of the client.
    #[track_caller]
    pub fn try_sql(&self, sql: &str) -> Result<String, String> {
        let output = client(self.programs, &self.folder).args(["-e", sql]).stdin(Stdio::null()).output();
        let output = output.unwrap_or_else(|error| not_installed("mariadb", &error));
        match output.status.success() {
            true => Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned()),
            false => Err(String::from_utf8_lossy(&output.stderr).trim().to_owned()),
        }
    }

    /// A command for the command-line client, connected to this server.
    pub fn client(&self) -> Command {
        client(self.programs, &self.folder)
    }

    /// Kills it (`SIGKILL`).
    pub fn kill(&mut self) {
        self.process.kill();
    }

    /// Shuts it down cleanly (`SIGTERM`), and waits until it has ended.
    #[track_caller]
    pub fn stop(&mut self) {
        self.process.terminate();
        self.process.wait();
    }

    /// Shuts MySQL down, and starts a later release on the same port and data.
    #[track_caller]
    pub fn upgrade_to(&mut self, release: Release) {
        self.stop();
        self.programs = Programs(Some(release));
        self.start_again();
    }

    /// Kills it and starts it again, on the same port and data.
    #[track_caller]
    pub fn restart(&mut self) {
        self.kill();
        self.start_again();
    }

    /// Starts it again after it has ended, on the same port and data.
    #[track_caller]
    pub fn start_again(&mut self) {
        self.process = spawn(self.programs, self.port, &self.folder, &self.options);
        assert!(
            wait_until_ready(self.programs, &self.folder, &mut self.process),
            "MariaDB does not start again: {}",
            self.log()
        );
        self.kill_on_exit = KillOnExit::kill_and_remove(self.process.id(), self.folder.path());
    }

    /// Suspends it (`SIGSTOP`).
    pub fn pause(&self) {
        self.process.pause();
    }

    /// Resumes it (`SIGCONT`).
    pub fn resume(&self) {
        self.process.resume();
    }

    /// The content of its log.
    pub fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }
}

single_server!(MariaDb);

#[track_caller]
fn spawn(programs: Programs, port: u16, folder: &TempDir, options: &[String]) -> Process {
    let path = |name: &str| folder.path().join(name).display().to_string();
    let mut command = match folder.path().join(CLOCK_FILE).exists() {
        false => unprivileged(&programs.server()),
        true => {
            // Preload only into the server. In `setpriv`, faketime would leave files owned by the original user.
            let mut command = unprivileged(Path::new("env"));
            command.arg(format!("LD_PRELOAD={}", faketime_library().display())).arg(programs.server());
            command.env("FAKETIME_TIMESTAMP_FILE", path(CLOCK_FILE));
            command.envs([("FAKETIME_NO_CACHE", "1"), ("DONT_FAKE_MONOTONIC", "1"), ("FAKETIME_DISABLE_SHM", "1")]);
            command
        }
    };
    let log = fs::File::options().create(true).append(true).open(folder.path().join("log")).expect("a log");
    command.args(programs.options(folder.path())).args(programs.start_option(folder.path()));
    command.args([format!("--socket={}", path("socket")), format!("--pid-file={}", path("pid"))]);
    // Accounts are for 127.0.0.1, which would resolve to localhost. Parallel tests share a server, and with
    // many cores they need more than the default 151 connections.
    command.args([
        &format!("--port={port}"),
        "--bind-address=127.0.0.1",
        "--skip-name-resolve",
        "--max-connections=400",
    ]);
    // A killed server leaves its socket behind, which would look like the new server's.
    drop(fs::remove_file(path("socket")));
    Process::start(command.args(options).stdin(Stdio::null()).stdout(Stdio::null()).stderr(log))
}

/// The client, over the server's socket, which needs no TLS.
fn client(programs: Programs, folder: &TempDir) -> Command {
    let mut command = Command::new(programs.client());
    let socket = format!("--socket={}", folder.path().join("socket").display());
    command.args(["--no-defaults", &socket, "--user=root", "--batch", "--raw", "--skip-column-names"]);
    command.args(["--default-character-set=utf8mb4", "locks"]);
    command
}

/// Waits until a server answers; returns false if it has exited.
#[track_caller]
fn wait_until_ready(programs: Programs, folder: &TempDir, process: &mut Process) -> bool {
    until("MariaDB to be ready", || {
        if process.try_wait().is_some() {
            return Some(false);
        }
        // Starting a client for each check would cost more than starting the server.
        if !folder.path().join("socket").exists() {
            return None;
        }
        let probe = client(programs, folder).args(["-e", "select 1"]).stdin(Stdio::null()).output();
        probe.unwrap_or_else(|error| not_installed("mariadb", &error)).status.success().then_some(true)
    })
}
