//! [`Case`]: one scenario on one store, with its figures and failures.

use std::time::{Duration, Instant};

use libtest_mimic::Failed;
use store_tests::fixture::Deployment;

use crate::order::{Answer, Order};
use crate::worker::Worker;

/// Limit of log lines of a program under a load.
const MAX_LOG_LINES: usize = 100;
/// The limit for each process of a large fleet. Each logs a few lines when it connects to ZooKeeper.
const MAX_LOG_LINES_PER_WORKER: usize = 10;
/// Time after its limit within which a waiter must end: a request in flight is awaited for 5
/// seconds, and the machine is busy.
const MAX_LATENESS: Duration = Duration::from_secs(15);

/// One scenario on one store.
pub(crate) struct Case {
    pub(crate) deployment: Deployment,
    workers: Vec<Worker>,
    figures: Vec<String>,
    failures: Vec<String>,
}

impl Case {
    /// Runs a scenario and prints its figures. It fails if any expectation was not met.
    pub(crate) fn run(deployment: Deployment, scenario: impl FnOnce(&mut Case)) -> Result<(), Failed> {
        let started = Instant::now();
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(deployment.init());
        let mut case = Case { deployment, workers: Vec::new(), figures: Vec::new(), failures: Vec::new() };
        scenario(&mut case);
        let (figures, failures) = case.end();
        println!("\n  {figures}; total {:.0} s", started.elapsed().as_secs_f64());
        if failures.is_empty() { Ok(()) } else { Err(format!("{}\n{figures}", failures.join("\n")).into()) }
    }

    /// Starts another process and returns its index. The in-memory store has only one.
    pub(crate) fn worker(&mut self) -> usize {
        match self.deployment.url() {
            Some(url) => self.worker_at(&url),
            None if self.workers.is_empty() => self.worker_at("memory:"),
            None => 0,
        }
    }

    /// Starts another process, which opens the store at this URL.
    pub(crate) fn worker_at(&mut self, url: &str) -> usize {
        self.workers.push(Worker::start(url));
        self.workers.len() - 1
    }

    pub(crate) fn send(&mut self, worker: usize, order: &Order) {
        self.workers[worker].send(order);
    }

    /// Like [`answer`](Case::answer), but adds no figures.
    pub(crate) fn quiet_answer(&mut self, worker: usize, what: &str) -> Answer {
        let answer = self.workers[worker].answer();
        let messages = answer.most_frequent();
        for (count, how) in [(answer.lost, "lost"), (answer.failed, "failed"), (answer.starved, "never answered")] {
            self.expect(count == 0, || format!("{what}: {count} {how}\n    {messages}"));
        }
        answer
    }

    pub(crate) fn note(&mut self, figure: String) {
        self.figures.push(figure);
    }

    /// The answer to the oldest unanswered order of this worker. Errors and lost leases are
    /// recorded as failures.
    pub(crate) fn answer(&mut self, worker: usize, what: &str) -> Answer {
        let answer = self.quiet_answer(worker, what);
        self.figures.push(format!("{what}: {} in {:.1} s", answer.done, answer.took.as_secs_f64()));
        if answer.rejected > 0 {
            self.figures.push(format!("rejected: {}", answer.rejected));
        }
        if answer.timed_out > 0 {
            self.figures.push(format!("timed out: {}", answer.timed_out));
        }
        if answer.in_doubt > 0 {
            self.figures.push(format!("releases in doubt: {}", answer.in_doubt));
        }
        answer
    }

    /// Sends an order and waits for its answer, which must count this many times.
    pub(crate) fn ask(&mut self, worker: usize, order: &Order, what: &str, times: usize) {
        self.send(worker, order);
        self.expect_answer(worker, what, times);
    }

    pub(crate) fn expect_answer(&mut self, worker: usize, what: &str, times: usize) {
        let answer = self.answer(worker, what);
        self.expect(answer.done == times, || format!("{what}: {} of {times}", answer.done));
    }

    /// Waits until all waiters have ended: this many served, and this many at their own limit.
    pub(crate) fn expect_served(&mut self, worker: usize, what: &str, served: usize, timed_out: usize) {
        let answer = self.answer(worker, what);
        let ended = (answer.done, answer.timed_out);
        self.expect(ended == (served, timed_out), || {
            format!("{what}: {} served and {} ended by their limit, of {served} and {timed_out}", ended.0, ended.1)
        });
        self.expect(answer.latest < MAX_LATENESS, || format!("{what}: one ended {:?} after its limit", answer.latest));
    }

    pub(crate) fn expect(&mut self, holds: bool, failure: impl FnOnce() -> String) {
        if !holds {
            let failure = failure();
            // The harness shows failures only after the last case, which can be many minutes later.
            println!("\n  {failure}");
            self.failures.push(failure);
        }
    }

    /// Counts the log lines; returns the figures and the failures.
    fn end(mut self) -> (String, Vec<String>) {
        let answers: Vec<_> = self.workers.iter_mut().map(|worker| worker.ask(&Order::Lines)).collect();
        let lines: usize = answers.iter().map(|answer| answer.lines).sum();
        self.figures.push(format!("lines: {lines}"));
        let most_frequent: Vec<_> = answers.iter().map(Answer::most_frequent).collect();
        let limit = MAX_LOG_LINES.max(MAX_LOG_LINES_PER_WORKER * answers.len());
        self.expect(lines < limit, || format!("it logged {lines} lines\n    {}", most_frequent.join("\n    ")));
        (self.figures.join("; "), self.failures)
    }
}
