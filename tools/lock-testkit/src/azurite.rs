//! [`Azurite`]: Microsoft's emulator of Azure Blob Storage.

use std::path::PathBuf;
use std::process::Command;

use tempfile::TempDir;

use crate::curl::curl;
use crate::daemon::Daemon;
use crate::kill_on_exit::KillOnExit;
use crate::{Release, Server, free_port, new_folder};

/// An Azurite blob server on loopback, with one account and the container `locks`.
///
/// It saves its data only every five seconds, so a [crash](Server::crash) loses acknowledged writes. A
/// [restart](Server::restart) is therefore a clean one.
#[derive(Debug)]
pub struct Azurite {
    daemon: Daemon,
    port: u16,
    _folder: (TempDir, KillOnExit),
}

impl Azurite {
    /// The account's name and key, as `ACCOUNT:KEY`.
    pub const LOGIN: &str = "testaccount:dGVzdHNlY3JldDEy";
    /// A shared access signature for the whole account, made with its key.
    pub const SAS: &str = "sv=2019-12-12&ss=b&srt=sco&sp=rwdlc&se=2099-01-01T00%3A00%3A00Z\
                           &sig=00fxZRRUm9lPzTjqFElU05waFjhlY931yHNmIihYRrw%3D";

    /// Starts it, and waits until it answers.
    ///
    /// # Panics
    ///
    /// If it is not installed, or does not start.
    pub fn start() -> Azurite {
        let (folder, port) = (new_folder(), free_port());
        let mut command = Command::new(Release::Azurite335.program_or_on_path("azurite-blob"));
        command.args(["--blobHost", "127.0.0.1", "--blobPort", &port.to_string(), "--silent", "--disableTelemetry"]);
        // The client may name a newer version of the API than the emulator knows.
        command.args(["--skipApiVersionCheck", "--location"]).arg(folder.path());
        command.env("AZURITE_ACCOUNTS", Azurite::LOGIN);
        let (daemon, removal) = (Daemon::new(command, folder.path().join("log")), KillOnExit::remove(folder.path()));
        let mut azurite = Azurite { daemon, port, _folder: (folder, removal) };
        azurite.recover();
        azurite
    }

    /// Restarts it with this second key of the account, in Base64, instead of any earlier one.
    pub fn restart_with_second_key(&mut self, key: &str) {
        self.daemon.set_variable("AZURITE_ACCOUNTS", &format!("{}:{key}", Azurite::LOGIN));
        self.restart();
    }

    /// The version in the `Server` header of its replies, or `None` if it does not answer.
    pub fn version(&self) -> Option<String> {
        let container = format!("{}/locks?restype=container&{}", self.endpoint(), Azurite::SAS);
        let (_, reply) = curl("GET", &container, &["--include"])?;
        let (_, rest) = reply.split_once("Azurite-Blob/")?;
        rest.lines().next().map(str::to_owned)
    }

    /// The account's address, as `http://host:port/ACCOUNT`.
    pub fn endpoint(&self) -> String {
        format!("http://127.0.0.1:{}/testaccount", self.port)
    }

    /// The URL of a store under this prefix, with the endpoint and the account's key.
    pub fn url(&self, prefix: &str) -> String {
        format!("az://{}@locks/{prefix}?endpoint={}", Azurite::LOGIN, self.endpoint())
    }
}

impl Server for Azurite {
    fn ports(&self) -> Vec<u16> {
        vec![self.port]
    }

    fn logs(&self) -> Vec<PathBuf> {
        vec![self.daemon.log_file()]
    }

    fn pause(&self) {
        self.daemon.process().pause();
    }

    fn resume(&self) {
        self.daemon.process().resume();
    }

    fn crash(&mut self) {
        self.daemon.kill();
    }

    fn recover(&mut self) {
        let container = format!("{}/locks?restype=container&{}", self.endpoint(), Azurite::SAS);
        self.daemon.start(|| curl("PUT", &container, &[]).is_some_and(|(status, _)| matches!(status, 201 | 409)));
    }

    fn restart(&mut self) {
        self.daemon.stop();
        self.recover();
    }
}
