//! [`PostgresServer`]: a server on a private port.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use tempfile::TempDir;

use super::data_folder::{data_path, new_folder};
use super::initial_data::new_cluster;
use super::process_tree::{children_of, is_gone, signal_all};
use super::programs::{
    faketime_library, path_in, path_of, run, selected_release, server_program, server_user, unprivileged,
};
use crate::kill_on_exit::KillOnExit;
use crate::process::{is_stopped, not_installed};
use crate::server::single_server;
use crate::{Process, Release, free_port, until};

/// A PostgreSQL server on a private port. It runs as an unprivileged user even if the tests run as root. Dropping it
/// kills the server and removes its data directory.
#[derive(Debug)]
pub struct PostgresServer {
    port: u16,
    pub(super) folder: TempDir,
    pub(super) release: Option<Release>,
    settings: Vec<String>,
    pub(super) process: Process,
    kill_on_exit: KillOnExit,
}

impl PostgresServer {
    /// Starts a server with these settings, such as `["fsync=off"]`.
    ///
    /// # Panics
    ///
    /// If it does not start.
    #[track_caller]
    pub fn start(settings: &[&str]) -> PostgresServer {
        let release = selected_release();
        PostgresServer::launch(release, new_cluster(release), settings)
    }

    /// Starts a server with an adjustable wall clock; see [`set_clock`](PostgresServer::set_clock).
    ///
    /// # Panics
    ///
    /// If it does not start.
    #[track_caller]
    pub fn start_with_clock() -> PostgresServer {
        let release = selected_release();
        let folder = new_cluster(release);
        fs::write(folder.path().join(CLOCK_FILE), "+0\n").expect("a clock");
        PostgresServer::launch(release, folder, &[])
    }

    /// Makes the server user the owner and only reader of a file.
    ///
    /// # Panics
    ///
    /// If that cannot be done.
    #[track_caller]
    pub fn give_to_server_user(file: &Path) {
        if let Some(user) = server_user() {
            let done = Command::new("chown").arg(format!("{user}:")).arg(file).status();
            assert!(
                done.is_ok_and(|status| status.success()),
                "cannot change the owner of {} to {user}",
                file.display()
            );
        }
        let private = std::os::unix::fs::PermissionsExt::from_mode(0o600);
        fs::set_permissions(file, private).expect("a test file");
    }

    /// Requires this user's password at each new connection.
    ///
    /// # Panics
    ///
    /// If it does not take effect.
    #[track_caller]
    pub fn require_password(&self, user: &str) {
        let rules = Path::new(&data_path(&self.folder)).join("pg_hba.conf");
        let others = fs::read_to_string(&rules).expect("the rules of a server");
        fs::write(&rules, format!("host all {user} all scram-sha-256\n{others}")).expect("the rules of a server");
        self.psql("select pg_reload_conf()");
        until("password authentication", || {
            let mut command = self.psql_command();
            let connected = command.args(["-w", "-U", user, "-c", "select 1"]).env_remove("PGPASSWORD").output();
            connected.is_ok_and(|output| !output.status.success()).then_some(())
        });
    }

    /// Offsets its wall clock from the machine's by this many seconds. Other clocks are unaffected.
    #[track_caller]
    pub fn set_clock(&self, ahead: i64) {
        let (new, clock) = (self.folder.path().join("clock.new"), self.folder.path().join(CLOCK_FILE));
        fs::write(&new, format!("{ahead:+}\n")).expect("a clock");
        // Atomic: a concurrent reader sees the old or the new offset.
        fs::rename(new, clock).expect("a clock");
    }

    /// Starts an asynchronous standby of `primary`.
    #[track_caller]
    pub fn standby_of(primary: &PostgresServer, settings: &[&str]) -> PostgresServer {
        let folder = new_folder();
        let port = primary.port.to_string();
        run(server_program(primary.release, "pg_basebackup")
            .args(["-h", "127.0.0.1", "-p", &port, "-U", "postgres", "-D", &data_path(&folder)])
            .args(["-R", "-X", "stream", "-c", "fast", "--no-sync"]));
        let standby = PostgresServer::launch(primary.release, folder, settings);
        until("a streaming standby", || {
            (primary.psql("select count(*) from pg_stat_replication where state = 'streaming'") != "0").then_some(())
        });
        standby
    }

    #[track_caller]
    fn launch(release: Option<Release>, folder: TempDir, settings: &[&str]) -> PostgresServer {
        let settings: Vec<_> = settings.iter().map(|setting| (*setting).to_owned()).collect();
        // Another process may take the port before the server binds it.
        for _ in 0..4 {
            let port = free_port();
            let mut process = spawn(release, port, &folder, &settings);
            if wait_until_ready(&folder, &mut process) {
                let kill_on_exit = KillOnExit::quit_and_remove(process.id(), folder.path());
                return PostgresServer { port, folder, release, settings, process, kill_on_exit };
            }
        }
        panic!("PostgreSQL does not start: {}", fs::read_to_string(folder.path().join("log")).unwrap_or_default())
    }

    /// Its port on 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// The URL of its `postgres` database.
    pub fn url(&self) -> String {
        format!("postgres://postgres@127.0.0.1:{}/postgres", self.port)
    }

    /// Runs statements with `psql`. Returns one row per line, with columns separated by `|`.
    ///
    /// # Panics
    ///
    /// If one of them fails.
    #[track_caller]
    pub fn psql(&self, sql: &str) -> String {
        match self.try_psql(sql) {
            Ok(output) => output,
            Err(error) => panic!("psql: {sql}: {error}"),
        }
    }

