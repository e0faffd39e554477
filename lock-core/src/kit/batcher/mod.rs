//! [`Batcher`]: combines concurrent operations into one call.
//!
//! `reply` answers each caller exactly once, and `op_queue` holds the waiting operations. A store with a
//! dedicated worker thread can use those two directly; [`Batcher`] sends batches from tasks.

mod op_queue;
mod pending_op;
mod reply;
mod state;
#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::runtime::{Handle, Id};

pub use self::op_queue::{OpQueue, Priority, Taken};
pub use self::pending_op::PendingOp;
pub use self::reply::{ReplyReceiver, ReplySender, reply_channel};
use self::state::{Limits, State};
use crate::contract::call::catch_panic;
use crate::support::runtime;
use crate::types::sync::locked;
use crate::types::{Effect, Error, ErrorKind, Result};

/// A store's side of a [`Batcher`], which defines the call.
pub trait BatchExecutor: Send + Sync + Sized + 'static {
    /// An operation.
    type Op: Send + 'static;

    /// The reply to one operation.
    type Reply: Send + 'static;

    /// The batcher that uses this executor.
    fn batcher(&self) -> &Batcher<Self::Op, Self::Reply>;

    /// Sends a non-empty batch in one call, and replies to each operation. An operation dropped without a reply
    /// fails as interrupted. The call must finish, or it blocks other operations forever.
    ///
    /// # Cancel safety
    ///
    /// It runs in a task, independently of its callers, and is dropped only with the runtime.
    fn execute(self: Arc<Self>, batch: Vec<PendingOp<Self::Op, Self::Reply>>) -> impl Future<Output = ()> + Send;
}

/// Combines concurrent operations into one call, which costs the server, the network and this process far less
/// than one call each.
///
/// While fewer calls than the target are in flight, an operation is sent at once. Otherwise it waits for a call
/// to finish, and is sent with all that arrived meanwhile. If the maximum exceeds the target, a full batch is
/// sent at once, and waiting operations are flushed after 20 ms without progress. That flush ignores the
/// maximum if every call in flight belongs to a caller, whose future may not be polled. Calls above the target
/// end as soon as no full batch is waiting.
///
/// Every operation gets exactly one reply, even if its call panics or its runtime shuts down; the error then
/// says whether it may have been sent. An operation that is cancelled before it is sent is skipped.
pub struct Batcher<Op, Reply> {
    /// Name of the store in error texts.
    store: &'static str,
    limits: Limits,
    /// Where its tasks run.
    runtime: fn() -> Result<Handle>,
    state: Mutex<State<Op, Reply>>,
}

/// Outcome of [`Batcher::submit`].
#[derive(Debug)]
pub enum Submission<E: BatchExecutor> {
    /// The caller sends its operation by itself, and holds the permit meanwhile.
    Alone(Permit<E>),
    /// The operation was sent with others.
    Batched(E::Reply),
}

/// Permission for one call. Dropping it sends the waiting operations.
pub struct Permit<E: BatchExecutor> {
    executor: Arc<E>,
}

/// How a submitted operation will be sent.
enum Admission<E: BatchExecutor> {
    Alone(Permit<E>),
    Queued(ReplyReceiver<E::Reply>),
}

/// Flush interval. A caller whose future is not polled keeps its permit, and a server may be slow;
/// operations that wait are then sent after at most two intervals.
const FLUSH_INTERVAL: Duration = Duration::from_millis(10);

impl<Op: Send + 'static, Reply: Send + 'static> Batcher<Op, Reply> {
    /// A batcher with at most `max_batch` operations in one call, and one call in flight. `store` is
    /// the name in error texts.
    pub fn new(store: &'static str, max_batch: usize) -> Batcher<Op, Reply> {
        let runtime = runtime::for_caller;
        let state = Mutex::new(State::new());
        let limits = Limits { batch: max_batch, target_in_flight: 1, max_in_flight: 1 };
        Batcher { store, limits, runtime, state }
    }

    /// Allows `target` calls in flight before operations wait, and up to `max` if those stall or a batch is
    /// full. One more is allowed if all belong to callers of [`submit`](Batcher::submit).
    #[must_use]
    pub fn with_in_flight(mut self, target: usize, max: usize) -> Batcher<Op, Reply> {
        self.limits.target_in_flight = target.max(1);
        self.limits.max_in_flight = max.max(self.limits.target_in_flight);
        self
    }

