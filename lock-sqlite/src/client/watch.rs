//! Conditions that callers wait for. The client's thread checks them, so a poll wakes no task.
//!
//! The connection's thread polls SQLite's change counter in shared memory. After a change it checks the waiter's
//! admission in a read transaction, and wakes the task only if a request would succeed. Waiters therefore leave the
//! write lock to renewals, however often the file changes.

use std::time::{Duration, Instant};

use lock_core::kit::{QueuePoll, ReplyReceiver, ReplySender, reply_channel};
use lock_core::{Error, PollInterval, Result};

use super::transaction::Transaction;
use crate::error::OpResult;
use crate::layout::keys::Key;

/// The shortest poll interval, and the least that each turn ahead adds to it.
const MIN_INTERVAL: Duration = Duration::from_micros(500);
/// The most checks between two batches of operations, so that renewals are not delayed.
const MAX_CHECKS: usize = 256;

/// The result of checking a condition that does not hold yet.
#[derive(Clone, Copy)]
pub(crate) struct Unmet {
    /// The number of changes to the name that are expected before the one that meets the condition.
    pub(crate) turns: u32,
    /// Changes when the name is in active use, which keeps polling frequent.
    pub(crate) progress: i64,
    /// How long the result holds if nothing is written.
    pub(crate) valid_for: Duration,
}

/// Returns `None` if the condition holds.
type Check = Box<dyn Fn(&mut Transaction<'_>, &Key) -> OpResult<Option<Unmet>> + Send>;

pub(super) struct Watch {
    key: Key,
    check: Check,
    reply: ReplySender<()>,
    last: Option<LastCheck>,
    /// This connection's changes to the name since then.
    changes: u32,
    poll: QueuePoll,
    polled_at: Instant,
    interval: Duration,
}

/// The latest check of a condition that does not hold yet.
#[derive(Clone, Copy)]
struct LastCheck {
    unmet: Unmet,
    at: Instant,
    /// The [`Transaction::generation`] that it saw.
    generation: u64,
}

impl Watch {
    pub(super) fn new(key: Key, check: Check) -> (Watch, ReplyReceiver<()>) {
        let (reply, outcome) = reply_channel();
        let poll = QueuePoll::default();
        let polled_at = Instant::now();
        let interval = Duration::ZERO;
        (Watch { key, check, reply, last: None, changes: 0, poll, polled_at, interval }, outcome)
    }

    pub(super) fn finish(self, result: Result<()>) {
        self.reply.send(result);
    }

    /// Also true shortly before the next poll, so that the thread wakes less often.
    fn is_due(&self, now: Instant) -> bool {
        self.polled_at + self.interval * 3 / 4 <= now
    }

    fn is_outdated(&self, generation: u64, now: Instant) -> bool {
        self.last.is_none_or(|last| last.generation != generation || now - last.at >= last.unmet.valid_for)
    }

    /// Checks the condition. Returns the answer for the caller, or `None` if it keeps waiting.
    fn answer(&mut self, tx: &mut Transaction<'_>, now: Instant) -> Option<Result<()>> {
        match self.run(tx, now) {
            // The snapshot stays open for the next watch.
            Ok(false) => None,
            Ok(true) => {
                tx.roll_back();
                Some(Ok(()))
            }
            Err(failure) if failure.is_busy() => {
                tx.roll_back();
                None
            }
            Err(failure) => {
                tx.roll_back();
                Some(Err(failure.into_error(&tx.open.file.path)))
            }
        }
    }

    /// Returns true if the condition holds.
    fn run(&mut self, tx: &mut Transaction<'_>, now: Instant) -> OpResult<bool> {
        if tx.db.is_autocommit() {
            tx.begin_read()?;
        }
        let Some(unmet) = (self.check)(tx, &self.key)? else { return Ok(true) };
        if self.last.is_some_and(|last| last.unmet.turns == 0 && last.unmet.progress != unmet.progress) {
            self.poll = QueuePoll::default();
        }
        self.last = Some(LastCheck { unmet, at: now, generation: tx.generation });
        self.changes = 0;
        Ok(false)
    }

    fn schedule(&mut self, now: Instant, longest: Duration) {
        let turns = self.last.map_or(0, |last| last.unmet.turns);
        // The time per turn has a lower cap, because a slow queue can become fast.
        let interval = PollInterval::new(MIN_INTERVAL, longest / turns.clamp(1, 4));
        self.polled_at = now;
        self.interval = self.poll.next_pause(turns, interval);
    }
}

#[derive(Default)]
pub(super) struct Watches(Vec<Watch>);

impl Watches {
    pub(super) fn push(&mut self, watch: Watch) {
        self.0.push(watch);
    }

    /// When to poll next, or `None` if no caller waits any more.
    pub(super) fn next_poll(&mut self) -> Option<Instant> {
        self.0.retain(|watch| watch.reply.is_wanted());
        self.0.iter().map(|watch| watch.polled_at + watch.interval).min()
    }

    /// Notes a commit of this connection. A watch whose turn may have come does not wait for its next poll.
    pub(super) fn note_commit(&mut self, tx: &Transaction<'_>) {
        for watch in &mut self.0 {
            watch.changes = watch.changes.saturating_add(tx.changes.get(&watch.key).copied().unwrap_or(0));
            if watch.last.is_some_and(|last| watch.changes > last.unmet.turns) {
                watch.interval = Duration::ZERO;
            }
        }
    }

    /// Checks the watches that are due, if the file has changed, and answers those whose condition holds.
    pub(super) fn poll(&mut self, tx: &mut Transaction<'_>, longest: Duration) {
        // Before the snapshot, so that a commit in between is noticed by the next poll.
        let is_known = tx.poll_changes().is_ok();
        let now = Instant::now();
        let mut checks = 0;
        self.0.sort_by_key(|watch| watch.interval);
        for mut watch in std::mem::take(&mut self.0) {
            if checks == MAX_CHECKS || !watch.is_due(now) {
                self.0.push(watch);
                continue;
            }
            if !is_known || watch.is_outdated(tx.generation, now) {
                checks += 1;
                if let Some(answer) = watch.answer(tx, now) {
                    watch.finish(answer);
                    continue;
                }
            }
            watch.schedule(now, longest);
            self.0.push(watch);
        }
        tx.roll_back();
    }

    pub(super) fn fail(&mut self, error: &Error) {
        for watch in self.0.drain(..) {
            watch.finish(Err(error.clone()));
        }
    }
}
