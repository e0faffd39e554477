//! An operator's routine operations on a [`PostgresServer`].

use std::fs;
use std::path::Path;
use std::process::Command;

use rustix::process::Signal;

use super::data_folder::{data_path, new_folder};
use super::initial_data::initdb;
use super::programs::{path_in, run, server_program};
use super::server::PostgresServer;
use crate::{Release, free_port, until};

impl PostgresServer {
    /// A client program of the server's release, such as `pg_dump`, that connects to it as the superuser.
    pub fn client(&self, name: &str) -> Command {
        let mut command = Command::new(path_in(self.release, name));
        command.envs([("PGHOST", "127.0.0.1"), ("PGUSER", "postgres"), ("PGPORT", &self.port().to_string())]);
        command
    }

    /// Changes a setting with `alter system`, and waits until new sessions show `value`.
    ///
    /// # Panics
    ///
    /// If it does not take effect.
    #[track_caller]
    pub fn set(&self, name: &str, value: &str) {
        self.psql(&format!("alter system set {name} = '{value}'"));
        self.psql("select pg_reload_conf()");
        until("a reloaded setting", || (self.psql(&format!("show {name}")) == value).then_some(()));
    }

    /// Shuts it down cleanly, like `pg_ctl stop -m fast`.
    #[track_caller]
    pub fn stop(&mut self) {
        self.process.signal(Signal::INT);
        until("a clean shutdown", || self.process.try_wait());
    }

    /// Starts this stopped server as a standby of `primary`.
    ///
    /// # Panics
    ///
    /// If it does not start.
    #[track_caller]
    pub fn start_as_standby_of(&mut self, primary: &PostgresServer) {
        let signal = Path::new(&data_path(&self.folder)).join("standby.signal");
        fs::write(&signal, "").expect("a signal file");
        PostgresServer::give_to_server_user(&signal);
        self.start_again();
        self.set("primary_conninfo", &format!("host=127.0.0.1 port={} user=postgres", primary.port()));
    }

    /// Upgrades it from Debian's version with `pg_upgrade`, and starts it again on the same port.
    ///
    /// # Panics
    ///
    /// If the upgrade fails.
    #[track_caller]
    pub fn upgrade_to(&mut self, release: Release) {
        // The checksum setting must match the old cluster's, and its default changed in version 18.
        let has_checksums = self.psql("show data_checksums") == "on";
        let new = new_folder();
        initdb(Some(release), &new, if has_checksums { &[] } else { &["--no-data-checksums"] });
        self.stop();
        let old_programs = path_in(self.release, "postgres");
        let port = free_port().to_string();
        run(server_program(Some(release), "pg_upgrade")
            .current_dir(new.path())
            .args(["--no-sync", "-U", "postgres", "-p", &port, "-P", &port])
            .args(["-d", &data_path(&self.folder), "-D", &data_path(&new), "-b"])
            .arg(old_programs.parent().expect("a directory of programs")));
        (self.folder, self.release) = (new, Some(release));
        self.start_again();
    }
}
