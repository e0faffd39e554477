//! [`GoPrograms`]: Go programs that use a server's other client libraries.

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{ChildStdin, Command, Stdio};
use std::sync::{OnceLock, mpsc};
use std::time::Duration;

use crate::process::not_installed;
use crate::{Process, WAIT_TIMEOUT};

/// The programs of one Go module, built on first use.
#[derive(Debug)]
pub struct GoPrograms {
    module: &'static str,
    target: &'static str,
    built: OnceLock<PathBuf>,
}

/// A running Go program with piped input and output. Dropping it kills the process.
#[derive(Debug)]
pub struct GoProgram {
    /// Its process.
    pub process: Process,
    lines_rx: mpsc::Receiver<String>,
    input: ChildStdin,
}

impl GoPrograms {
    /// The programs of the module in this directory. They are built under `target`, usually a test's
    /// `CARGO_TARGET_TMPDIR`.
    pub const fn new(module: &'static str, target: &'static str) -> GoPrograms {
        GoPrograms { module, target, built: OnceLock::new() }
    }

    /// Starts a program.
    ///
    /// # Panics
    ///
    /// If it cannot be built.
    #[track_caller]
    pub fn start(&self, program: &str, args: &[&str]) -> GoProgram {
        let mut command = Command::new(self.built.get_or_init(|| self.build()).join(program));
        let mut process = Process::start(command.args(args).stdin(Stdio::piped()).stdout(Stdio::piped()));
        let input = process.child().stdin.take().expect("its input is a pipe");
        let lines = BufReader::new(process.child().stdout.take().expect("its output is a pipe")).lines();
        let (lines_tx, lines_rx) = mpsc::channel();
        std::thread::spawn(move || lines.map_while(Result::ok).try_for_each(|line| lines_tx.send(line)));
        GoProgram { process, lines_rx, input }
    }

    fn build(&self) -> PathBuf {
        let built = Path::new(self.target).join(Path::new(self.module).file_name().expect("a directory has a name"));
        std::fs::create_dir_all(&built).expect("a directory for the programs");
        let build = || {
            let mut build = Command::new("go");
            build
                .args(["build", "-mod=readonly", "-buildvcs=false", "-o"])
                .arg(&built)
                .arg("./...")
                .current_dir(self.module)
                .envs([("CGO_ENABLED", "0"), ("GOTOOLCHAIN", "local"), ("GO111MODULE", "on")])
                .env_remove("GOFLAGS");
            let output = build.output().unwrap_or_else(|error| not_installed("go", &error));
            output.status.success().then_some(()).ok_or_else(|| String::from_utf8_lossy(&output.stderr).into_owned())
        };
        // The first build downloads modules, which can fail transiently.
        let built_at_last = (0..5).find_map(|tries| {
            std::thread::sleep(Duration::from_secs(tries));
            build().map_err(|error| println!("{error}")).ok()
        });
        built_at_last.expect("the Go programs are built");
        built
    }
}

impl GoProgram {
    /// Waits for the next line of output.
    ///
    /// # Panics
    ///
    /// If it prints none.
    #[track_caller]
    pub fn says(&self) -> String {
        self.lines_rx.recv_timeout(WAIT_TIMEOUT).expect("another line")
    }

    /// Returns true if it is running and has no unread output.
    pub fn is_silent(&self) -> bool {
        matches!(self.lines_rx.try_recv(), Err(mpsc::TryRecvError::Empty))
    }

    /// Writes a line to its input.
    ///
    /// # Panics
    ///
    /// If its input is closed.
    #[track_caller]
    pub fn tell(&mut self, line: &str) {
        writeln!(self.input, "{line}").expect("it reads its input");
    }

    /// Closes its input and waits for it to exit.
    pub fn finish(self) {
        let GoProgram { mut process, input, .. } = self;
        drop(input);
        process.wait();
    }
}
