//! [`Contender`]: a process that uses the locks of one client, as it is told.

use std::fs::File;
use std::io::{BufRead, BufReader, Read as _, Seek as _, Write as _};
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use lock_testkit::Process;

use crate::processors;
use crate::store::{Client, Deployment};

/// Time limit of an answer, beyond the time that the order itself takes.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

/// A process that uses the locks of one client, as it is told. Dropped, it is killed.
pub(crate) struct Contender {
    process: Process,
    answers: mpsc::Receiver<(Instant, String)>,
    errors: File,
    pub(crate) version: String,
}

/// An answer: when it came, and its figures.
pub(crate) struct Answer {
    pub(crate) at: Instant,
    pub(crate) figures: Vec<f64>,
}

/// Why there are no figures.
pub(crate) type Reason = String;

impl Contender {
    /// Starts it, and waits until it is connected.
    pub(crate) fn start(client: Client, deployment: &Deployment, ttl: Duration) -> Result<Contender, Reason> {
        let mut command = if client.is_peer {
            processors::client(PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("peers/start"))
        } else {
            let mut command = processors::client(std::env::current_exe().map_err(|error| error.to_string())?);
            command.arg("worker");
            command
        };
        let address = if client.is_leasehold() { &deployment.url } else { &deployment.address };
        let errors = tempfile::tempfile().map_err(|error| error.to_string())?;
        let stderr = errors.try_clone().map_err(|error| error.to_string())?;
        command.args([client.name, address, &ttl.as_secs().to_string()]);
        let mut process = Process::start(command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(stderr));
        let lines = BufReader::new(process.child().stdout.take().expect("a pipe")).lines();
        let (answer, answers) = mpsc::channel();
        std::thread::spawn(move || {
            lines.map_while(Result::ok).try_for_each(|line| answer.send((Instant::now(), line)))
        });
        let mut contender = Contender { process, answers, errors, version: String::new() };
        contender.version = contender.next("ready", Duration::ZERO)?.1;
        Ok(contender)
    }

    /// Gives an order.
    pub(crate) fn tell(&mut self, order: &str) -> Result<(), Reason> {
        let input = self.process.child().stdin.as_mut().expect("a pipe");
        writeln!(input, "{order}").map_err(|_| self.last_words())
    }

    /// Waits for the answer to the oldest order; it begins with this word.
    pub(crate) fn answer(&mut self, word: &str, takes: Duration) -> Result<Answer, Reason> {
        let (at, text) = self.next(word, takes)?;
        let figures = text.split_whitespace().map(str::parse).collect::<Result<_, _>>();
        figures.map(|figures| Answer { at, figures }).map_err(|error| format!("its answer is no number: {error}"))
    }

    /// Kills it; returns when it was.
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
            Err(mpsc::RecvTimeoutError::Disconnected) => Err(self.last_words()),
        }
    }

    /// The last line that it wrote as an error.
    fn last_words(&mut self) -> Reason {
        let mut said = String::new();
        // What cannot be read is not there.
        let _ = self.errors.rewind().and_then(|()| self.errors.read_to_string(&mut said));
        let last = said.lines().rfind(|line| !line.trim().is_empty()).unwrap_or("it ended without a word");
        last.chars().take(200).collect()
    }

    /// The processor time that it has used, in seconds.
    pub(crate) fn cpu_seconds(&self) -> f64 {
        let stat = self.read("stat");
        // After the name, which is in parentheses: the 12th and 13th field, in ticks of 10 ms.
        let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
        fields.skip(11).take(2).filter_map(|ticks| ticks.parse::<f64>().ok()).sum::<f64>() / 100.0
    }

    /// Its resident memory in bytes.
    pub(crate) fn memory(&self) -> f64 {
        let status = self.read("status");
        let kilobytes = status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.split_whitespace().next());
        kilobytes.and_then(|kilobytes| kilobytes.parse::<f64>().ok()).unwrap_or_default() * 1024.0
    }

    fn read(&self, file: &str) -> String {
        std::fs::read_to_string(format!("/proc/{}/{file}", self.process.id())).unwrap_or_default()
    }
}
