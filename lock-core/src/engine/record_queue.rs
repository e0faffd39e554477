//! [`RecordQueue`]: admits the calls for run records to a store that serves them one at a time.
//!
//! If all were sent at once, the last would time out behind the others, and their retries would add to the backlog. So
//! a call waits for one of a few places, and its timeout starts when it has one.
//!
//! # Invariants
//!
//! - Each call runs in a task, so a caller that is not polled keeps no place. Dropping the caller ends that task.
//! - A call ends, sent or not, once no call has been answered for one timeout since its arrival.

use std::num::NonZeroUsize;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Mutex as Gate, Semaphore, SemaphorePermit, oneshot};
use tokio::time::{Instant, sleep};
use tracing::Instrument as _;
use tracing::instrument::WithSubscriber as _;

use super::call::answer_within;
use crate::contract::StoreCall;
use crate::sync::locked;
use crate::types::{Effect, Result};
use crate::{erased, runtime};

/// What a call is for. Later stages are admitted first, so that a run that has its lock does not wait behind all the
/// jobs that have yet to start, and a write follows its read before the text has changed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    Lookup,
    ReadForUpdate,
    Write,
}

/// How a call has ended.
pub(super) enum Ending<T> {
    Returned(Result<T>),
    /// It had no effect if it was never admitted.
    TimedOut(Effect),
}

pub(super) struct RecordQueue {
    timeout: Duration,
    places: Semaphore,
    /// Lets one read at a time wait for a place, beside the writes.
    read_gate: Gate<()>,
    /// Lets one lookup at a time wait at `read_gate`.
    lookup_gate: Gate<()>,
    last_answer: Mutex<Option<Instant>>,
}

impl RecordQueue {
    pub(super) fn new(places: NonZeroUsize, timeout: Duration) -> Arc<RecordQueue> {
        Arc::new(RecordQueue {
            timeout,
            places: Semaphore::new(places.get().min(Semaphore::MAX_PERMITS)),
            read_gate: Gate::new(()),
            lookup_gate: Gate::new(()),
            last_answer: Mutex::new(None),
        })
    }

    /// Makes `call` in its turn.
    pub(super) async fn run<T: Send + 'static>(self: Arc<Self>, stage: Stage, call: StoreCall<T>) -> Result<Ending<T>> {
        let (mut reply, ending) = oneshot::channel();
        let task = async move {
            tokio::select! {
                biased;
                () = reply.closed() => {}
                ending = self.send_in_turn(stage, call) => drop(reply.send(ending)),
            }
        };
        erased::spawn(&runtime::for_engine()?, Box::pin(task.in_current_span().with_current_subscriber()));
        // Only the runtime of a test can end, and take the task with it.
        Ok(ending.await.unwrap_or(Ending::TimedOut(Effect::Unknown)))
    }

    async fn send_in_turn<T>(&self, stage: Stage, call: StoreCall<T>) -> Ending<T> {
        let arrived = Instant::now();
        let _place = tokio::select! {
            biased;
            () = self.silence_since(arrived) => return Ending::TimedOut(Effect::None),
            place = self.admit(stage) => place,
        };
        // The place may come from a call that has timed out, and a new timeout would then report the outage late.
        let answer = tokio::select! {
            biased;
            answer = answer_within(self.timeout, "a call for run records", call) => answer,
            () = self.silence_since(arrived) => None,
        };
        let Some(answer) = answer else { return Ending::TimedOut(Effect::Unknown) };
        // A temporary error may be the store's own timeout, which is no sign of life.
        let is_from_server = match &answer {
            Ok(_) => true,
            Err(error) => !error.is_retryable(),
        };
        if is_from_server {
            *locked(&self.last_answer) = Some(Instant::now());
        }
        Ending::Returned(answer)
    }

    /// Waits for a place. The gates and the semaphore serve in order, so no stage starves.
    async fn admit(&self, stage: Stage) -> SemaphorePermit<'_> {
        let _first_lookup = if stage == Stage::Lookup { Some(self.lookup_gate.lock().await) } else { None };
        let _first_read = if stage == Stage::Write { None } else { Some(self.read_gate.lock().await) };
        self.places.acquire().await.expect("BUG: the semaphore is never closed")
    }

    /// Completes one timeout after `arrived`, or after the last answer if that is later.
    async fn silence_since(&self, arrived: Instant) {
        loop {
            let last_answer = locked(&self.last_answer).unwrap_or(arrived);
            let silent_for = last_answer.max(arrived).elapsed();
            if silent_for >= self.timeout {
                return;
            }
            sleep(self.timeout - silent_for).await;
        }
    }
}
