//! [`CallQueue`]: the calls that wait for a connection, and their division into messages.
//!
//! Each statement has a *line* of calls. A *batch* is the calls from the front of a line that one execution serves. A
//! message has at most one batch of each line.
//!
//! A message is filled when a connection is free, and the lines take turns. A message begins with the first line, and
//! adds every other line that fits. A line that still has calls then goes to the back, so a burst of permits delays a
//! handover by one message, and not until it has ended.
//!
//! While messages are quick, each has only one batch. Its line then *gathers* calls until that batch is answered, even
//! if another connection is free, because the server executes one large batch much faster than several small ones.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use lock_core::kit::ReplySender;
use tokio::time::Instant;

use crate::client::reply::Reply;
use crate::layout::statement::{Form, Key, Statement, Value};

/// The limit on the calls of a message. A batch of new names takes three round trips until its release. At this size,
/// one connection serves 4,000 callers from 20 ms away well within the call timeout. Some statements compare each call
/// with every other.
const MAX_CALLS: usize = 384;

/// The limit on the values of a message, which has to end within the response timeout, even at 2 Mbit/s.
const MAX_BYTES: usize = 256 * 1024;

/// Batches that share a message are sent as literals, which can double their size.
const MAX_SHARED_BYTES: usize = MAX_BYTES / 2;

/// One call of a statement.
pub(super) struct Call {
    pub(super) values: Vec<Value>,
    /// It has found its row locked before, so it would probably block the connection if it waited for it.
    pub(super) is_repeated: bool,
    pub(super) reply: ReplySender<Reply>,
    /// Its position in the order of arrival.
    number: u64,
    /// The size of the largest batch that it may be part of.
    max_entries: usize,
    /// A batch has left it out for lack of room.
    was_passed: bool,
}

impl Call {
    fn size(&self) -> usize {
        self.values.iter().map(Value::size).sum()
    }
}

/// The calls for one execution of a statement.
pub(super) struct Batch {
    pub(super) statement: Statement,
    /// The first call of each entry is sent. Its reply also answers the others, which only [`Key::SharedName`] allows.
    pub(super) entries: Vec<Vec<Call>>,
}

impl Batch {
    fn calls(&self) -> impl Iterator<Item = &Call> {
        self.entries.iter().flatten()
    }

    /// Makes its calls go into batches of half this size.
    pub(super) fn halve(&mut self) {
        let half = self.entries.len().div_ceil(2);
        for call in self.entries.iter_mut().flatten() {
            call.max_entries = half;
        }
    }
}

struct Line {
    statement: Statement,
    calls: VecDeque<Call>,
    /// The last message ended before it reached this line's batch.
    is_overdue: bool,
}

impl Line {
    /// Its place in a message. Releases go early, so that a request in the same message finds the lock free. But they
    /// follow an overdue batch, which a release that fails or is slow each time would otherwise keep from ever running.
    fn rank(&self) -> u8 {
        if self.is_overdue {
            0
        } else if self.statement.form == Form::Release {
            1
        } else {
            2
        }
    }

    /// Takes the next batch. The line must not be empty.
    fn take_batch(&mut self) -> Batch {
        self.is_overdue = false;
        let mut entries = self.take_entries();
        if entries.is_empty() {
            entries.extend(self.calls.pop_front().map(|oversized| vec![oversized]));
        }
        Batch { statement: self.statement.clone(), entries }
    }

