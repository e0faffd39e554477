//! [`RedisServer`]: a server on a private port.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};

use tempfile::TempDir;

use crate::folder::new_folder;
use crate::kill_on_exit::KillOnExit;
use crate::process::not_installed;
use crate::server::single_server;
use crate::{Process, Release, WallClock, free_port, until};

/// A `redis-server` on a private port. Dropping it kills the server and removes its data directory.
#[derive(Debug)]
pub struct RedisServer {
    port: u16,
    settings: Vec<String>,
    program: PathBuf,
    clock: Option<WallClock>,
    // Drop order matters: disarm the guard, then reap the process, then remove the directory.
    kill_on_exit: Option<KillOnExit>,
    process: Process,
    folder: TempDir,
}

impl RedisServer {
    /// Starts a server with these settings, such as `["--appendonly", "yes"]`. By default it has
    /// no append-only file, and a snapshot takes at least a minute to become due.
    ///
    /// # Panics
    ///
    /// If it does not start.
    #[track_caller]
    pub fn start(settings: &[&str]) -> RedisServer {
        RedisServer::start_with(selected_program(), None, settings)
    }

    /// Starts a server with an adjustable wall clock; see [`set_clock`](RedisServer::set_clock).
    ///
    /// # Panics
    ///
    /// If it does not start.
    #[track_caller]
    pub fn start_with_clock(settings: &[&str]) -> RedisServer {
        RedisServer::start_with(selected_program(), Some(WallClock::new()), settings)
    }

    /// Starts Kvrocks, which speaks the protocol of Redis, with its defaults. Only the full tier installs it.
    ///
    /// # Panics
    ///
    /// If it does not start.
    #[track_caller]
    pub fn kvrocks() -> RedisServer {
        RedisServer::start_with(Release::Kvrocks214.program("kvrocks"), None, &[])
    }

    #[track_caller]
    fn start_with(program: PathBuf, clock: Option<WallClock>, settings: &[&str]) -> RedisServer {
        let port = free_port();
        let folder = new_folder();
        let settings: Vec<_> = settings.iter().map(|setting| (*setting).to_owned()).collect();
        let process = spawn(&program, port, &folder, &settings, clock.as_ref());
        let kill_on_exit = Some(KillOnExit::kill_and_remove(process.id(), folder.path()));
        let mut server = RedisServer { port, settings, program, clock, kill_on_exit, process, folder };
        server.wait_until_ready();
        server
    }