    /// Runs the tasks on the background runtime, for a store whose connections live there. Waiting operations
    /// are then sent even while no caller's runtime is driven.
    #[must_use]
    pub fn in_background(mut self) -> Batcher<Op, Reply> {
        self.runtime = runtime::background;
        self
    }

    /// Sends an operation from a task: alone if fewer calls than the target are in flight, otherwise in a
    /// batch.
    ///
    /// # Errors
    ///
    /// Those of the executor. [`Unavailable`](ErrorKind::Unavailable) if the runtime has ended, or
    /// the executor gave no reply; the effect is unknown if the operation was sent.
    ///
    /// # Cancel safety
    ///
    /// An unsent operation is skipped; a sent one continues.
    pub async fn run<E>(executor: &Arc<E>, op: Op, priority: Priority) -> Result<Reply>
    where
        E: BatchExecutor<Op = Op, Reply = Reply>,
    {
        let reply = Self::enqueue(executor, op, priority)?;
        executor.batcher().recv(reply).await
    }

    /// Lets the caller send its operation directly if fewer calls than the target are in flight, which needs no
    /// task or channel. Otherwise creates the operation with `op` and sends it in a batch.
    ///
    /// # Errors
    ///
    /// As for [`run`](Batcher::run).
    ///
    /// # Cancel safety
    ///
    /// As for [`run`](Batcher::run). A dropped permit is released.
    pub async fn submit<E>(executor: &Arc<E>, op: impl FnOnce() -> Op) -> Result<Submission<E>>
    where
        E: BatchExecutor<Op = Op, Reply = Reply>,
    {
        let reply = match Self::enqueue_unless_alone(executor, op) {
            Admission::Alone(permit) => return Ok(Submission::Alone(permit)),
            Admission::Queued(reply) => reply,
        };
        executor.batcher().recv(reply).await.map(Submission::Batched)
    }

    fn enqueue_unless_alone<E>(executor: &Arc<E>, op: impl FnOnce() -> Op) -> Admission<E>
    where
        E: BatchExecutor<Op = Op, Reply = Reply>,
    {
        let batcher = executor.batcher();
        let mut state = locked(&batcher.state);
        let is_busy = state.in_flight >= batcher.limits.target_in_flight;
        // Without a runtime no task could send the queue.
        if is_busy && let Ok(runtime) = (batcher.runtime)() {
            let (pending, reply) = PendingOp::new(op(), &runtime);
            Self::push(executor, state, pending, Priority::Normal);
            return Admission::Queued(reply);
        }
        state.begin_call_of_caller();
        Admission::Alone(Permit { executor: executor.clone() })
    }

    fn enqueue<E>(executor: &Arc<E>, op: Op, priority: Priority) -> Result<ReplyReceiver<Reply>>
    where
        E: BatchExecutor<Op = Op, Reply = Reply>,
    {
        let batcher = executor.batcher();
        let runtime = (batcher.runtime)()?;
        let (pending, reply) = PendingOp::new(op, &runtime);
        Self::push(executor, locked(&batcher.state), pending, priority);
        Ok(reply)
    }

    /// Adds an operation to the queue, and starts the task that it needs, if any.
    fn push<E>(
        executor: &Arc<E>,
        mut state: MutexGuard<'_, State<Op, Reply>>,
        pending: PendingOp<Op, Reply>,
        priority: Priority,
    ) where
        E: BatchExecutor<Op = Op, Reply = Reply>,
    {
        let batcher = executor.batcher();
        let runtime = pending.runtime.clone();
        state.queue.push(pending, priority);
        let lane = state.begin_call(priority, &batcher.limits);
        let starts_flusher =
            if lane.is_none() && state.may_be_overdue(&batcher.limits) { state.begin_flusher() } else { false };
        // Not under the lock: on a runtime that has ended, `spawn` drops the task immediately.
        drop(state);
        if let Some(lane) = lane {
            Sender::spawn(executor.clone(), lane, &runtime);
        }
        if starts_flusher {
            Flusher::spawn(executor, &runtime);
        }
    }

    async fn recv(&self, reply: ReplyReceiver<Reply>) -> Result<Reply> {
        let no_reply = |effect| {
            let what = match effect {
                Effect::None => "the runtime shut down; nothing was sent",
                Effect::Unknown => "the batched call was interrupted; the outcome is unknown",
            };
            Error::new(ErrorKind::Unavailable, effect, format!("{}: {what}", self.store))
        };
        reply.recv(no_reply).await
    }

    fn end_call_above_target(&self) -> bool {
        locked(&self.state).end_call_above_target(&self.limits)
    }

