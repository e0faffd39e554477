//! [`Host`]: a machine with a profile, its secret files and an empty environment.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::OpenOptionsExt as _;
use std::process::{Command, Stdio};

use lock_testkit::{Process, WAIT_TIMEOUT, wait_until};
use tempfile::TempDir;

use crate::deployment::Settings;

pub(crate) struct Host {
    directory: TempDir,
    pub(crate) settings: Settings,
}

impl Host {
    pub(crate) fn new(settings: Settings) -> Host {
        let host = Host { directory: tempfile::tempdir().unwrap(), settings };
        host.write("locks.toml", &format!("[locks.app]\n{}", host.settings.profile));
        host
    }

    /// Overwrites a file in place. Only its owner may read it, as libpq requires.
    pub(crate) fn write(&self, name: &str, contents: &str) {
        let path = self.directory.path().join(name);
        let mut file = File::options().write(true).create(true).truncate(true).mode(0o600).open(path).unwrap();
        file.write_all(contents.as_bytes()).unwrap();
    }

    /// Returns a file's contents, or an empty string if it does not exist.
    pub(crate) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.directory.path().join(name)).unwrap_or_default()
    }

    /// The output of all commands.
    pub(crate) fn logs(&self) -> String {
        let mut logs = String::new();
        for entry in fs::read_dir(&self.directory).unwrap() {
            let name = entry.unwrap().file_name().into_string().unwrap();
            if name.ends_with(".log") {
                logs += &format!("\n{name}:\n{}", self.read(&name));
            }
        }
        logs
    }

    pub(crate) fn remove(&self, name: &str) {
        fs::remove_file(self.directory.path().join(name)).unwrap();
    }

    pub(crate) fn leasehold(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_leasehold"));
        command.args(arguments).current_dir(&self.directory).stdin(Stdio::null());
        command.env_clear().env("PATH", std::env::var_os("PATH").unwrap()).env("HOME", self.directory.path());
        command.env("LEASEHOLD_CONFIG", "locks.toml").envs(self.settings.variables.iter().copied());
        command
    }

    /// Starts a command whose output goes to the file `log`.
    pub(crate) fn start(&self, log: &str, arguments: &[&str]) -> Process {
        let file = File::create(self.directory.path().join(log)).unwrap();
        Process::start(self.leasehold(arguments).stdout(file.try_clone().unwrap()).stderr(file))
    }

    /// Returns the port that `serve` has printed to this log.
    pub(crate) fn port_in(&self, log: &str) -> u16 {
        wait_until("the address of serve", || {
            let text = self.read(log);
            let port = text.split_once("/\n").and_then(|(line, _)| line.rsplit(':').next()?.parse().ok());
            port.ok_or(text)
        })
    }
}

/// Returns the whole response of `serve`, with its status line.
pub(crate) fn get(port: u16, path: &str, token: &str) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    let headers = format!("Host: localhost\r\nAuthorization: Bearer {token}\r\nConnection: close\r\n");
    stream.write_all(format!("GET {path} HTTP/1.1\r\n{headers}\r\n").as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}
