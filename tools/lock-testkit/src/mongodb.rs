//! [`MongoDb`]: a standalone MongoDB or a replica set.

use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;

use crate::cluster::cluster;
use crate::daemon::Daemon;
use crate::kill_on_exit::KillOnExit;
use crate::process::not_installed;
use crate::{Process, Release, free_port, new_folder, wait_until};

/// Runs one command. conda-forge's package has no shell, and the Rust driver would be compiled for every store's tests.
const CLIENT: &str = "
import sys, pymongo
from bson import json_util
port, database, command = sys.argv[1:]
client = pymongo.MongoClient('127.0.0.1', int(port), directConnection=True, serverSelectionTimeoutMS=2000)
print(json_util.dumps(client[database].command(json_util.loads(command))))
";

/// A standalone MongoDB, or the replica set `test`, on loopback.
#[derive(Debug)]
pub struct MongoDb {
    members: Vec<Member>,
    program: PathBuf,
    folder: TempDir,
    _removal: KillOnExit,
}

#[derive(Debug)]
struct Member {
    daemon: Daemon,
    port: u16,
    data: PathBuf,
}

impl Member {
    fn new(program: &Path, port: u16, data: PathBuf, options: &[&str]) -> Member {
        fs::create_dir_all(&data).expect("a data directory");
        let mut command = Command::new(program);
        // A killed server would leave its socket file behind.
        command.args(["--bind_ip", "127.0.0.1", "--nounixsocket", "--port", &port.to_string()]);
        command.arg("--dbpath").arg(&data).args(options);
        Member { daemon: Daemon::new(command, data.with_extension("log")), port, data }
    }

    fn process(&self) -> &Process {
        self.daemon.process()
    }

    fn kill(&mut self) {
        self.daemon.kill();
    }
}

impl MongoDb {
    /// Starts a standalone server, or a replica set of several, and waits until it takes writes.
    ///
    /// # Panics
    ///
    /// If `mongod` is not installed, or does not start. A replica set also needs Debian's `python3-pymongo`.
    pub fn start(servers: usize) -> MongoDb {
        if servers == 1 {
            return MongoDb::start_with(&[]);
        }
        let set = MongoDb::launch(servers, &["--replSet", "test"]);
        set.initiate();
        set
    }

    /// Starts one server with these options.
    pub fn start_with(options: &[&str]) -> MongoDb {
        MongoDb::launch(1, options)
    }

    fn launch(servers: usize, options: &[&str]) -> MongoDb {
        let folder = new_folder();
        let program = match Release::selected(&[Release::MongoDb50]) {
            Some(release) => release.program("mongod"),
            None => Release::MongoDb8.program_or_on_path("mongod"),
        };
        let mut members = Vec::new();
        for index in 0..servers {
            members.push(Member::new(&program, free_port(), folder.path().join(index.to_string()), options));
        }
        let mut started = MongoDb { members, program, _removal: KillOnExit::remove(folder.path()), folder };
        started.start_processes();
        started
    }

    /// Forms the replica set from servers that run with `--replSet test`, and waits for its primary.
    pub fn initiate(&self) {
        let mut members = Vec::new();
        for (index, address) in self.endpoints().iter().enumerate() {
            members.push(format!(r#"{{"_id": {index}, "host": "{address}"}}"#));
        }
        let command = format!(r#"{{"replSetInitiate": {{"_id": "test", "members": [{}]}}}}"#, members.join(","));
        wait_until("the replica set's creation", || self.command_on(0, "admin", &command));
        self.await_members();
    }

    /// Stops the servers, and starts them on the same data and ports with other options.
    pub fn restart_with(&mut self, options: &[&str]) {
        for member in &mut self.members {
            member.daemon.stop();
            *member = Member::new(&self.program, member.port, member.data.clone(), options);
        }
        self.start_processes();
    }

    /// The URL of a store in this database. It has no parameters.
    pub fn url(&self, database: &str) -> String {
        format!("mongodb://{}/{database}", self.endpoints().join(","))
    }

    /// Runs a command, given as JSON, on the primary without a login. Returns the reply as JSON.
    ///
    /// # Panics
    ///
    /// If the command fails.
    pub fn command(&self, database: &str, command: &str) -> String {
        self.command_on(self.leader(), database, command).unwrap_or_else(|error| panic!("{command}: {error}"))
    }

    /// Shuts one server down cleanly, as for an upgrade.
    pub fn stop(&mut self, index: usize) {
        self.members[index].daemon.stop();
    }

    /// Starts one server unless it runs, and waits until it accepts connections.
    pub fn start_one(&mut self, index: usize) {
        let Member { daemon, port, .. } = &mut self.members[index];
        daemon.start(|| TcpStream::connect(("127.0.0.1", *port)).is_ok());
    }

    fn command_on(&self, index: usize, database: &str, command: &str) -> Result<String, String> {
        let port = self.members[index].port.to_string();
        // Another Python on the PATH would not have Debian's modules.
        let output = Command::new("/usr/bin/python3").args(["-c", CLIENT, &port, database, command]).output();
        let output = output.unwrap_or_else(|error| not_installed("python3", &error));
        if !output.status.success() {
            return Err(String::from_utf8_lossy(&output.stderr).lines().last().unwrap_or_default().to_owned());
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Succeeds if one of these fields is true in the server's reply to `hello`.
    fn has_role(&self, index: usize, roles: &[&str]) -> Result<(), String> {
        let hello = self.command_on(index, "admin", r#"{"hello": 1}"#)?;
        if roles.iter().any(|role| hello.contains(&format!(r#""{role}": true"#))) {
            return Ok(());
        }
        // Each check starts a process, which must not starve the servers.
        std::thread::sleep(Duration::from_millis(500));
        Err(hello)
    }

    fn endpoints(&self) -> Vec<String> {
        self.members.iter().map(|member| format!("127.0.0.1:{}", member.port)).collect()
    }

    fn leader(&self) -> usize {
        if self.members.len() == 1 {
            return 0;
        }
        self.await_primary()
    }

    fn await_primary(&self) -> usize {
        let mut index = self.members.len() - 1;
        wait_until("a primary", || {
            index = (index + 1) % self.members.len();
            self.has_role(index, &["isWritablePrimary"]).map(|()| index)
        })
    }

    fn await_members(&self) {
        for index in 0..self.members.len() {
            wait_until("a member's recovery", || self.has_role(index, &["isWritablePrimary", "secondary"]));
        }
        self.await_primary();
    }

    fn start_processes(&mut self) {
        // They start side by side.
        for member in &mut self.members {
            member.daemon.start(|| true);
        }
        for index in 0..self.members.len() {
            self.start_one(index);
        }
    }

    fn start_all(&mut self) {
        self.start_processes();
        if self.members.len() > 1 {
            self.await_members();
        }
    }

    fn kill_all(&mut self) {
        for member in &mut self.members {
            member.kill();
        }
    }
}

cluster!(MongoDb, members, port);
