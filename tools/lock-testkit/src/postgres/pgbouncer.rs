//! [`PgBouncer`]: a connection pooler.

use std::fs;
use std::process::Stdio;

use tempfile::TempDir;

use super::data_folder::new_folder;
use super::programs::{path_of, unprivileged};
use super::server::PostgresServer;
use crate::kill_on_exit::KillOnExit;
use crate::{Process, free_port, until};

/// A `pgbouncer` in transaction mode on a private port, with four server connections for up to 1000 clients. Dropping
/// it kills the process.
#[derive(Debug)]
pub struct PgBouncer {
    port: u16,
    _process: Process,
    _kill_on_exit: KillOnExit,
    _folder: TempDir,
}

impl PgBouncer {
    /// Starts it in front of `server`.
    ///
    /// # Panics
    ///
    /// If it does not start.
    #[track_caller]
    pub fn start(server: &PostgresServer) -> PgBouncer {
        PgBouncer::start_with(server, "")
    }

    /// Like [`start`](PgBouncer::start), but it ignores unknown startup options instead of refusing
    /// them.
    #[track_caller]
    pub fn start_ignoring_options(server: &PostgresServer) -> PgBouncer {
        PgBouncer::start_with(server, "ignore_startup_parameters = options,extra_float_digits\n")
    }

    /// Like [`start`](PgBouncer::start), but it requires a password: `secret` for the user `app`.
    #[track_caller]
    pub fn start_with_passwords(server: &PostgresServer) -> PgBouncer {
        PgBouncer::start_with(server, "auth_type = scram-sha-256\n")
    }

    /// Like [`start`](PgBouncer::start), but it accepts only TLS, with the certificate and key in these files.
    #[track_caller]
    pub fn start_requiring_tls(server: &PostgresServer, certificate: &str, key: &str) -> PgBouncer {
        let files = format!("client_tls_cert_file = {certificate}\nclient_tls_key_file = {key}\n");
        PgBouncer::start_with(server, &format!("client_tls_sslmode = require\n{files}"))
    }

    #[track_caller]
    fn start_with(server: &PostgresServer, settings: &str) -> PgBouncer {
        let folder = new_folder();
        let (users, ini) = (folder.path().join("users.txt"), folder.path().join("pgbouncer.ini"));
        fs::write(&users, "\"postgres\" \"\"\n\"app\" \"secret\"\n").expect("a list of users");
        for _ in 0..4 {
            let port = free_port();
            let text = format!(
                "[databases]\n* = host=127.0.0.1 port={}\n[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\n\
                 unix_socket_dir =\nauth_type = trust\nauth_file = {}\npool_mode = transaction\n\
                 default_pool_size = 4\nmax_client_conn = 1000\nadmin_users = postgres\nlogfile = {}\n{settings}",
                server.port(),
                users.display(),
                folder.path().join("log").display(),
            );
            fs::write(&ini, text).expect("a configuration");
            let mut command = unprivileged(&path_of("pgbouncer"));
            let command = command.arg("-q").arg(&ini).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
            let mut process = Process::start(command);
            let up = until("pgbouncer to listen", || match process.try_wait() {
                Some(_) => Some(false),
                None => std::net::TcpStream::connect(("127.0.0.1", port)).is_ok().then_some(true),
            });
            if up {
                let kill_on_exit = KillOnExit::quit_and_remove(process.id(), folder.path());
                return PgBouncer { port, _process: process, _kill_on_exit: kill_on_exit, _folder: folder };
            }
        }
        panic!("pgbouncer does not start: {}", fs::read_to_string(folder.path().join("log")).unwrap_or_default())
    }

    /// Its port on 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// The URL of its `postgres` database.
    pub fn url(&self) -> String {
        format!("postgres://postgres@127.0.0.1:{}/postgres", self.port)
    }
}
