//! [`Calls`]: sends the concurrent calls of all [batched](crate::layout::batched) statements, in shared
//! messages unless the server answers quickly.
//!
//! While calls wait, exactly one task waits for a connection. Only when it has one does it take a message from the
//! queue, so a call never misses a message because it arrived during that wait. If calls remain, or when the next one
//! arrives, another task starts to wait.
//!
//! A batch that is rolled back is split in half, so that one invalid call fails alone. A batch skips locked rows, and
//! those calls are repeated for a second. Only a call that is sent alone waits for a row.
//!
//! These tasks run on the background runtime. So a cancelled caller aborts nothing, and a caller that is not polled
//! does not keep what may be the only connection.

use std::borrow::Cow;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::kit::{locked, reply_channel};
use lock_core::runtime::background;
use lock_core::{Error, Result};
use lock_sql::spawn_on;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};

use crate::client::call_queue::{Batch, Call, CallQueue};
use crate::client::execution::{Outcome, Taken, run_steps};
use crate::client::message::Step;
use crate::client::pool::{Pool, PooledConnection};
use crate::client::reply::Reply;
use crate::error;
use crate::layout::batched::to_arrays;
use crate::layout::statement::{Statement, Value};

/// After a message that took less than this, the next has only one batch, and the others wait for their turns.
///
/// Sharing saves round trips, but most shared messages have a grant that waits for the disk, and all are dearer to
/// parse. On the server's own host, that costs more than the few milliseconds that it saves.
const QUICK_MESSAGE: Duration = Duration::from_millis(5);

/// The calls that wait to be sent.
pub(super) struct Calls {
    pool: Arc<Pool>,
    runtime: Handle,
    state: Mutex<State>,
    /// Wakes the [`Sender`] after a change of the state.
    changed: Notify,
}

#[derive(Default)]
struct State {
    queue: CallQueue,
    /// A [`Sender`] exists.
    has_sender: bool,
    /// The last message took less than [`QUICK_MESSAGE`].
    was_quick: bool,
}

impl Calls {
    pub(super) fn new(pool: Arc<Pool>) -> Result<Arc<Calls>> {
        Ok(Arc::new(Calls { pool, runtime: background()?, state: Mutex::default(), changed: Notify::new() }))
    }

    /// Makes one call, and repeats it while its row is locked.
    pub(super) async fn run(self: &Arc<Self>, statement: &Statement, values: &[Value]) -> Result<Reply> {
        let mut pauses = locked_row_pauses();
        let mut is_repeated = false;
        let mut was_resent = false;
        loop {
            let (sender, receiver) = reply_channel();
            let values = values.to_vec();
            self.update(|state| state.queue.push(statement, values, is_repeated, sender));
            let mut reply = receiver.recv(error::interrupted).await?;
            // The copy that was sent first may be what had locked the row.
            was_resent |= reply.was_resent;
            reply.was_resent = was_resent;
            if !reply.is_row_locked() {
                return Ok(reply);
            }
            let Some(pause) = pauses.next() else { return Err(error::row_locked(&reply.server, statement.action)) };
            sleep(pause).await;
            is_repeated = true;
        }
    }

    /// Changes the state, and then starts a sender if calls wait without one.
    fn update<T>(self: &Arc<Self>, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = locked(&self.state);
        let output = change(&mut state);
        if state.has_sender {
            self.changed.notify_one();
            return output;
        }
        if state.queue.is_empty() {
            return output;
        }
        state.has_sender = true;
        // A runtime that has ended drops the sender at once, which locks the state.
        drop(state);
        let sender = Sender { calls: self.clone(), failing: u64::MAX, error: None };
        spawn_on(&self.runtime, Box::pin(sender.run()));
        output
    }

    /// Waits while every line gathers calls.
    async fn gather(&self) {
        loop {
            let Some(until) = locked(&self.state).queue.all_gather_until() else { return };
            drop(timeout_at(until, self.changed.notified()).await);
        }
    }

    /// Sends one message, and answers its calls or returns them to the queue.
    async fn send(self: &Arc<Self>, pooled: &mut PooledConnection, taken: Taken, mut batches: Vec<Batch>) {
        for call in batches.iter_mut().flat_map(|batch| &mut batch.entries).flatten() {
            call.reply.set_sent();
        }
        let is_alone = batches.len() == 1;
        let steps: Vec<_> = batches.iter().map(|batch| step_of(batch, is_alone)).collect();
        let sent = Instant::now();
        let outcomes = run_steps(pooled, taken, &steps).await;
        let was_quick = sent.elapsed() < QUICK_MESSAGE;
        let statement = batches[0].statement.clone();
        let mut to_repeat = Vec::new();
        let mut not_run = Vec::new();
        for (mut batch, outcome) in batches.into_iter().zip(outcomes) {
            match outcome {
                Outcome::Answered(reply) => to_repeat.push(answer(batch, reply)),
                Outcome::Failed(failed) if failed.may_concern_one_entry && batch.entries.len() > 1 => {
                    batch.halve();
                    to_repeat.push(batch);
                }
                Outcome::Failed(failed) => reject(batch.entries.into_iter().flatten(), &failed.error),
                Outcome::NotRun => not_run.push(batch),
            }
        }
        self.update(|state| {
            state.was_quick = was_quick;
            state.queue.end_turn(&statement);
            for batch in to_repeat {
                state.queue.put_back(batch);
            }
            state.queue.put_first(not_run);
        });
    }
}

