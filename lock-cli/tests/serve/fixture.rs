//! A store with its commands, and a running `leasehold serve`.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

use lock_testkit::{Process, RedisServer, wait_until};
use serde_json::Value;
use tempfile::{NamedTempFile, TempDir};

use crate::serve::http::{self, Response};

/// The queue entries of this name last for a minute, so that a starved waiter keeps its place.
pub(crate) const QUEUED_NAME: &str = "queued/leasehold-test-long-entries";
pub(crate) const MARKUP: &str = r#"<img src=x onerror="document.title='x'">\"#;

pub(crate) struct Store {
    pub(crate) url: String,
    directory: TempDir,
}

impl Store {
    pub(crate) fn at(url: String) -> Store {
        Store { url, directory: tempfile::tempdir().unwrap() }
    }

    pub(crate) fn sqlite() -> Store {
        let mut store = Store::at(String::new());
        store.url = format!("sqlite:{}", store.path("locks.db").display());
        store.succeed(&["run", "created", "true"]);
        store
    }

    /// Raises the timeouts for a busy machine.
    pub(crate) fn redis(server: &RedisServer) -> Store {
        Store::at(server.url() + "?connect_timeout=30s&response_timeout=30s")
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(crate) fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_leasehold"));
        command.args(args).current_dir(&self.directory).env("LEASEHOLD_STORE", &self.url).stdin(Stdio::null());
        command
    }

    pub(crate) fn output(&self, args: &[&str]) -> Output {
        self.command(args).output().unwrap()
    }

    /// Returns the standard output of a command that must succeed.
    pub(crate) fn succeed(&self, args: &[&str]) -> String {
        let output = self.output(args);
        assert!(output.status.success(), "{args:?}: {output:?}");
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    }

    pub(crate) fn json(&self, args: &[&str]) -> Value {
        serde_json::from_slice(&self.output(args).stdout).unwrap()
    }

    pub(crate) fn start(&self, args: &[&str]) -> Process {
        Process::start(self.command(args).stdout(Stdio::null()).stderr(Stdio::null()))
    }

    /// Returns the holder's ID.
    pub(crate) fn acquire(&self, name: &str) -> String {
        self.succeed(&["acquire", "--ttl", "1h", name])
    }

    pub(crate) fn start_waiter(&self) -> Process {
        self.start(&["run", "--info", "the waiter", QUEUED_NAME, "true"])
    }

    /// Records a run of a job, whose state then does not change with time.
    pub(crate) fn run_job(&self, name: &str, program: &str) {
        let output = self.output(&["run", "--once-for", "today", name, program]);
        assert_eq!(output.status.success(), program == "true", "{output:?}");
    }

    pub(crate) fn serve(&self, args: &[&str]) -> Server {
        let log = NamedTempFile::new().unwrap();
        let mut command = self.command(&["serve"]);
        if !args.contains(&"--listen") {
            command.args(["--listen", "127.0.0.1:0"]);
        }
        if !args.contains(&"--interval") {
            command.args(["--interval", "200ms"]);
        }
        let process = Process::start(command.args(args).stderr(File::create(&log).unwrap()));
        let port = wait_until("the server's address", || {
            let text = fs::read_to_string(&log).unwrap();
            let port = text.split_once(" at http://127.0.0.1:").and_then(|(_, rest)| rest.split_once('/'));
            port.map(|(port, _)| port.parse().unwrap()).ok_or(text.clone())
        });
        Server { process, port, log }
    }
}

pub(crate) struct Server {
    pub(crate) process: Process,
    pub(crate) port: u16,
    log: NamedTempFile,
}

impl Server {
    pub(crate) fn send(&self, request: &str, headers: &[&str]) -> Response {
        http::send(self.port, request, headers, "").unwrap_or_else(|error| panic!("{request}: {error}; {}", self.log()))
    }

    pub(crate) fn get(&self, path: &str) -> Response {
        self.send(&format!("GET {path}"), &[])
    }

    #[track_caller]
    pub(crate) fn wait_for(&self, path: &str, condition: impl Fn(&Response) -> bool) -> Response {
        wait_until(path, || {
            let response = self.get(path);
            if condition(&response) { Ok(response) } else { Err(response) }
        })
    }

    #[track_caller]
    pub(crate) fn wait_for_status(&self, path: &str, status: u16) -> Response {
        self.wait_for(path, |response| response.status == status)
    }

    /// Waits until a series, given with its labels, has this value. Returns all metrics of that moment.
    #[track_caller]
    pub(crate) fn wait_for_sample(&self, series: &str, value: f64) -> Response {
        self.wait_for("/metrics", |metrics| sample(metrics, series) == Some(value))
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap()
    }
}

/// The value of a series, given with its labels.
pub(crate) fn sample(metrics: &Response, series: &str) -> Option<f64> {
    metrics.body.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok())
}

/// Holds 10,000 locks, of which the last by name and the youngest is [`QUEUED_NAME`].
pub(crate) fn hold_many(redis: &RedisServer, store: &Store) {
    store.acquire("bulk/0");
    // Copying one lease is much faster than acquiring each.
    let copy = "for n = 1, 9998 do redis.call('COPY', 'lock:bulk/0', 'lock:bulk/' .. n) end";
    redis.cli(&["EVAL", copy, "0"]);
    store.acquire(QUEUED_NAME);
}
