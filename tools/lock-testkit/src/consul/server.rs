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
use crate::{Process, Proxy, until, wait_until};

/// One server, or one client agent, of a [`Consul`](crate::Consul).
#[derive(Debug)]
pub struct ConsulServer {
    /// The name of its node in the catalog.
    pub(super) node: String,
    /// The configuration file. The log is in the same directory.
    pub(super) settings: PathBuf,
    /// Whether it runs in development mode.
    pub(super) is_in_memory: bool,
    /// Whether requests carry the management token.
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

    /// Its direct address, as `host:port`.
    pub fn endpoint(&self) -> String {
        format!("127.0.0.1:{}", self.http_port)
    }

    /// Its process.
    ///
    /// # Panics
    ///
    /// If it is not running.
    pub fn process(&self) -> &Process {
        self.process.as_ref().expect("the server runs")
    }

    /// Kills it (`kill -9`).
    pub fn kill(&mut self) {
        if let Some((process, kill_on_exit)) = self.process.take().zip(self.kill_on_exit.take()) {
            kill_on_exit.kill_now(process);
        }
    }

    /// Stops it gracefully and waits for it to exit. A client agent also leaves the cluster.
    pub fn stop(&mut self) {
        self.process().terminate();
        self.wait_for_exit();
    }

    /// Makes it leave the cluster, as `consul leave` does, and waits until it has ended. A leader
    /// transfers its leadership first.
    pub fn leave(&mut self) {
        // It may exit before it responds.
        self.http("PUT", "/v1/agent/leave", "");
        self.wait_for_exit();
    }

    fn wait_for_exit(&mut self) {
        self.kill_on_exit = None;
        if let Some(mut process) = self.process.take() {
            process.wait();
        }
    }

    /// Starts it on its existing data, and waits until it answers.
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
        // The servers share two CPUs with the tests, so more threads would only contend.
        command.env("GOMAXPROCS", "2");
        let process = Process::start(&mut command);
        self.kill_on_exit = Some(KillOnExit::kill(process.id()));
        self.process = Some(process);
    }

    /// Waits until it serves consistent reads and, if the catalog is readable, until it can create sessions.
    pub(super) fn wait_until_serving(&self) {
        // Rejecting the token counts too, because that also needs a leader.
        let is_answered = |(status, _): &(u16, String)| *status < 500;
        let read = || self.http("GET", "/v1/kv/%25serving?consistent", "");
        let (status, _) = until("Consul to be ready", || read().filter(is_answered));
        if status == 403 && !self.has_acl {
            // With a caller's own ACL settings, there is no token to read the catalog with.
            return;
        }
        self.wait_until_registered();
    }

    /// A session needs the agent's node and its health check. The leader serves reads before it registers them.
    fn wait_until_registered(&self) {
        let path = format!("/v1/health/node/{}?consistent&filter=CheckID==serfHealth", self.node);
        wait_until("a healthy node in Consul's catalog", || match self.http("GET", &path, "") {
            Some((200, checks)) if checks.contains(r#""passing""#) => Ok(()),
            reply => Err(reply),
        });
    }

    /// Sends one request. Returns the status and the body, or `None` if there is no response within 10 seconds.
    pub fn http(&self, method: &str, path: &str, body: &str) -> Option<(u16, String)> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.http_port)).ok()?;
        stream.set_read_timeout(Some(Duration::from_secs(10))).ok()?;
        let length = body.len();
        let token = if self.has_acl { format!("X-Consul-Token: {MANAGEMENT_TOKEN}\r\n") } else { String::new() };
        // HTTP/1.0 avoids chunked encoding.
        let head = format!("{method} {path} HTTP/1.0\r\nHost: consul\r\n{token}Content-Length: {length}\r\n\r\n{body}");
        stream.write_all(head.as_bytes()).ok()?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).ok()?;
        let (head, body) = answer.split_once("\r\n\r\n")?;
        Some((head.split(' ').nth(1)?.parse().ok()?, body.to_owned()))
    }
}
