//! [`ZooKeeperServer`]: one server of an ensemble.

use std::ffi::OsString;
use std::fs::File;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use crate::kill_on_exit::KillOnExit;
use crate::process::is_stopped;
use crate::{Process, Proxy, Release, WallClock, until};

/// One server of a [`ZooKeeper`](crate::ZooKeeper).
#[derive(Debug)]
pub struct ZooKeeperServer {
    pub(super) folder: PathBuf,
    pub(super) properties: Vec<String>,
    /// The wall clock that it reads; `None` for the machine's.
    pub(super) clock: Option<Arc<WallClock>>,
    /// `None` for Debian's.
    pub(super) release: Option<Release>,
    pub(super) client_port: u16,
    pub(super) proxy: Proxy,
    pub(super) process: Option<Process>,
    pub(super) kill_on_exit: Option<KillOnExit>,
}

/// Debian's class path: ZooKeeper, whose manifest names most of its dependencies, and the ones that TLS
/// needs beside them.
const CLASS_PATH: &str =
    "/usr/share/java/zookeeper.jar:/usr/share/java/netty-codec.jar:/usr/share/java/netty-resolver.jar";

/// A logger for standard error, with the version of the logging API that it implements. No release brings one, so a server
/// would not record its elections and expired sessions.
const LOGGER: [&str; 2] = ["/usr/share/java/slf4j-api.jar", "/usr/share/java/slf4j-simple.jar"];

impl Drop for ZooKeeperServer {
    fn drop(&mut self) {
        self.kill();
    }
}

impl ZooKeeperServer {
    /// The proxy of [`ZooKeeper::proxy_endpoints`](crate::ZooKeeper::proxy_endpoints).
    pub fn proxy(&self) -> &Proxy {
        &self.proxy
    }

    /// Its direct address, as `host:port`.
    pub fn endpoint(&self) -> String {
        format!("127.0.0.1:{}", self.client_port)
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

    /// Stops it as `zkServer.sh stop` does (`SIGTERM`), and waits until it has ended.
    pub fn stop(&mut self) {
        if let Some(process) = &self.process {
            process.terminate();
            until("ZooKeeper to stop", || is_stopped(process.id()).then_some(()));
        }
        self.kill();
    }

    /// Stops it, and starts this release on its data.
    pub fn upgrade(&mut self, release: Release) {
        self.stop();
        self.release = Some(release);
        self.start();
    }

    /// Deletes all but the last three snapshots and their logs, as `zkCleanup.sh` does.
    ///
    /// # Panics
    ///
    /// If the tool fails.
    pub fn purge(&self) {
        let mut command = self.java();
        command.arg("org.apache.zookeeper.server.PurgeTxnLog").args([&self.folder, &self.folder]).args(["-n", "3"]);
        let output = command.output().expect("java is installed");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }

    /// A `java` command with the classes of its release.
    pub fn java(&self) -> Command {
        self.java_with(&[])
    }

    /// Like [`java`](ZooKeeperServer::java), with these libraries first on the class path.
    fn java_with(&self, jars: &[&str]) -> Command {
        if self.release.is_none()
            && let Some(jar) = CLASS_PATH.split(':').next()
            && let Err(error) = std::fs::metadata(jar)
        {
            crate::process::not_installed(jar, &error);
        }
        let mut command = Command::new("java");
        // Optimize for startup time, since the server runs only for seconds.
        command.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xshare:auto", "-Xmx256m"]);
        // The counters are a file in /tmp, which a killed server leaves behind.
        command.args(["-XX:-UsePerfData", "-cp"]);
        let mut class_path = OsString::new();
        for jar in jars {
            class_path.push(format!("{jar}:"));
        }
        class_path.push(self.release.map_or_else(|| CLASS_PATH.into(), |release| release.directory().join("jars/*")));
        command.arg(class_path);
        command
    }

    /// The directory of its data.
    pub fn data(&self) -> PathBuf {
        self.folder.join("version-2")
    }

    /// Starts it on its existing data, and waits until it serves.
    pub fn start(&mut self) {
        self.spawn();
        self.wait_until_serving();
    }

    pub(super) fn spawn(&mut self) {
        if self.process.is_some() {
            return;
        }
        let log = File::options().create(true).append(true).open(self.folder.with_extension("log")).expect("a log");
        let mut command = self.java_with(&LOGGER);
        command
            .arg("-Dorg.slf4j.simpleLogger.showDateTime=true")
            .arg("-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS")
            .args(self.properties.iter().map(|property| format!("-D{property}")))
            .arg("org.apache.zookeeper.server.quorum.QuorumPeerMain")
            .arg(self.folder.join("zoo.cfg"))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log);
        if let Some(clock) = &self.clock {
            clock.preload_into(&mut command);
        }
        let process = Process::start(&mut command);
        self.kill_on_exit = Some(KillOnExit::kill(process.id()));
        self.process = Some(process);
    }

    pub(super) fn wait_until_serving(&self) {
        until("ZooKeeper to be ready", || self.mode());
    }

    /// `leader`, `follower` or `standalone`; `None` if it does not serve.
    pub(super) fn mode(&self) -> Option<String> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.client_port)).ok()?;
        stream.set_read_timeout(Some(Duration::from_secs(2))).ok()?;
        stream.write_all(b"srvr").ok()?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).ok()?;
        answer.lines().find_map(|line| line.strip_prefix("Mode: ")).map(str::to_owned)
    }
}