    /// The next batch for a call. Returns `None`, and ends the call, if nothing is waiting.
    fn next_batch(&self, lane: Priority) -> Option<Vec<PendingOp<Op, Reply>>> {
        let Taken { batch, gone } = locked(&self.state).next_batch(lane, self.limits.batch);
        // Drop outside the lock, since an operation may own the last reference to something.
        drop(gone);
        (!batch.is_empty()).then_some(batch)
    }

    /// Ends a call, or starts the next one if operations are waiting.
    fn hand_over<E>(executor: &Arc<E>, lane: Priority)
    where
        E: BatchExecutor<Op = Op, Reply = Reply>,
    {
        // The current thread may have no runtime, but a pending operation has one.
        let runtime = locked(&executor.batcher().state).next_runtime(lane);
        if let Some(runtime) = runtime {
            Sender::spawn(executor.clone(), lane, &runtime);
        }
    }

    /// Starts another call for the waiting operations, if the limit allows.
    fn flush<E>(executor: &Arc<E>)
    where
        E: BatchExecutor<Op = Op, Reply = Reply>,
    {
        let batcher = executor.batcher();
        let begins = locked(&batcher.state).begin_overdue_call(&batcher.limits);
        if begins {
            Self::hand_over(executor, Priority::Normal);
        }
    }
}

/// A task that sends batches until the queue is empty.
struct Sender<E: BatchExecutor> {
    executor: Arc<E>,
    /// `Urgent` for a call of urgent operations only.
    lane: Priority,
    runtime: Id,
    has_ended: bool,
}

impl<E: BatchExecutor> Sender<E> {
    fn spawn(executor: Arc<E>, lane: Priority, runtime: &Handle) {
        let sender = Sender { executor, lane, runtime: runtime.id(), has_ended: false };
        runtime.spawn(sender.run());
    }

    async fn run(mut self) {
        while let Some(mut batch) = self.executor.batcher().next_batch(self.lane) {
            let has_several_ops = batch.len() > 1;
            for pending in batch.iter_mut() {
                pending.reply.set_sent();
            }
            let call = async {
                self.executor.clone().execute(batch).await;
                Ok(())
            };
            // After a panic, unanswered operations fail.
            let _ = catch_panic("a batch", call).await;
            if has_several_ops {
                // Lets callers that have their reply join the next batch.
                tokio::task::yield_now().await;
            }
            if self.lane == Priority::Normal && self.executor.batcher().end_call_above_target() {
                break;
            }
        }
        self.has_ended = true;
    }
}

impl<E: BatchExecutor> Drop for Sender<E> {
    fn drop(&mut self) {
        if self.has_ended {
            return;
        }
        // The runtime has shut down, so its operations cannot be sent.
        let lost = locked(&self.executor.batcher().state).remove_of(self.runtime);
        drop(lost);
        Batcher::hand_over(&self.executor, self.lane);
    }
}

/// A task that sends the waiting operations when no call finishes in time.
struct Flusher<E: BatchExecutor> {
    executor: Arc<E>,
}

impl<E: BatchExecutor> Flusher<E> {
    fn spawn(executor: &Arc<E>, runtime: &Handle) {
        runtime.spawn(Flusher { executor: executor.clone() }.run());
    }

    async fn run(self) {
        let mut sent_before = None;
        loop {
            tokio::time::sleep(FLUSH_INTERVAL).await;
            let Some(sent) = locked(&self.executor.batcher().state).progress() else { return };
            let is_stalled = sent_before == Some(sent);
            if is_stalled {
                Batcher::flush(&self.executor);
            }
            sent_before = Some(sent);
        }
    }
}

impl<E: BatchExecutor> Drop for Flusher<E> {
    fn drop(&mut self) {
        locked(&self.executor.batcher().state).end_flusher();
        // If its runtime has ended, it was dropped while operations wait.
        Batcher::flush(&self.executor);
    }
}

impl<E: BatchExecutor> Drop for Permit<E> {
    fn drop(&mut self) {
        locked(&self.executor.batcher().state).end_call_of_caller();
        if !self.executor.batcher().end_call_above_target() {
            Batcher::hand_over(&self.executor, Priority::Normal);
        }
    }
}

impl<Op, Reply> fmt::Debug for Batcher<Op, Reply> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = locked(&self.state);
        let mut shown = f.debug_struct("Batcher");
        shown.field("queue", &state.queue).field("in_flight", &state.in_flight).finish_non_exhaustive()
    }
}

impl<E: BatchExecutor> fmt::Debug for Permit<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Permit").finish_non_exhaustive()
    }
}
