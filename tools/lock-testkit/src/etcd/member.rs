//! [`EtcdMember`]: one member of a cluster.

use std::fs::File;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::kill_on_exit::KillOnExit;
use crate::{Process, Proxy, Release, until};

/// The `etcd` program of the selected release. Every release is operated with Debian's `etcdctl`.
pub(super) fn program() -> PathBuf {
    Release::selected(&[Release::Etcd37]).map_or_else(|| "etcd".into(), |release| release.program("etcd"))
}

/// One member of an [`Etcd`](crate::Etcd).
#[derive(Debug)]
pub struct EtcdMember {
    pub(super) program: PathBuf,
    pub(super) name: String,
    pub(super) data: PathBuf,
    pub(super) log: PathBuf,
    pub(super) client_port: u16,
    pub(super) peer_port: u16,
    pub(super) cluster: String,
    /// True if it was added to a running cluster.
    pub(super) joins: bool,
    /// The cluster token.
    pub(super) token: String,
    pub(super) args: Vec<String>,
    pub(super) proxy: Proxy,
    /// The proxy by which the other members reach it, in a linked cluster.
    pub(super) peer_proxy: Option<Proxy>,
    pub(super) process: Option<Process>,
    pub(super) kill_on_exit: Option<KillOnExit>,
}

impl Drop for EtcdMember {
    fn drop(&mut self) {
        self.kill();
    }
}

impl EtcdMember {
    /// The proxy of [`Etcd::proxy_endpoints`](crate::Etcd::proxy_endpoints).
    pub fn proxy(&self) -> &Proxy {
        &self.proxy
    }

    /// Its process.
    ///
    /// # Panics
    ///
    /// If it is not running.
    pub fn process(&self) -> &Process {
        self.process.as_ref().expect("the member runs")
    }

    /// Kills it (`kill -9`).
    pub fn kill(&mut self) {
        if let Some((process, kill_on_exit)) = self.process.take().zip(self.kill_on_exit.take()) {
            kill_on_exit.kill_now(process);
        }
    }

    /// Stops it as a service manager does (`SIGTERM`). A leader hands over its leadership first.
    pub fn stop(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.terminate();
            // Dropped before the process is reaped, after which its id can be reused.
            self.kill_on_exit = None;
            process.wait();
        }
    }

    /// Starts it on its existing data, and waits until it answers.
    pub fn start(&mut self) {
        self.spawn();
        self.wait_until_healthy();
    }

    pub(super) fn spawn(&mut self) {
        if self.process.is_some() {
            return;
        }
        let client = format!("http://127.0.0.1:{}", self.client_port);
        let peer = format!("http://127.0.0.1:{}", self.peer_port);
        let advertised = self.advertised_peer_url();
        let log = File::options().create(true).append(true).open(&self.log).expect("a log");
        let mut command = Command::new(&self.program);
        let state = if self.joins { "existing" } else { "new" };
        // Apart from addresses and logging, only `args` differ from etcd's defaults.
        command
            .args(["--name", &self.name, "--initial-cluster", &self.cluster, "--initial-cluster-state", state])
            .args(["--initial-cluster-token", &self.token])
            .args(&self.args)
            .arg("--data-dir")
            .arg(&self.data)
            .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
            .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &advertised])
            .args(["--logger", "zap", "--log-level", "warn"])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log);
        let process = Process::start(&mut command);
        self.kill_on_exit = Some(KillOnExit::kill(process.id()));
        self.process = Some(process);
    }

    /// The URL by which the other members reach it.
    pub(super) fn advertised_peer_url(&self) -> String {
        format!("http://127.0.0.1:{}", self.peer_proxy.as_ref().map_or(self.peer_port, Proxy::port))
    }

    pub(super) fn wait_until_healthy(&self) {
        until("a healthy etcd", || self.http("GET /health", "").filter(|body| body.contains("\"true\"")));
    }

    pub(super) fn is_leader(&self) -> bool {
        // Unlike the status, metrics need no login.
        let metrics = self.http("GET /metrics", "").unwrap_or_default();
        metrics.lines().any(|line| line == "etcd_server_is_leader 1")
    }

    /// Its id in hex, as `etcdctl` takes it.
    pub(super) fn id(&self) -> String {
        until("the id of a member", || {
            let metrics = self.http("GET /metrics", "")?;
            Some(metrics.split_once("etcd_server_id{server_id=\"")?.1.split_once('"')?.0.to_owned())
        })
    }

    /// Sends one request over plain HTTP; `None` if there is no answer within 2 seconds.
    pub(super) fn http(&self, request: &str, body: &str) -> Option<String> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.client_port)).ok()?;
        stream.set_read_timeout(Some(Duration::from_secs(2))).ok()?;
        let length = body.len();
        let head = format!("{request} HTTP/1.0\r\nHost: etcd\r\nContent-Length: {length}\r\n\r\n{body}");
        stream.write_all(head.as_bytes()).ok()?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).ok()?;
        Some(answer)
    }
}