    /// Takes the first calls that may share an execution. The others keep their places.
    ///
    /// A call above the limit on bytes lets one batch pass, so that it cannot make those calls time out. After that,
    /// this returns nothing, and the call is sent alone.
    fn take_entries(&mut self) -> Vec<Vec<Call>> {
        if self.calls.front().is_some_and(|first| first.was_passed && first.size() > MAX_BYTES) {
            return Vec::new();
        }
        let key = self.statement.batch_form().key;
        let mut entries: Vec<Vec<Call>> = Vec::new();
        let mut positions: HashMap<Vec<Value>, usize> = HashMap::new();
        let mut max_entries = MAX_CALLS;
        let mut room = MAX_BYTES;
        let mut left_out = Vec::new();
        for mut call in self.calls.drain(..self.calls.len().min(MAX_CALLS)) {
            let own_key = key.of(&call.values);
            if let Some(position) = own_key.as_ref().and_then(|own_key| positions.get(own_key)) {
                if key == Key::SharedName {
                    entries[*position].push(call);
                } else {
                    left_out.push(call);
                }
                continue;
            }
            let size = call.size();
            if size > room || entries.len() >= max_entries.min(call.max_entries) {
                call.was_passed = true;
                left_out.push(call);
                continue;
            }
            room -= size;
            max_entries = max_entries.min(call.max_entries);
            positions.extend(own_key.map(|own_key| (own_key, entries.len())));
            entries.push(vec![call]);
        }
        self.prepend(left_out);
        entries
    }

    fn prepend(&mut self, calls: Vec<Call>) {
        for call in calls.into_iter().rev() {
            self.calls.push_front(call);
        }
    }
}

/// A batch from [`CallQueue::take_turn`] that has not been answered.
struct Turn {
    statement: Statement,
    /// After this time, its line stops waiting for the answer. The batch may be waiting for a locked row.
    due: Instant,
}

/// The calls that wait for a connection.
#[derive(Default)]
pub(super) struct CallQueue {
    /// In the order of their turns. None is empty.
    lines: VecDeque<Line>,
    /// The latest turn of each statement, if it is in flight.
    turns: Vec<Turn>,
    arrivals: u64,
}

impl CallQueue {
    pub(super) fn is_empty(&self) -> bool {
        self.lines.is_empty()
    }

    /// The number of calls that have been added so far.
    pub(super) fn arrivals(&self) -> u64 {
        self.arrivals
    }

    pub(super) fn has_handover(&self) -> bool {
        self.lines.iter().any(|line| line.statement.is_handover())
    }

    pub(super) fn push(
        &mut self,
        statement: &Statement,
        values: Vec<Value>,
        is_repeated: bool,
        reply: ReplySender<Reply>,
    ) {
        let call =
            Call { values, is_repeated, reply, number: self.arrivals, max_entries: MAX_CALLS, was_passed: false };
        self.arrivals += 1;
        let position = self.position_of(statement);
        self.lines[position].calls.push_back(call);
    }

    /// Returns calls to the front of their line, for its next turn.
    pub(super) fn put_back(&mut self, batch: Batch) {
        if !batch.entries.is_empty() {
            self.prepend(batch);
        }
    }

    /// Returns the batches that their message did not reach. They begin the next one, in the same order.
    pub(super) fn put_first(&mut self, batches: Vec<Batch>) {
        for batch in batches.into_iter().rev() {
            let position = self.prepend(batch);
            let line = self.lines.remove(position).expect("BUG: the line was just found");
            self.lines.push_front(Line { is_overdue: true, ..line });
        }
    }

    /// Takes the batches of the next message, in the order in which to run them.
    ///
    /// The server replies only at the end of a message. So if commits may hang, a status read is sent alone.
    pub(super) fn take_message(&mut self, commits_may_hang: bool) -> Vec<Batch> {
        self.remove_cancelled();
        let mut ranked = Vec::new();
        let mut served = Vec::new();
        let mut calls = 0;
        let mut bytes = 0;
        let mut is_closed = false;
        for mut line in std::mem::take(&mut self.lines) {
            let goes_alone = commits_may_hang && line.statement.form == Form::Status;
            let fits = calls + line.calls.len() <= MAX_CALLS
                && bytes + line.calls.iter().map(Call::size).sum::<usize>() <= MAX_SHARED_BYTES;
            let may_join = fits && !goes_alone && !is_closed;
            if !ranked.is_empty() && !may_join {
                self.lines.push_back(line);
                continue;
            }
            is_closed = goes_alone;
            let rank = line.rank();
            let batch = line.take_batch();
            calls += batch.calls().count();
            bytes += batch.calls().map(Call::size).sum::<usize>();
            ranked.push((rank, batch));
            if !line.calls.is_empty() {
                served.push(line);
            }
        }
        self.lines.extend(served);
        ranked.sort_by_key(|(rank, _)| *rank);
        ranked.into_iter().map(|(_, batch)| batch).collect()
    }

