//! [`Pgpool`]: a proxy that sends reads to a standby.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use rustix::process::Signal;
use tempfile::TempDir;

use super::data_folder::new_folder;
use super::programs::{path_of, unprivileged};
use super::server::PostgresServer;
use crate::kill_on_exit::KillOnExit;
use crate::{Process, free_port, until};

/// Pgpool-II on a private port, with a standby whose replay is paused. Every read that it balances goes to that standby,
/// and so returns outdated rows. Dropping it stops both.
#[derive(Debug)]
pub struct Pgpool {
    port: u16,
    process: Process,
    _kill_on_exit: KillOnExit,
    _folder: TempDir,
    standby: PostgresServer,
}

impl Pgpool {
    /// The setting with which Pgpool-II also balances reads that call a volatile function.
    pub const FUNCTION_LIST: &str = "write_function_list = 'nextval,setval'";

    /// Starts it in front of `primary` and a new standby, with these additional lines of `pgpool.conf`.
    ///
    /// # Panics
    ///
    /// If it does not start, or does not balance reads.
    #[track_caller]
    pub fn start(primary: &PostgresServer, settings: &[&str]) -> Pgpool {
        let standby = PostgresServer::standby_of(primary, &[]);
        pause_replay(&standby);
        let folder = new_folder();
        // Another process may take the port before Pgpool-II binds it.
        for _ in 0..4 {
            let port = free_port();
            let text = configuration(folder.path(), port, primary, &standby) + &settings.join("\n") + "\n";
            let mut process = spawn(folder.path(), &text);
            let is_up = until("Pgpool-II to balance a read", || match process.try_wait() {
                Some(_) => Some(false),
                None => reads_from(&standby, port).then_some(true),
            });
            if is_up {
                let kill_on_exit = KillOnExit::quit_and_remove(process.id(), folder.path());
                return Pgpool { port, process, _kill_on_exit: kill_on_exit, _folder: folder, standby };
            }
        }
        panic!("Pgpool-II does not start: {}", fs::read_to_string(folder.path().join("log")).unwrap_or_default())
    }

    /// The URL of its `postgres` database.
    pub fn url(&self) -> String {
        format!("postgres://postgres@127.0.0.1:{}/postgres", self.port)
    }

    /// Lets the standby replay what `primary` has committed, and pauses it again. Pgpool-II logs in to both servers, so
    /// a new database or role needs this.
    #[track_caller]
    pub fn catch_up(&self, primary: &PostgresServer) {
        let target = primary.psql("select pg_current_wal_flush_lsn()");
        // A concurrent call may pause the replay at its own target, so each check resumes it.
        let has_replayed = format!("select pg_last_wal_replay_lsn() >= '{target}' from pg_wal_replay_resume()");
        until("the standby to catch up", || (self.standby.psql(&has_replayed) == "t").then_some(()));
        pause_replay(&self.standby);
    }
}

impl Drop for Pgpool {
    fn drop(&mut self) {
        // Killing it would leave its child processes and shared memory behind.
        if self.process.try_wait().is_none() {
            self.process.signal(Signal::QUIT);
            self.process.wait();
        }
    }
}

#[track_caller]
fn pause_replay(standby: &PostgresServer) {
    let state = "select pg_get_wal_replay_pause_state() from pg_wal_replay_pause()";
    until("the replay to pause", || (standby.psql(state) == "paused").then_some(()));
}

/// Returns true if a plain read at `port` reaches `standby`.
fn reads_from(standby: &PostgresServer, port: u16) -> bool {
    let output = standby.psql_command().args(["-p", &port.to_string(), "-c", "select inet_server_port()"]).output();
    output.is_ok_and(|output| String::from_utf8_lossy(&output.stdout).trim() == standby.port().to_string())
}

fn configuration(folder: &Path, port: u16, primary: &PostgresServer, standby: &PostgresServer) -> String {
    let folder = folder.display();
    let primary_port = primary.port();
    let standby_port = standby.port();
    format!(
        "backend_clustering_mode = 'streaming_replication'
         listen_addresses = '127.0.0.1'
         port = {port}
         # Later releases have the second name for this setting.
         socket_dir = '{folder}'
         unix_socket_directories = '{folder}'
         pcp_listen_addresses = ''
         pcp_socket_dir = '{folder}'
         pid_file_name = '{folder}/pgpool.pid'
         logdir = '{folder}'
         pool_passwd = ''
         sr_check_user = 'postgres'
         backend_hostname0 = '127.0.0.1'
         backend_port0 = {primary_port}
         backend_hostname1 = '127.0.0.1'
         backend_port1 = {standby_port}
         # With equal weights, only half of the sessions would read from the standby.
         backend_weight0 = 0
         backend_weight1 = 1\n"
    )
}

#[track_caller]
fn spawn(folder: &Path, configuration: &str) -> Process {
    let settings = folder.join("pgpool.conf");
    let administrators = folder.join("pcp.conf");
    fs::write(&settings, configuration).expect("a configuration");
    fs::write(&administrators, "").expect("a list of administrators");
    let log = fs::File::create(folder.join("log")).expect("a log");
    let mut command = unprivileged(&path_of("pgpool"));
    command.args(["--dont-detach", "--discard-status", "-f"]).arg(settings).arg("-F").arg(administrators);
    Process::start(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log))
}
