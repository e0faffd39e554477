//! A child process of these tests.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

/// A child process, which is killed on drop.
pub(crate) struct Process {
    pub(crate) child: Child,
    stdout: BufReader<ChildStdout>,
    stdin: Option<ChildStdin>,
}

impl Process {
    pub(crate) fn start(arguments: &[&str]) -> Process {
        Process::start_under(&[], arguments)
    }

    /// Starts the child under another program, such as `faketime`.
    pub(crate) fn start_under(under: &[&str], arguments: &[&str]) -> Process {
        let this = std::env::current_exe().unwrap();
        let words: Vec<_> = under.iter().copied().chain([this.to_str().unwrap(), "child"]).collect();
        let mut command = Command::new(words[0]);
        command.args(&words[1..]).args(arguments).env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap_or_else(|error| panic!("{} must be installed for this test: {error}", words[0]));
        let stdout = BufReader::new(child.stdout.take().unwrap());
        let stdin = child.stdin.take();
        Process { child, stdout, stdin }
    }

    pub(crate) fn line(&mut self) -> String {
        self.next_line().expect("the child should print a line")
    }

    pub(crate) fn next_line(&mut self) -> Option<String> {
        let mut line = String::new();
        let length = self.stdout.read_line(&mut line).unwrap();
        (length > 0).then(|| line.trim_end().to_owned())
    }

    pub(crate) fn number(&mut self) -> u64 {
        self.line().parse().unwrap()
    }

    pub(crate) fn send_line(&mut self) {
        self.stdin.as_mut().unwrap().write_all(b"go on\n").unwrap();
    }

    /// Runs a step, and returns the line that it prints.
    pub(crate) fn run_step(&mut self, step: &str) -> String {
        writeln!(self.stdin.as_mut().unwrap(), "{step}").unwrap();
        self.line()
    }

    /// Closes the child's input, and waits for it to exit.
    pub(crate) fn end(mut self) {
        self.stdin = None;
        self.finish();
    }

    pub(crate) fn kill(mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    pub(crate) fn finish(mut self) {
        assert!(self.child.wait().unwrap().success(), "a child failed");
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

pub(crate) fn run(program: &str, arguments: &[&str]) {
    let status = Command::new(program).args(arguments).status();
    let status = status.unwrap_or_else(|error| panic!("{program} must be installed for this test: {error}"));
    assert!(status.success(), "{program} {arguments:?} must be allowed for this test: {status}");
}
