//! [`Process`]: a child process of a test.

use std::fs;
use std::path::Path;
use std::process::{Child, Command, ExitStatus};

use rustix::process::{Pid, Signal, kill_process};

use crate::until;

/// A child process, such as a server or the program under test. Dropping it kills the process.
#[derive(Debug)]
pub struct Process {
    name: String,
    child: Child,
}

impl Process {
    /// Starts `command`.
    ///
    /// # Panics
    ///
    /// If it cannot be started. A missing program therefore fails the test.
    #[track_caller]
    pub fn start(command: &mut Command) -> Process {
        let name = command.get_program().to_string_lossy().into_owned();
        match command.spawn() {
            Ok(child) => Process { name, child },
            Err(error) => not_installed(&name, &error),
        }
    }

    /// Its process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// The child itself, for its pipes.
    pub fn child(&mut self) -> &mut Child {
        &mut self.child
    }

    /// Suspends it (`SIGSTOP`) to simulate a long pause, and waits until it has stopped.
    pub fn pause(&self) {
        self.signal(Signal::STOP);
        until("a stopped process", || is_stopped(self.id()).then_some(()));
    }

    /// Resumes it after a [`pause`](Process::pause) (`SIGCONT`).
    pub fn resume(&self) {
        self.signal(Signal::CONT);
    }

    /// Asks it to exit (`SIGTERM`).
    pub fn terminate(&self) {
        self.signal(Signal::TERM);
    }

    /// Kills it (`SIGKILL`), and waits until it has ended.
    pub fn kill(&mut self) {
        // It may have exited already.
        drop(self.child.kill());
        self.wait();
    }

    /// Its exit status if it has ended.
    pub fn try_wait(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().unwrap_or_else(|error| panic!("cannot wait for {}: {error}", self.name))
    }

    /// Waits until it has ended.
    #[track_caller]
    pub fn wait(&mut self) -> ExitStatus {
        let what = format!("the end of {}", self.name);
        until(&what, || self.try_wait())
    }

    /// Sends it a signal.
    ///
    /// # Panics
    ///
    /// If it has ended.
    #[track_caller]
    pub fn signal(&self, signal: Signal) {
        let pid = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw).expect("a process has an id");
        if let Err(error) = kill_process(pid, signal) {
            panic!("cannot signal {}: {error}", self.name);
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

#[track_caller]
pub(crate) fn not_installed(program: &str, error: &std::io::Error) -> ! {
    panic!("{program} cannot be started: {error}; {}", install_advice(program))
}

/// How to install a program. Users of `leasehold torture` read this too, and may have no checkout.
fn install_advice(program: &str) -> String {
    let from_conda = |package| format!("install {package} from conda-forge, and add its directory to PATH");
    let packages = match program.rsplit('/').next().unwrap_or(program) {
        "redis-server" | "redis-cli" => "redis-server",
        "redis-sentinel" => "redis-sentinel",
        "etcd" | "etcdctl" => "etcd-server etcd-client",
        "postgres" | "initdb" | "psql" | "pg_resetwal" | "pg_basebackup" | "pg_ctl" => "postgresql",
        "pgbouncer" => "pgbouncer",
        "mariadbd" | "mariadb" | "mariadb-install-db" => "mariadb-server-core mariadb-client-core",
        "java" | "zookeeper.jar" => "default-jre-headless libzookeeper-java libnetty-java",
        "setpriv" => "util-linux",
        "curl" => "curl",
        "cc" => "gcc",
        "go" => return "install Go 1.27".to_owned(),
        "kube-apiserver" | "kube-scheduler" => return from_conda("kubernetes-server"),
        "minio" => return from_conda("minio-server"),
        "mongod" => return from_conda("mongodb"),
        "nats-server" => return "run: go install github.com/nats-io/nats-server/v2@latest".to_owned(),
        "azurite-blob" => return "run: npm install --global azurite@3.35.0".to_owned(),
        _ => return "install it and add its directory to PATH".to_owned(),
    };
    format!("on Debian and Ubuntu, run: apt-get install {packages}")
}

/// Returns true if all threads of this process have stopped or exited. On a busy machine, some keep running for a while
/// after the signal.
pub(crate) fn is_stopped(pid: u32) -> bool {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    threads.filter_map(|thread| state_in(&thread.path().join("stat"))).all(|state| "TtZX".contains(state))
}

/// The state letter in the `stat` file of a process or thread. It follows the parenthesized name.
pub(crate) fn state_in(stat: &Path) -> Option<char> {
    fs::read_to_string(stat).ok()?.rsplit_once(')')?.1.trim_start().chars().next()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sleeper() -> Process {
        Process::start(Command::new("sleep").arg("1000"))
    }

    #[test]
    #[should_panic(expected = "run: apt-get install etcd-server etcd-client")]
    fn missing_server_names_its_package() {
        Process::start(&mut Command::new("/missing/etcd"));
    }

    #[test]
    fn kill_ends_the_process() {
        let mut process = sleeper();
        assert!(process.try_wait().is_none());
        process.kill();
        assert!(!process.try_wait().expect("it has ended").success());
    }

    #[test]
    fn paused_process_handles_sigterm_after_resume() {
        let mut process = sleeper();
        process.pause();
        assert!(is_stopped(process.id()));
        process.terminate();
        assert!(process.try_wait().is_none());
        process.resume();
        process.wait();
    }
}
