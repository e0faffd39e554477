//! [`State`]: the waiting operations and the calls in flight.
//!
//! A *call* is a slot for one request at a time. It is counted once, from a `begin_` method until it finds nothing to
//! send or is no longer needed. A caller that sends by itself passes its slot to a task if operations are waiting.
//!
//! A call's *lane* says which operations it takes: a normal call takes all, and the one urgent call only urgent ones.

use tokio::runtime::{Handle, Id};

use super::op_queue::{OpQueue, Priority, Taken};
use super::pending_op::PendingOp;

/// The limits of a batcher.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    /// Maximum number of operations in one call.
    pub(super) batch: usize,
    /// Number of calls in flight before operations wait.
    pub(super) target_in_flight: usize,
    /// Maximum number of calls in flight.
    pub(super) max_in_flight: usize,
}

/// The waiting operations and the calls in flight. Operations wait only while at least the target number of
/// calls is in flight.
pub(super) struct State<Op, Reply> {
    pub(super) queue: OpQueue<PendingOp<Op, Reply>>,
    /// Calls in flight, besides one of urgent operations only.
    pub(super) in_flight: usize,
    /// How many of those calls are made directly by callers.
    callers_in_flight: usize,
    has_urgent_call: bool,
    /// Number of batches sent, by which the flusher notices progress.
    batches_sent: u64,
    /// True while a flusher task is running.
    has_flusher: bool,
}

impl<Op, Reply> State<Op, Reply> {
    pub(super) fn new() -> State<Op, Reply> {
        State {
            queue: OpQueue::new(),
            in_flight: 0,
            callers_in_flight: 0,
            has_urgent_call: false,
            batches_sent: 0,
            has_flusher: false,
        }
    }

    /// Starts a call for a new operation unless it must wait, and returns the call's lane. Urgent operations
    /// have one dedicated call above the limit.
    pub(super) fn begin_call(&mut self, priority: Priority, limits: &Limits) -> Option<Priority> {
        // A full batch gains nothing by waiting.
        let is_full = self.queue.len().is_multiple_of(limits.batch);
        let limit = if is_full { limits.max_in_flight } else { limits.target_in_flight };
        if self.in_flight < limit {
            self.in_flight += 1;
            return Some(Priority::Normal);
        }
        if priority == Priority::Urgent && !self.has_urgent_call {
            self.has_urgent_call = true;
            return Some(Priority::Urgent);
        }
        None
    }

    /// Begins a call that a caller makes by itself.
    pub(super) fn begin_call_of_caller(&mut self) {
        self.in_flight += 1;
        self.callers_in_flight += 1;
    }

    /// Ends a caller's direct call. A task takes over its slot if needed.
    pub(super) fn end_call_of_caller(&mut self) {
        self.callers_in_flight -= 1;
    }

    /// Starts another call because none has finished recently, and returns whether it did. The limit is ignored
    /// if all calls belong to callers, which may not be polled.
    pub(super) fn begin_overdue_call(&mut self, limits: &Limits) -> bool {
        let is_allowed = self.in_flight < limits.max_in_flight || self.in_flight == self.callers_in_flight;
        if !is_allowed || self.queue.is_empty() {
            return false;
        }
        self.in_flight += 1;
        true
    }

    /// True if an operation may wait for calls that do not end.
    pub(super) fn may_be_overdue(&self, limits: &Limits) -> bool {
        limits.target_in_flight < limits.max_in_flight || self.callers_in_flight > 0
    }

    /// Ends a call above the target, unless a full batch waits: fewer calls carry more each. Returns
    /// whether it has ended.
    pub(super) fn end_call_above_target(&mut self, limits: &Limits) -> bool {
        let is_needed = self.queue.len() >= limits.batch && self.in_flight <= limits.max_in_flight;
        let ends = self.in_flight > limits.target_in_flight && !is_needed;
        if ends {
            self.in_flight -= 1;
        }
        ends
    }

    fn end_call(&mut self, lane: Priority) {
        match lane {
            Priority::Normal => self.in_flight -= 1,
            Priority::Urgent => self.has_urgent_call = false,
        }
    }

    /// The runtime of the next queued operation. Ends the call if there is none.
    pub(super) fn next_runtime(&mut self, lane: Priority) -> Option<Handle> {
        let first = match lane {
            Priority::Normal => self.queue.first(),
            Priority::Urgent => self.queue.first_urgent(),
        };
        let runtime = first.map(|pending| pending.runtime.clone());
        if runtime.is_none() {
            self.end_call(lane);
        }
        runtime
    }

    /// The next batch of a call; if it is empty, the call has ended.
    pub(super) fn next_batch(&mut self, lane: Priority, max_batch: usize) -> Taken<PendingOp<Op, Reply>> {
        let is_wanted = |pending: &PendingOp<Op, Reply>| pending.reply.is_wanted();
        let taken = match lane {
            Priority::Normal => self.queue.take_batch(max_batch, is_wanted),
            Priority::Urgent => self.queue.take_urgent(max_batch, is_wanted),
        };
        if taken.batch.is_empty() {
            self.end_call(lane);
        } else {
            self.batches_sent += 1;
        }
        taken
    }

    /// Removes the operations of a runtime that has shut down.
    pub(super) fn remove_of(&mut self, runtime: Id) -> Vec<PendingOp<Op, Reply>> {
        self.queue.remove_all(|pending| pending.runtime.id() == runtime)
    }

    /// Number of batches sent; `None` if nothing waits.
    pub(super) fn progress(&self) -> Option<u64> {
        (!self.queue.is_empty()).then_some(self.batches_sent)
    }

    /// Registers a flusher. Returns false if one is already running.
    pub(super) fn begin_flusher(&mut self) -> bool {
        !std::mem::replace(&mut self.has_flusher, true)
    }

    pub(super) fn end_flusher(&mut self) {
        self.has_flusher = false;
    }
}
