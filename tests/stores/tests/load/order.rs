//! [`Order`] and [`Answer`]: the protocol of a worker, one line of JSON each.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// An order to a worker. Locks are in groups: the locks of `jobs` have the names `jobs-0`, `jobs-1`
/// and so on.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Order {
    /// Acquires the locks of a group and keeps them.
    Hold { group: String, count: usize, ttl: Duration },
    /// Starts waiters, and answers when each of them knows who is ahead.
    Wait(Crowd),
    /// Answers when every waiter of the group has been served, or has ended.
    Serve { group: String },
    /// Drops all guards of a group at once.
    Drop { group: String },
    /// Releases all guards of a group at once.
    Release { group: String },
    /// Answers at once, and watches the next renewal of each lock of a group from now on.
    Watch { group: String },
    /// Answers when each watched lock was renewed.
    Renewed { group: String },
    /// Runs tasks, each of which repeatedly tries one of the first `names` locks of a group, and releases any grant.
    Try { group: String, names: usize, tasks: usize, time: Duration },
    /// Starts to acquire and release the first lock of a group, until `counter` shows that all processes together
    /// had this many grants. Answers when it waits for the first time.
    Contend { group: String, counter: PathBuf, grants: u64 },
    /// Answers when the contention has ended.
    Contended,
    /// Counts 1 if the store reports a queue.
    HasQueue,
    /// Closes the locks of this process.
    Close,
    /// Counts the held locks of a group.
    List { group: String },
    /// Counts the lines that this process would have logged.
    Lines,
}

/// Waiters of one process.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Crowd {
    pub(crate) group: String,
    /// Number of names that they wait for.
    pub(crate) names: usize,
    pub(crate) waiters: usize,
    pub(crate) ttl: Duration,
    /// Wait limit of a waiter.
    pub(crate) limit: Duration,
    /// Number of waiters whose limit is `short_limit`.
    pub(crate) short_waiters: usize,
    pub(crate) short_limit: Duration,
    /// They keep the lock instead of releasing it at once.
    pub(crate) keeps: bool,
}

/// The outcome of an order.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Answer {
    /// Number of locks acquired, waiting, served, dropped, released, renewed, answered, or held.
    pub(crate) done: usize,
    /// Guards whose lease was lost.
    pub(crate) lost: usize,
    /// Waiters and tries that reached their wait limit.
    pub(crate) timed_out: usize,
    /// The longest time by which one of them ended after its limit.
    pub(crate) latest: Duration,
    /// Tries that were granted.
    pub(crate) granted: usize,
    /// The duration of the slowest try.
    pub(crate) slowest: Duration,
    /// Tries that an overloaded server rejected, without effect.
    pub(crate) rejected: usize,
    /// Other failures, and work that is not done in time.
    pub(crate) failed: usize,
    /// Releases without an answer, which are retried in the background.
    pub(crate) in_doubt: usize,
    /// Tasks without any answer.
    pub(crate) starved: usize,
    /// The most grants to others between a request and its grant.
    pub(crate) passed: u64,
    /// The same, counted from when the store first reported a position in its queue.
    pub(crate) passed_in_queue: u64,
    /// Log lines.
    pub(crate) lines: usize,
    /// Messages of errors or log lines, with their counts.
    pub(crate) messages: BTreeMap<String, usize>,
    /// The time that the order took.
    pub(crate) took: Duration,
}

impl Answer {
    pub(crate) fn note(&mut self, what: impl Into<String>) {
        *self.messages.entry(what.into()).or_default() += 1;
    }

    /// The most frequent messages.
    pub(crate) fn most_frequent(&self) -> String {
        let mut messages: Vec<_> = self.messages.iter().collect();
        messages.sort_by_key(|(_, times)| std::cmp::Reverse(**times));
        let lines: Vec<_> = messages.iter().take(6).map(|(what, times)| format!("{times} x {what}")).collect();
        lines.join("\n    ")
    }
}