    /// Like [`psql`](PostgresServer::psql), for statements that may fail.
    ///
    /// # Errors
    ///
    /// The error output of `psql`.
    #[track_caller]
    pub fn try_psql(&self, sql: &str) -> Result<String, String> {
        let output = self.psql_command().args(["-c", sql]).stdin(Stdio::null()).output();
        let output = output.unwrap_or_else(|error| not_installed("psql", &error));
        match output.status.success() {
            true => Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned()),
            false => Err(String::from_utf8_lossy(&output.stderr).trim().to_owned()),
        }
    }

    /// A `psql` command connected to this server, without statements.
    pub fn psql_command(&self) -> Command {
        let mut command = Command::new(path_of("psql"));
        command.args(["-X", "-A", "-t", "-q", "-v", "ON_ERROR_STOP=1", "-h", "127.0.0.1", "-U", "postgres"]);
        command.args(["-p", &self.port.to_string(), "-d", "postgres"]);
        command
    }

    /// Kills it with all its processes (`SIGKILL`).
    pub fn kill(&mut self) {
        let children = children_of(self.process.id());
        self.process.kill();
        // Its children would exit when they notice, but that can take a while.
        signal_all(&children, Signal::KILL);
        until("the end of its processes", || children.iter().all(|pid| is_gone(*pid)).then_some(()));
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
        self.process = spawn(self.release, self.port, &self.folder, &self.settings);
        assert!(wait_until_ready(&self.folder, &mut self.process), "PostgreSQL does not start again: {}", self.log());
        self.kill_on_exit = KillOnExit::quit_and_remove(self.process.id(), self.folder.path());
    }

    /// Suspends it with all its processes (`SIGSTOP`).
    pub fn pause(&self) {
        self.process.pause();
        let children = children_of(self.process.id());
        signal_all(&children, Signal::STOP);
        until("stopped processes", || children.iter().all(|pid| is_stopped(*pid)).then_some(()));
    }

    /// Resumes it (`SIGCONT`).
    pub fn resume(&self) {
        signal_all(&children_of(self.process.id()), Signal::CONT);
        self.process.resume();
    }

    /// Promotes this standby, and waits until it is the primary.
    #[track_caller]
    pub fn promote(&self) {
        self.psql("select pg_promote(true, 60)");
        until("a primary", || (self.psql("select pg_is_in_recovery()") == "f").then_some(()));
    }

    /// The content of its log.
    pub fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }
}

single_server!(PostgresServer);

impl Drop for PostgresServer {
    fn drop(&mut self) {
        // A killed server leaks its shared memory. On SIGQUIT it exits at once, unless it is
        // suspended.
        let children = children_of(self.process.id());
        if self.process.try_wait().is_none() {
            signal_all(&children, Signal::CONT);
            self.process.resume();
            self.process.signal(Signal::QUIT);
            let deadline = Instant::now() + Duration::from_secs(10);
            while self.process.try_wait().is_none() && Instant::now() < deadline {
                std::thread::sleep(Duration::from_millis(5));
            }
        }
        drop(self.process.child().kill());
        signal_all(&children, Signal::KILL);
    }
}

/// The file with the server's clock offset. It exists only if the clock is adjustable.
const CLOCK_FILE: &str = "clock";

#[track_caller]
fn spawn(release: Option<Release>, port: u16, folder: &TempDir, settings: &[String]) -> Process {
    let clock = folder.path().join(CLOCK_FILE);
    let mut command = match clock.exists() {
        false => server_program(release, "postgres"),
        true => {
            // Preload only into the server. In `setpriv`, faketime would leave files owned by the original user.
            let mut command = unprivileged(Path::new("env"));
            command.arg(format!("LD_PRELOAD={}", faketime_library().display())).arg(path_in(release, "postgres"));
            command.env("FAKETIME_TIMESTAMP_FILE", clock);
            command.envs([("FAKETIME_NO_CACHE", "1"), ("DONT_FAKE_MONOTONIC", "1"), ("FAKETIME_DISABLE_SHM", "1")]);
            command
        }
    };
    let log = fs::File::options().create(true).append(true).open(folder.path().join("log")).expect("a log");
    command.args(["-D", &data_path(folder), "-p", &port.to_string()]);
    let defaults = [
        "listen_addresses=127.0.0.1",
        "unix_socket_directories=",
        // Many servers run at once.
        "shared_buffers=16MB",
        // Parallel tests share one server. The test of the connection count sets the default.
        "max_connections=200",
        // A killed server would leak POSIX shared memory.
        "dynamic_shared_memory_type=mmap",
        "autovacuum_naptime=5s",
    ];
    for setting in defaults.into_iter().chain(settings.iter().map(String::as_str)) {
        command.args(["-c", setting]);
    }
    Process::start(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log))
}

/// Waits until a server accepts connections; returns false if it has exited.
///
/// Like `pg_ctl`, it reads the server's status file. Starting a client for each check would cost more than the server.
#[track_caller]
fn wait_until_ready(folder: &TempDir, process: &mut Process) -> bool {
    const STATUS_LINE: usize = 7;
    let path = Path::new(&data_path(folder)).join("postmaster.pid");
    let pid = process.id().to_string();
    until("PostgreSQL to be ready", || {
        if process.try_wait().is_some() {
            return Some(false);
        }
        let text = fs::read_to_string(&path).ok()?;
        let lines: Vec<_> = text.lines().map(str::trim).collect();
        // A killed server leaves its file behind, so the process ID must match.
        let is_ready = *lines.first()? == pid && *lines.get(STATUS_LINE)? == "ready";
        is_ready.then_some(true)
    })
}