    /// Sets its wall clock this many seconds ahead of the machine's, or behind it.
    ///
    /// # Panics
    ///
    /// If it was started without an adjustable clock, or ignores it.
    #[track_caller]
    pub fn set_clock(&self, ahead: i64) {
        self.clock.as_ref().expect("the server has an adjustable clock").set(ahead);
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).expect("a time after 1970");
        let wanted = i64::try_from(now.as_secs()).expect("a small time") + ahead;
        until("the server to use the new time", || {
            let shown: i64 = self.cli(&["TIME"]).lines().next()?.parse().ok()?;
            ((shown - wanted).abs() < 100).then_some(())
        });
    }

    /// Starts a replica of `master`, and waits until it is synced.
    #[track_caller]
    pub fn replica_of(master: &RedisServer, settings: &[&str]) -> RedisServer {
        let port = master.port.to_string();
        let mut all = vec!["--replicaof", "127.0.0.1", &port];
        all.extend(settings);
        let replica = RedisServer::start(&all);
        replica.wait_until_synced();
        replica
    }

    /// Waits until this replica has its master's data.
    #[track_caller]
    pub fn wait_until_synced(&self) {
        until("the link to the master", || self.cli(&["INFO", "replication"]).contains("link_status:up").then_some(()));
    }

    /// Its port on 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Its directory, for its files and its unix socket.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Its URL.
    pub fn url(&self) -> String {
        format!("redis://127.0.0.1:{}", self.port)
    }

    /// The output of `redis-cli` for a command, without a login.
    #[track_caller]
    pub fn cli(&self, words: &[&str]) -> String {
        cli(self.port, words)
    }

    /// Kills it (`SIGKILL`).
    pub fn kill(&mut self) {
        drop(self.process.child().kill());
        self.kill_on_exit = None;
        self.process.wait();
    }

    /// Shuts it down cleanly (`SIGTERM`), as an operator does.
    #[track_caller]
    pub fn stop(&mut self) {
        self.process.terminate();
        self.process.wait();
        self.kill_on_exit = None;
    }

    /// Shuts it down, and starts this release on its data.
    #[track_caller]
    pub fn upgrade(&mut self, release: Release) {
        self.stop();
        self.program = release.program("redis-server");
        self.start_again();
    }

    /// Takes a backup with `redis-cli --rdb`.
    ///
    /// # Panics
    ///
    /// If no backup is written.
    #[track_caller]
    pub fn back_up(&self) {
        let file = self.folder().join("backup.rdb");
        self.cli(&["--rdb", &file.to_string_lossy()]);
        assert!(fs::read(file).is_ok_and(|backup| !backup.is_empty()), "redis-cli --rdb wrote no backup");
    }

    /// Kills it and starts it again, on the same port and directory.
    #[track_caller]
    pub fn restart(&mut self) {
        self.kill();
        self.start_again();
    }

    /// Starts it again after it has ended, on the same port and directory.
    #[track_caller]
    pub fn start_again(&mut self) {
        self.repair_unsynced_log();
        self.process = spawn(&self.program, self.port, &self.folder, &self.settings, self.clock.as_ref());
        self.kill_on_exit = Some(KillOnExit::kill_and_remove(self.process.id(), self.folder.path()));
        self.wait_until_ready();
    }

    /// A power loss can leave a torn end in a log that is never synced. Redis then refuses to start, and tells the
    /// operator to run this tool.
    fn repair_unsynced_log(&self) {
        let manifest = self.folder().join("appendonlydir/appendonly.aof.manifest");
        if self.settings.windows(2).any(|pair| pair == ["--appendfsync", "no"]) && manifest.exists() {
            // If the repair fails, so does the start, which shows the server's log.
            drop(Command::new("sh").args(["-c", r#"echo y | redis-check-aof --fix "$0""#]).arg(manifest).output());
        }
    }

    /// Suspends it (`SIGSTOP`).
    pub fn pause(&self) {
        self.process.pause();
    }

    /// Resumes it (`SIGCONT`).
    pub fn resume(&self) {
        self.process.resume();
    }

    #[track_caller]
    fn wait_until_ready(&mut self) {
        until("Redis to be ready", || {
            if let Some(status) = self.process.try_wait() {
                let log = fs::read_to_string(self.folder.path().join("server.log")).unwrap_or_default();
                panic!("the Redis at port {} has ended, {status}: {log}", self.port);
            }
            let answer = self.cli(&["PING"]);
            (answer == "PONG" || answer.starts_with("NOAUTH")).then_some(())
        });
    }
}

single_server!(RedisServer);

impl Drop for RedisServer {
    fn drop(&mut self) {
        drop(self.process.child().kill());
    }
}

/// The server program of the selected release. Valkey installs one under this name too.
pub(super) fn selected_program() -> PathBuf {
    let release = Release::selected(&[Release::Redis8, Release::Valkey9]);
    release.map_or_else(|| "redis-server".into(), |release| release.program("redis-server"))
}

#[track_caller]
fn spawn(program: &Path, port: u16, folder: &TempDir, settings: &[String], clock: Option<&WallClock>) -> Process {
    let folder = folder.path().to_str().expect("the directory name is UTF-8");
    let mut command = Command::new(program);
    command.args(["--port", &port.to_string(), "--bind", "127.0.0.1", "--dir", folder]);
    // Kvrocks has neither of these settings.
    if !program.ends_with("kvrocks") {
        // The delay is only a timer: a master waits for more replicas before it syncs the first.
        command.args(["--logfile", "server.log", "--repl-diskless-sync-delay", "0"]);
    }
    command.args(settings);
    if let Some(clock) = clock {
        clock.preload_into(&mut command);
    }
    Process::start(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()))
}

#[track_caller]
pub(super) fn cli(port: u16, words: &[&str]) -> String {
    // A suspended server does not answer.
    let mut command = Command::new("timeout");
    command.args(["30", "redis-cli", "-h", "127.0.0.1", "-p", &port.to_string()]).args(words).stdin(Stdio::null());
    match command.output() {
        Ok(output) => String::from_utf8_lossy(&output.stdout).trim().to_owned(),
        Err(error) => not_installed("redis-cli", &error),
    }
}

/// The URL of a quorum of these servers.
pub fn redlock_url(servers: &[RedisServer]) -> String {
    let hosts: Vec<_> = servers.iter().map(|server| format!("127.0.0.1:{}", server.port)).collect();
    format!("redlock://{}", hosts.join(","))
}

/// A key prefix that is unique within this process.
pub fn unique_prefix() -> String {
    static PREFIXES: AtomicU32 = AtomicU32::new(0);
    format!("test{}:", PREFIXES.fetch_add(1, Ordering::Relaxed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsynced_server_restarts_with_a_torn_log() {
        let mut server = RedisServer::start(&["--appendonly", "yes", "--appendfsync", "no"]);
        server.cli(&["SET", "kept", "1"]);
        server.kill();
        let log = server.folder().join("appendonlydir/appendonly.aof.1.incr.aof");
        fs::write(&log, [fs::read(&log).unwrap(), vec![0; 100]].concat()).unwrap();
        server.start_again();
        assert_eq!(server.cli(&["GET", "kept"]), "1");
    }
}