    /// Takes a message with only the batch whose turn it is. Its line gathers calls until
    /// [`end_turn`](CallQueue::end_turn), or until the answer is `due`.
    pub(super) fn take_turn(&mut self, due: Instant) -> Vec<Batch> {
        self.remove_cancelled();
        let position = self.lines.iter().position(|line| self.gathers_until(line).is_none());
        let Some(mut line) = self.lines.remove(position.unwrap_or(0)) else { return Vec::new() };
        let batch = line.take_batch();
        if !line.calls.is_empty() {
            self.lines.push_back(line);
        }
        self.end_turn(&batch.statement);
        self.turns.push(Turn { statement: batch.statement.clone(), due });
        vec![batch]
    }

    /// Notes that a batch of this statement is no longer in flight.
    pub(super) fn end_turn(&mut self, statement: &Statement) {
        self.turns.retain(|turn| !is_same(&turn.statement, statement));
    }

    /// If every line gathers calls, returns the time at which the first one stops at the latest.
    pub(super) fn all_gather_until(&self) -> Option<Instant> {
        let mut earliest: Option<Instant> = None;
        for line in &self.lines {
            let until = self.gathers_until(line)?;
            earliest = Some(earliest.map_or(until, |earliest| earliest.min(until)));
        }
        earliest
    }

    fn gathers_until(&self, line: &Line) -> Option<Instant> {
        // A full batch gains nothing by waiting.
        if line.calls.len() >= MAX_CALLS {
            return None;
        }
        let turn = self.turns.iter().find(|turn| is_same(&turn.statement, &line.statement))?;
        if Instant::now() < turn.due { Some(turn.due) } else { None }
    }

    /// Takes the first line that has a single call and meets the condition, ahead of its turn.
    pub(super) fn take_single(&mut self, is_suitable: impl Fn(&Statement, &[Value]) -> bool) -> Option<Batch> {
        self.remove_cancelled();
        let is_match = |line: &Line| line.calls.len() == 1 && is_suitable(&line.statement, &line.calls[0].values);
        let position = self.lines.iter().position(is_match)?;
        Some(self.lines.remove(position)?.take_batch())
    }

    /// Removes the calls that were among the first `arrivals`.
    pub(super) fn remove_first(&mut self, arrivals: u64) -> Vec<Call> {
        let mut removed = Vec::new();
        for line in &mut self.lines {
            let (early, late): (VecDeque<_>, _) = line.calls.drain(..).partition(|call| call.number < arrivals);
            removed.extend(early);
            line.calls = late;
        }
        self.lines.retain(|line| !line.calls.is_empty());
        removed
    }

    fn remove_cancelled(&mut self) {
        for line in &mut self.lines {
            line.calls.retain(|call| call.reply.is_wanted());
        }
        self.lines.retain(|line| !line.calls.is_empty());
    }

    /// Adds the calls to the front of their line, and returns its position.
    fn prepend(&mut self, batch: Batch) -> usize {
        let position = self.position_of(&batch.statement);
        self.lines[position].prepend(batch.entries.into_iter().flatten().collect());
        position
    }

    /// Finds the statement's line, or adds an empty one.
    fn position_of(&mut self, statement: &Statement) -> usize {
        let found = self.lines.iter().position(|line| is_same(&line.statement, statement));
        found.unwrap_or_else(|| {
            self.lines.push_back(Line { statement: statement.clone(), calls: VecDeque::new(), is_overdue: false });
            self.lines.len() - 1
        })
    }
}

fn is_same(one: &Statement, other: &Statement) -> bool {
    Arc::ptr_eq(&one.sql, &other.sql)
}

#[cfg(test)]
mod tests;
