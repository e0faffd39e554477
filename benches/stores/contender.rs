//! [`Contender`]: the benchmark's handle to a worker process.

use std::fs::File;
use std::io::{BufRead, BufReader, Read as _, Seek as _, Write as _};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use lock_testkit::Process;
use tempfile::TempDir;

/// Time limit for a reply, beyond the time that the command itself takes.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);

/// A worker process, which is killed when dropped.
pub(crate) struct Contender {
    process: Process,
    answers: mpsc::Receiver<(Instant, String)>,
    errors: File,
    /// For its temporary files, because a killed worker cannot delete them.
    _directory: TempDir,
}

/// A reply: when it arrived, and its numbers.
pub(crate) struct Answer {
    pub(crate) at: Instant,
    pub(crate) figures: Vec<f64>,
}

/// Why there are no figures.
pub(crate) type Reason = String;

impl Contender {
    /// Starts a worker, without waiting until it is [`ready`](Contender::ready).
    pub(crate) fn spawn(command: &mut Command) -> Result<Contender, Reason> {
        let errors = tempfile::tempfile().map_err(|error| error.to_string())?;
        let stderr = errors.try_clone().map_err(|error| error.to_string())?;
        let directory = tempfile::tempdir().map_err(|error| error.to_string())?;
        command.env("TMPDIR", directory.path());
        let mut process = Process::start(command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(stderr));
        let lines = BufReader::new(process.child().stdout.take().expect("a pipe")).lines();
        let (answer, answers) = mpsc::channel();
        std::thread::spawn(move || {
            lines.map_while(Result::ok).try_for_each(|line| answer.send((Instant::now(), line)))
        });
        Ok(Contender { process, answers, errors, _directory: directory })
    }

    /// Waits until it is connected, and returns its client's version.
    pub(crate) fn ready(&mut self) -> Result<String, Reason> {
        Ok(self.next("ready", ANSWER_TIMEOUT)?.1)
    }

    /// Sends a command.
    pub(crate) fn tell(&mut self, order: &str) -> Result<(), Reason> {
        let input = self.process.child().stdin.as_mut().expect("a pipe");
        writeln!(input, "{order}").map_err(|_| self.last_error())
    }

    /// Waits for the reply to the oldest command, which must start with `word`.
    pub(crate) fn answer(&mut self, word: &str, takes: Duration) -> Result<Answer, Reason> {
        let (at, text) = self.next(word, takes)?;
        let figures = text.split_whitespace().map(str::parse).collect::<Result<_, _>>();
        figures.map(|figures| Answer { at, figures }).map_err(|error| format!("its answer is no number: {error}"))
    }

    /// Fails if the worker has replied or exited.
    pub(crate) fn check_silent(&mut self) -> Result<(), Reason> {
        match self.answers.try_recv() {
            Ok((_, line)) => Err(format!("a worker stopped waiting: {line}")),
            Err(mpsc::TryRecvError::Empty) => Ok(()),
            Err(mpsc::TryRecvError::Disconnected) => Err(self.last_error()),
        }
    }

    /// Kills the worker, and returns the time of the kill.
    pub(crate) fn kill(mut self) -> Instant {
        let killed = Instant::now();
        self.process.kill();
        killed
    }

    fn next(&mut self, word: &str, takes: Duration) -> Result<(Instant, String), Reason> {
        match self.answers.recv_timeout(takes + ANSWER_TIMEOUT) {
            Ok((at, line)) => match line.split_once(' ').unwrap_or((&line, "")) {
                (first, rest) if first == word => Ok((at, rest.to_owned())),
                _ => Err(line.trim_start_matches("failed ").chars().take(200).collect()),
            },
            Err(mpsc::RecvTimeoutError::Timeout) => Err(format!("no answer within {:?}", takes + ANSWER_TIMEOUT)),
            Err(mpsc::RecvTimeoutError::Disconnected) => Err(self.last_error()),
        }
    }

    /// Returns the last line of the worker's standard error.
    fn last_error(&mut self) -> Reason {
        let mut output = String::new();
        // Treat unreadable output as empty.
        let _ = self.errors.rewind().and_then(|()| self.errors.read_to_string(&mut output));
        let last = output.lines().rfind(|line| !line.trim().is_empty()).unwrap_or("it exited without an error message");
        last.chars().take(200).collect()
    }

    /// Its resident memory in bytes.
    pub(crate) fn memory(&self) -> Result<f64, Reason> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.process.id())).unwrap_or_default();
        let kilobytes = status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.split_whitespace().next());
        Ok(kilobytes.and_then(|kilobytes| kilobytes.parse::<f64>().ok()).ok_or("/proc has no VmRSS for it")? * 1024.0)
    }
}
