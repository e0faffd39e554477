//! [`ConsulServer`]: one server, or one client agent, of a datacenter.

use std::fs::File;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use super::acl::MANAGEMENT_TOKEN;
use super::program::program;
use crate::kill_on_exit::KillOnExit;
use crate::{Process, Proxy, until};

/// One server, or one client agent, of a [`Consul`](crate::Consul).
#[derive(Debug)]
pub struct ConsulServer {
    /// The file of its settings; its log is beside it.
    pub(super) settings: PathBuf,
    /// It runs in development mode.
    pub(super) is_in_memory: bool,
    /// Requests to it carry the management token.
    pub(super) has_acl: bool,
    pub(super) http_port: u16,
    pub(super) wan_port: u16,
    pub(super) proxy: Proxy,
    pub(super) process: Option<Process>,
    pub(super) kill_on_exit: Option<KillOnExit>,
}

impl Drop for ConsulServer {
    fn drop(&mut self) {
        self.kill();
    }
}

impl ConsulServer {
    /// The proxy of [`Consul::proxy_endpoints`](crate::Consul::proxy_endpoints).
    pub fn proxy(&self) -> &Proxy {
        &self.proxy
    }

    /// Its own address, as `host:port`.
    pub fn endpoint(&self) -> String {
        format!("127.0.0.1:{}", self.http_port)
    }

    /// Its process.
    ///
    /// # Panics
    ///
    /// If it does not run.
    pub fn process(&self) -> &Process {
        self.process.as_ref().expect("the server runs")
    }

    /// Kills it (`kill -9`).
    pub fn kill(&mut self) {
        if let Some((process, kill_on_exit)) = self.process.take().zip(self.kill_on_exit.take()) {
            kill_on_exit.kill_now(process);
        }
    }

    /// Asks it to end, as an operator does, and waits until it has. A client agent leaves the
    /// cluster then.
    pub fn stop(&mut self) {
        self.process().terminate();
        self.wait_for_exit();
    }

    /// Makes it leave the cluster, as `consul leave` does, and waits until it has ended. A leader
    /// transfers its leadership first.
    pub fn leave(&mut self) {
        // It may end before it answers.
        self.http("PUT", "/v1/agent/leave", "");
        self.wait_for_exit();
    }

    fn wait_for_exit(&mut self) {
        self.kill_on_exit = None;
        if let Some(mut process) = self.process.take() {
            process.wait();
        }
    }

    /// Starts it on its data, and waits until it answers.
    pub fn start(&mut self) {
        self.spawn();
        self.wait_until_serving();
    }

    pub(super) fn spawn(&mut self) {
        if self.process.is_some() {
            return;
        }
        let log = self.settings.with_extension("log");
        let log = File::options().create(true).append(true).open(log).expect("a log");
        let mut command = Command::new(program());
        command.arg("agent").args(self.is_in_memory.then_some("-dev")).arg("-config-file").arg(&self.settings);
        command.stdin(Stdio::null()).stdout(log).stderr(Stdio::null());
        // Two servers share two processors with the tests: more threads only wait for each other.
        command.env("GOMAXPROCS", "2");
        let process = Process::start(&mut command);
        self.kill_on_exit = Some(KillOnExit::kill(process.id()));
        self.process = Some(process);
    }

    /// Waits until it answers a reading that a majority has confirmed.
    pub(super) fn wait_until_serving(&self) {
        // Also to a token that it refuses, which it can do only when it has a leader.
        let is_answered = |(status, _): &(u16, String)| *status < 500;
        until("a Consul that serves", || self.http("GET", "/v1/kv/%25serving?consistent", "").filter(is_answered));
    }

    /// Sends one request; the status and the body of the answer, or `None` if there is none within 10
    /// seconds.
    pub fn http(&self, method: &str, path: &str, body: &str) -> Option<(u16, String)> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.http_port)).ok()?;
        stream.set_read_timeout(Some(Duration::from_secs(10))).ok()?;
        let length = body.len();
        let token = if self.has_acl { format!("X-Consul-Token: {MANAGEMENT_TOKEN}\r\n") } else { String::new() };
        // Without the chunks of HTTP/1.1.
        let head = format!("{method} {path} HTTP/1.0\r\nHost: consul\r\n{token}Content-Length: {length}\r\n\r\n{body}");
        stream.write_all(head.as_bytes()).ok()?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).ok()?;
        let (head, body) = answer.split_once("\r\n\r\n")?;
        Some((head.split(' ').nth(1)?.parse().ok()?, body.to_owned()))
    }
}
