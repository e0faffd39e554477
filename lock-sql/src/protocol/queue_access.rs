//! [`Queue`]: a store's access to the optional queue table.
//!
//! A MySQL proxy that rejects `explain` makes the table look unusable. `doctor` then advises privileges on it although
//! they are granted, and waiters of different processes are served in no order.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;

use crate::layout::rows::row_name_of;
use lock_core::kit::{WEAKENED_EVENT, locked};
use lock_core::{Claim, Error, ErrorKind, Result};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::layout::statements::QueueStatements;

/// How long the table is not used after it was found missing or inaccessible.
const SUSPENSION: Duration = Duration::from_secs(10);
/// With calls for more names in flight, the connection is saturated, and could not keep further entries alive.
const MAX_ENTERING_NAMES: usize = 8;
/// The number of names that are polled quickly, each with its own statements, which delay the store's other calls.
const MAX_FAST_POLLERS: usize = 8;
/// The number of concurrent polls by waiters further back. Others skip theirs, so that grants do not wait behind them.
const MAX_DISTANT_POLLS: usize = 2;

/// A store's access to the queue table.
#[derive(Debug)]
pub struct Queue<S> {
    pub(crate) statements: QueueStatements<S>,
    /// The table existed when the store connected, and the user had all privileges on it.
    pub(crate) is_enabled: bool,
    pub(crate) poll_interval: Duration,
    pub(crate) fast_pollers: Semaphore,
    pub(crate) distant_polls: Semaphore,
    /// When the server last had connections to spare.
    pub(crate) had_room_at: Mutex<Option<Instant>>,
    suspended_until: Mutex<Option<Instant>>,
    entering: Mutex<HashMap<String, usize>>,
}

impl<S> Queue<S> {
    /// Creates the queue of a store whose first waiters poll up to every `poll_interval`, unless they are notified.
    pub fn new(statements: QueueStatements<S>, is_enabled: bool, poll_interval: Duration) -> Queue<S> {
        Queue {
            statements,
            is_enabled,
            poll_interval,
            fast_pollers: Semaphore::new(MAX_FAST_POLLERS),
            distant_polls: Semaphore::new(MAX_DISTANT_POLLS),
            had_room_at: Mutex::default(),
            suspended_until: Mutex::default(),
            entering: Mutex::default(),
        }
    }

    /// Makes a call, and tells it whether to use the table. If that turns out to be unusable, it repeats the call
    /// without it.
    pub async fn if_usable<T, F>(&self, store: &'static str, mut call: impl FnMut(bool) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let uses_table = self.is_usable();
        let error = match call(uses_table).await {
            Err(error) if uses_table && is_unusable(&error) => error,
            outcome => return outcome,
        };
        // If this fails too, the queue was not the cause.
        let output = call(false).await?;
        self.suspend(store, &error);
        Ok(output)
    }

    pub(crate) fn is_usable(&self) -> bool {
        self.is_enabled && locked(&self.suspended_until).is_none_or(|until| Instant::now() >= until)
    }

    fn suspend(&self, store: &'static str, error: &Error) {
        if locked(&self.suspended_until).replace(Instant::now() + SUSPENSION).is_none() {
            tracing::warn!(name: WEAKENED_EVENT, target: "leasehold", store, %error,
                "the queue table is unusable, so waiters are unordered");
        }
    }

    /// Counts a claim as entering until the result is dropped.
    pub(crate) fn start_entering(&self, claim: &Claim, limit: usize) -> Entering<'_> {
        let name = row_name_of(claim);
        let mut entering = locked(&self.entering);
        let is_busy = entering.len() > MAX_ENTERING_NAMES;
        let count = entering.entry(name.clone()).or_default();
        *count += 1;
        Entering { counts: &self.entering, name, is_excess: is_busy || *count > limit }
    }
}

/// Returns true if `error` can mean that the queue table, or a privilege on it, is gone.
pub(crate) fn is_unusable(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::InvalidConfig | ErrorKind::Denied)
}

pub(crate) struct Entering<'a> {
    counts: &'a Mutex<HashMap<String, usize>>,
    name: String,
    /// The limit for the name, or for the store, is exceeded.
    pub(crate) is_excess: bool,
}

impl Drop for Entering<'_> {
    fn drop(&mut self) {
        let mut counts = locked(self.counts);
        match counts.get_mut(&self.name) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(counts.remove(&self.name)),
        }
    }
}
