//! [`Sandbox`]: a test's working directory and store.

use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

pub(crate) use lock_testkit::{WAIT_TIMEOUT, until};

/// A script that ends after [`Sandbox::go`].
pub(crate) const UNTIL_GO: &str = "while ! test -e go; do sleep 0.02; done";

/// For a lease whose end a test waits for. Its command survives a stall of five seconds, and gets three to stop.
pub(crate) const SHORT_TTL: &str = "12s";

/// A temporary directory with a dedicated store.
pub(crate) struct Sandbox {
    directory: tempfile::TempDir,
    store: String,
}

impl Sandbox {
    pub(crate) fn new() -> Sandbox {
        let directory = tempfile::tempdir().unwrap();
        let store = format!("sqlite:{}", directory.path().join("locks.db").display());
        Sandbox { directory, store }
    }

    /// Like `new`, for a test that needs a sequencer even where temporary directories are in memory.
    pub(crate) fn durable() -> Sandbox {
        let mut sandbox = Sandbox::new();
        sandbox.store += "?durable=true";
        sandbox
    }

    /// Like `new`, but creates the store's file, which the administrative commands require.
    pub(crate) fn initialized() -> Sandbox {
        let sandbox = Sandbox::new();
        let created = sandbox.exec(&["run", "made", "--", "true"]);
        assert_eq!(created.code, Some(0), "{created:?}");
        sandbox
    }

    /// A temporary directory that uses the store at this URL.
    #[allow(dead_code, reason = "only the tests of some features use it")]
    pub(crate) fn at(store: String) -> Sandbox {
        Sandbox { store, ..Sandbox::new() }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Copies the command into the sandbox. Another process writes the copy, because a child that a concurrent test forks
    /// would inherit the open file, and running it would then fail with "Text file busy".
    pub(crate) fn copy_command(&self, name: &str) -> PathBuf {
        let copy = self.path(name);
        assert!(Command::new("cp").arg(env!("CARGO_BIN_EXE_leasehold")).arg(&copy).status().unwrap().success());
        copy
    }

    pub(crate) fn store(&self) -> String {
        self.store.clone()
    }

    /// Builds a `leasehold` command that uses this directory and store.
    pub(crate) fn leasehold(&self, args: &[&str]) -> Command {
        let mut command = Command::new(assert_cmd::cargo::cargo_bin!("leasehold"));
        command.args(args).current_dir(self.directory.path()).env("LEASEHOLD_STORE", self.store());
        for name in
            ["NAME", "HOLDER", "TOKEN", "REALM", "SEQUENCER", "HELD", "WEAK_REALMS", "DEADLINE", "LOG", "MOVE_FROM"]
        {
            command.env_remove(format!("LEASEHOLD_{name}"));
        }
        command.env("LEASEHOLD", assert_cmd::cargo::cargo_bin!("leasehold")).stdin(Stdio::null());
        command
    }

    /// Runs `leasehold`, and returns its output and exit code.
    pub(crate) fn exec(&self, args: &[&str]) -> CommandOutput {
        CommandOutput::of(self.leasehold(args).output().unwrap())
    }

    /// Runs a script under a lock in the background.
    pub(crate) fn run(&self, args: &[&str], script: &str) -> Running {
        self.run_with_stderr(args, script, Stdio::piped())
    }

    /// Like `run`, but redirects standard error.
    pub(crate) fn run_with_stderr(&self, args: &[&str], script: &str, stderr: Stdio) -> Running {
        Running::spawn_with_stderr(&mut self.leasehold(&with_script("run", args, script)), stderr)
    }

    /// Campaigns in the background, and runs a script as the leader.
    pub(crate) fn elect(&self, args: &[&str], script: &str) -> Running {
        Running::spawn(&mut self.leasehold(&with_script("elect", args, script)))
    }

    /// Lets [`UNTIL_GO`] end.
    pub(crate) fn go(&self) {
        std::fs::write(self.path("go"), "").unwrap();
    }

    /// Blocks all writes to the SQLite store until the result is dropped.
    pub(crate) fn block_store(&self) -> rusqlite::Connection {
        let blocker = rusqlite::Connection::open(self.path("locks.db")).unwrap();
        blocker.busy_timeout(WAIT_TIMEOUT).unwrap();
        blocker.execute_batch("BEGIN EXCLUSIVE").unwrap();
        blocker
    }

    /// Returns a file's contents, or an empty string if it does not exist.
    pub(crate) fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    /// Waits for the first line of a file, and returns it.
    pub(crate) fn line(&self, name: &str) -> String {
        until(&format!("a line in {name}"), || self.read(name).lines().next().map(str::to_owned))
    }

    /// The last number that a script wrote into this file.
    pub(crate) fn last_number(&self, name: &str) -> f64 {
        let text = self.read(name);
        // A writer may have been killed in the middle of its last line.
        let whole = &text[..text.rfind('\n').unwrap_or(0)];
        whole.lines().last().unwrap_or_else(|| panic!("nothing in {name}")).parse().unwrap()
    }
}

fn with_script<'a>(command: &'a str, args: &[&'a str], script: &'a str) -> Vec<&'a str> {
    [&[command][..], args, &["--", "sh", "-c", script]].concat()
}