impl std::fmt::Debug for Calls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Calls").finish_non_exhaustive()
    }
}

/// The right to take the next message. Dropping it passes that right on, also after a panic in a login hook.
struct Sender {
    calls: Arc<Calls>,
    /// The calls among this many arrivals fail when it is dropped. Later ones get a new attempt to connect.
    failing: u64,
    /// Why they fail.
    error: Option<Error>,
}

impl Sender {
    async fn run(mut self) {
        let calls = self.calls.clone();
        calls.gather().await;
        self.failing = locked(&calls.state).queue.arrivals();
        match self.take_message().await {
            Ok((mut pooled, taken, batches)) => {
                self.failing = 0;
                drop(self);
                if batches.is_empty() {
                    pooled.put_back(taken.connection);
                } else {
                    calls.send(&mut pooled, taken, batches).await;
                }
            }
            Err(error) => self.error = Some(error),
        }
    }

    /// Waits for a connection, and then takes the batches that are due.
    ///
    /// All calls wait while it checks that connection, even if the pool has others. So one connection that was silently
    /// dropped delays them by a response timeout.
    async fn take_message(&self) -> Result<(PooledConnection, Taken, Vec<Batch>)> {
        let Calls { pool, state, .. } = &*self.calls;
        // The pool's check of an idle connection would delay the next holder.
        let has_handover = locked(state).queue.has_handover();
        let mut pooled = if has_handover { pool.acquire_unchecked().await? } else { pool.acquire().await? };
        let taken = Taken::from_pool(&mut pooled).await?;
        // If a check of the primary is due, a handover can make it in the same round trip.
        let carrier = locked(state).queue.take_single(|statement, values| taken.may_check_with(statement, values));
        if let Some(batch) = carrier {
            return Ok((pooled, taken, vec![batch]));
        }
        let taken = taken.checked(&mut pooled).await?;
        let commits_may_hang = taken.connection.backend.check.state.has_synchronous_standby;
        let mut state = locked(state);
        let batches = if state.was_quick {
            state.queue.take_turn(Instant::now() + QUICK_MESSAGE)
        } else {
            state.queue.take_message(commits_may_hang)
        };
        Ok((pooled, taken, batches))
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        let failed = self.calls.update(|state| {
            state.has_sender = false;
            if self.failing == 0 { Vec::new() } else { state.queue.remove_first(self.failing) }
        });
        // Without an error, the callers learn that they were interrupted.
        if let Some(error) = &self.error {
            reject(failed, error);
        }
    }
}

/// The pauses between attempts to change a locked row, one second in total. The first are short, because the store's
/// own statements lock a row only briefly.
pub(crate) fn locked_row_pauses() -> impl Iterator<Item = Duration> + Send {
    (1..=20).map(|tried| Duration::from_micros(350 * tried * tried))
}

/// Chooses the statement's form. The single form is cheaper, but may wait for a row, which would delay the other
/// batches of its message.
fn step_of(batch: &Batch, is_alone: bool) -> Step<'_> {
    if is_alone
        && let [only] = &batch.entries[..]
        && !only[0].is_repeated
    {
        return Step { statement: &batch.statement, values: Cow::Borrowed(&only[0].values) };
    }
    let arrays = to_arrays(batch.entries.iter().map(|calls| calls[0].values.as_slice()));
    Step { statement: &batch.statement.batch_form().statement, values: Cow::Owned(arrays) }
}

/// Gives each call its rows of the reply. Returns the calls that the statement has postponed.
fn answer(batch: Batch, reply: Reply) -> Batch {
    let Batch { statement, entries } = batch;
    let mut postponed = Vec::new();
    match reply.split_by_entry(entries.len()) {
        Ok(replies) => {
            for (calls, reply) in entries.into_iter().zip(replies) {
                if reply.is_postponed() {
                    postponed.push(calls);
                    continue;
                }
                let copies = std::iter::repeat_n(reply, calls.len());
                for (call, copy) in calls.into_iter().zip(copies) {
                    call.reply.send(Ok(copy));
                }
            }
        }
        Err(error) => reject(entries.into_iter().flatten(), &error),
    }
    Batch { statement, entries: postponed }
}

fn reject(calls: impl IntoIterator<Item = Call>, error: &Error) {
    for call in calls {
        call.reply.send(Err(error.clone()));
    }
}
