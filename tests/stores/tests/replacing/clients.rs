//! [`Client`]: one lock of another library.

use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;

use lock_testkit::{Etcd, KubeScheduler, Kubernetes, Process, WAIT_TIMEOUT, until, wait_until};
use serde_json::Value;

pub(crate) trait Client {
    /// Returns whether it acquired the lock, or the library's error.
    fn try_lock(&mut self) -> Result<bool, String>;

    fn unlock(&mut self);
}

/// Starts a program, and returns the lines of its output.
fn start(command: &mut Command) -> (Process, Receiver<String>) {
    let mut process = Process::start(command.stdin(Stdio::piped()).stdout(Stdio::piped()));
    let output = BufReader::new(process.child().stdout.take().unwrap());
    let (sender, lines) = mpsc::channel();
    std::thread::spawn(move || output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
    (process, lines)
}

/// A program that answers each line with one line: a server's shell, or one of `tests/clients`.
pub(crate) struct Interactive {
    process: Process,
    answers: Receiver<String>,
    try_line: String,
    unlock_line: String,
}

impl Interactive {
    pub(crate) fn shell(command: &mut Command, try_line: String, unlock_line: String) -> Interactive {
        let (process, answers) = start(command);
        Interactive { process, answers, try_line, unlock_line }
    }

    pub(crate) fn program(mut command: Command, arguments: &[&str]) -> Interactive {
        Interactive::shell(command.args(arguments), "try".into(), "release".into())
    }

    fn ask(&mut self, line: String) -> Result<bool, String> {
        writeln!(self.process.child().stdin.as_mut().unwrap(), "{line}").unwrap();
        let answer = self.answers.recv_timeout(WAIT_TIMEOUT).expect("an answer from the other client");
        match answer.as_str() {
            "true" | "t" | "1" | "OK" => Ok(true),
            "false" | "f" | "0" | "" => Ok(false),
            _ => Err(answer),
        }
    }
}

impl Client for Interactive {
    fn try_lock(&mut self) -> Result<bool, String> {
        self.ask(self.try_line.clone())
    }

    fn unlock(&mut self) {
        assert_eq!(self.ask(self.unlock_line.clone()), Ok(true));
    }
}

/// `etcdctl lock`, which uses Go's `concurrency.Mutex`.
pub(crate) struct Etcdctl<'a> {
    pub(crate) server: &'a Etcd,
    pub(crate) name: &'a str,
    pub(crate) process: Option<Process>,
}

impl Etcdctl<'_> {
    /// It has no try, so it counts as waiting if it stays silent for this long after it has queued.
    const PATIENCE: Duration = Duration::from_secs(1);

    fn keys(&self) -> Vec<String> {
        let output = self.server.etcdctl().args(["get", "--prefix", "--keys-only", self.name]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stdout).split_whitespace().map(str::to_owned).collect()
    }
}

impl Client for Etcdctl<'_> {
    fn try_lock(&mut self) -> Result<bool, String> {
        let before = self.keys();
        let (process, lines) = start(self.server.etcdctl().args(["lock", self.name]).stderr(Stdio::null()));
        self.process = Some(process);
        wait_until("etcdctl's key", || self.keys().iter().any(|key| !before.contains(key)));
        match lines.recv_timeout(Self::PATIENCE) {
            Ok(_) => {
                // It prints a second line, and would die on a closed pipe.
                lines.recv_timeout(WAIT_TIMEOUT).unwrap();
                Ok(true)
            }
            Err(RecvTimeoutError::Timeout) => {
                self.unlock();
                Ok(false)
            }
            Err(RecvTimeoutError::Disconnected) => Err("etcdctl exited".into()),
        }
    }

    fn unlock(&mut self) {
        let mut process = self.process.take().unwrap();
        process.terminate();
        process.wait();
    }
}

/// `kube-scheduler`, which uses client-go's leader election.
pub(crate) struct Scheduler<'a> {
    pub(crate) cluster: &'a Kubernetes,
    pub(crate) namespace: &'a str,
    pub(crate) name: &'a str,
    pub(crate) leader: Option<KubeScheduler>,
}

impl Scheduler<'_> {
    fn holder(&self) -> String {
        let (_, lease) = self.cluster.request("GET", &Kubernetes::lease_path(self.namespace, self.name), "").unwrap();
        let lease: Value = serde_json::from_str(&lease).unwrap();
        lease["spec"]["holderIdentity"].as_str().unwrap_or_default().to_owned()
    }
}

impl Client for Scheduler<'_> {
    fn try_lock(&mut self) -> Result<bool, String> {
        let before = self.holder();
        let scheduler = self.cluster.start_scheduler(self.namespace, self.name);
        let is_elected = until("the scheduler's first attempt", || {
            let holder = self.holder();
            if holder != before && !holder.is_empty() && !holder.starts_with("leasehold-") {
                return Some(true);
            }
            (scheduler.refusals() > 0).then_some(false)
        });
        self.leader = is_elected.then_some(scheduler);
        Ok(is_elected)
    }

    /// Kills it, so that its Lease expires.
    fn unlock(&mut self) {
        self.leader = None;
    }
}
