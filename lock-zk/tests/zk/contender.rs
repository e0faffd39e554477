//! [`Contender`]: another program that contends for the same names.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};
use std::sync::mpsc;

use lock_testkit::{Process, WAIT_TIMEOUT};
use tempfile::TempDir;

use crate::fixture::shared_server;

/// Debian's jars of Curator, and of its dependencies.
const JARS: [&str; 7] =
    ["curator-recipes", "curator-framework", "curator-client", "zookeeper", "zookeeper-jute", "guava", "slf4j-nop"];

/// Another program that contends for names on the [shared server](shared_server), driven by one command per line.
pub(crate) struct Contender {
    process: Process,
    lines: mpsc::Receiver<String>,
    /// Lines that arrived before the awaited one, since the program's threads print in any order.
    early: RefCell<VecDeque<String>>,
    _dir: TempDir,
}

impl Contender {
    /// A program with Curator's classes: see `Contender.java`.
    pub(crate) fn curator() -> Contender {
        let dir = tempfile::tempdir().unwrap();
        let jars: Vec<_> = JARS.iter().map(|jar| format!("/usr/share/java/{jar}.jar")).collect();
        let path = format!("{}:{}", dir.path().display(), jars.join(":"));
        let mut javac = Command::new("javac");
        javac.args(["--release", "25", "-cp", &path, "-d"]).arg(dir.path());
        javac.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/zk/Contender.java"));
        let output = javac.output().expect("JDK 25 is installed");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let mut java = Command::new("java");
        java.args(["-XX:TieredStopAtLevel=1", "-cp", &path, "Contender"]);
        Contender::start(java, dir)
    }

    /// A program with kazoo's classes: see `contender.py`.
    pub(crate) fn kazoo() -> Contender {
        let mut python = Command::new("/usr/bin/python3");
        python.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/zk/contender.py"));
        Contender::start(python, tempfile::tempdir().unwrap())
    }

    fn start(mut program: Command, dir: TempDir) -> Contender {
        program.arg(&shared_server().endpoints()[0]);
        let mut process = Process::start(program.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()));
        let stdout = process.child().stdout.take().unwrap();
        let (line, lines) = mpsc::channel();
        std::thread::spawn(move || BufReader::new(stdout).lines().map_while(Result::ok).try_for_each(|l| line.send(l)));
        let contender = Contender { process, lines, early: RefCell::default(), _dir: dir };
        assert_eq!(contender.read_line(), "ready");
        contender
    }

    pub(crate) fn send(&mut self, line: &str) {
        self.process.child().stdin.as_mut().unwrap().write_all(format!("{line}\n").as_bytes()).unwrap();
    }

    pub(crate) fn read_line(&self) -> String {
        let early = self.early.borrow_mut().pop_front();
        early.unwrap_or_else(|| self.receive_line())
    }

    fn receive_line(&self) -> String {
        self.lines.recv_timeout(WAIT_TIMEOUT * 2).expect("the other program printed nothing")
    }

    /// Waits until the program holds this share. For a mutex, returns the `czxid` of its node.
    pub(crate) fn wait_until_held(&self, id: &str) -> u64 {
        let line = self.read_line();
        let czxid = line.strip_prefix(&format!("held {id} ")).unwrap_or_else(|| panic!("{id}: {line}"));
        czxid.parse().unwrap()
    }

    /// Makes the program release this share. The next grant may be printed before the release is.
    pub(crate) fn release(&mut self, id: &str) {
        self.send(&format!("release {id}"));
        let released = format!("released {id}");
        loop {
            match self.receive_line() {
                line if line == released => return,
                line => self.early.borrow_mut().push_back(line),
            }
        }
    }

    pub(crate) fn is_quiet(&self) -> bool {
        self.early.borrow().is_empty() && self.lines.try_recv().is_err()
    }
}