/// Adds timeouts that are long enough for a busy machine.
#[cfg(any(feature = "etcd", feature = "mysql", feature = "postgres", feature = "redis"))]
pub(crate) fn with_long_timeouts(url: String) -> String {
    url + "?connect_timeout=30s&response_timeout=30s"
}

/// A command's output and exit code.
#[derive(Debug)]
pub(crate) struct CommandOutput {
    pub(crate) code: Option<i32>,
    pub(crate) out: String,
    pub(crate) err: String,
}

impl CommandOutput {
    pub(crate) fn of(output: std::process::Output) -> CommandOutput {
        let text = |bytes| String::from_utf8(bytes).unwrap();
        CommandOutput { code: output.status.code(), out: text(output.stdout), err: text(output.stderr) }
    }

    pub(crate) fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.out).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }
}

/// A command in the background; killed if a test fails.
pub(crate) struct Running(Option<Child>);

impl Running {
    pub(crate) fn spawn(command: &mut Command) -> Running {
        Running::spawn_with_stderr(command, Stdio::piped())
    }

    /// Like `spawn`, but redirects standard error.
    pub(crate) fn spawn_with_stderr(command: &mut Command, stderr: Stdio) -> Running {
        Running(Some(command.stdout(Stdio::piped()).stderr(stderr).spawn().unwrap()))
    }

    pub(crate) fn pid(&self) -> rustix::process::Pid {
        rustix::process::Pid::from_child(self.0.as_ref().unwrap())
    }

    pub(crate) fn signal(&self, signal: rustix::process::Signal) {
        rustix::process::kill_process(self.pid(), signal).unwrap();
    }

    /// Stops the process until it gets SIGCONT.
    pub(crate) fn suspend(&self) {
        self.signal(rustix::process::Signal::STOP);
        until("a stopped leasehold", || (state(self.pid().as_raw_nonzero().get()) == Some('T')).then_some(()));
    }

    /// Waits for the command to exit.
    pub(crate) fn end(mut self) -> CommandOutput {
        let child = self.0.as_mut().unwrap();
        until("the end of the command", || child.try_wait().unwrap());
        CommandOutput::of(self.0.take().unwrap().wait_with_output().unwrap())
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(mut child) = self.0.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// Returns true if the tests inherited this signal as ignored, as in a script's background job. `leasehold` then keeps
/// ignoring it.
pub(crate) fn is_ignored(signal: rustix::process::Signal) -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let set = status.lines().find_map(|line| line.strip_prefix("SigIgn:")).unwrap();
    u64::from_str_radix(set.trim(), 16).unwrap() & (1 << (signal.as_raw() - 1)) != 0
}

/// The letter of a process's state; `None` if there is no such process.
pub(crate) fn state(pid: i32) -> Option<char> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    stat.rsplit_once(") ")?.1.chars().next()
}

/// The children of a process.
pub(crate) fn children(pid: i32) -> Vec<i32> {
    let of = |entry: std::fs::DirEntry| -> Option<i32> {
        let child: i32 = entry.file_name().to_str()?.parse().ok()?;
        let stat = std::fs::read_to_string(entry.path().join("stat")).ok()?;
        let parent = stat.rsplit_once(") ")?.1.split(' ').nth(1)?;
        (parent == pid.to_string()).then_some(child)
    };
    std::fs::read_dir("/proc").unwrap().flatten().filter_map(of).collect()
}

/// Returns true if the process exists and is not a zombie.
pub(crate) fn is_running(pid: i32) -> bool {
    !matches!(state(pid), None | Some('Z' | 'X'))
}

/// Returns the seconds since boot, from the same source as the test scripts.
pub(crate) fn now() -> f64 {
    std::fs::read_to_string("/proc/uptime").unwrap().split(' ').next().unwrap().parse().unwrap()
}
