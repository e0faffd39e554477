//! [`Cancellation`]: ends the waits of other threads.

use std::sync::Arc;

use tokio::sync::watch;

use crate::types::{Error, ErrorKind, Result};

/// Cancels lock waits on other threads, like dropping a future does in async code. Clones share the same
/// state, and cancellation is permanent.
///
/// ```
/// # use lock_core as leasehold;
/// # fn main() -> leasehold::Result<()> {
/// use leasehold::blocking::Cancellation;
///
/// # let locks = leasehold::Locks::new(leasehold::MemoryStore::new()).blocking();
/// let guard = locks.lock("report").acquire()?;
///
/// let stop = Cancellation::new();
/// let lock = locks.lock("report").cancelled_by(&stop);
/// let waiter = std::thread::spawn(move || lock.acquire());
/// stop.cancel();
/// let ended = waiter.join().expect("it does not panic").unwrap_err();
/// assert_eq!(ended.kind(), leasehold::ErrorKind::Cancelled);
/// guard.release()
/// # }
/// ```
#[derive(Clone, Debug, Default)]
pub struct Cancellation(Arc<watch::Sender<bool>>);

impl Cancellation {
    /// Creates a handle that is not yet cancelled.
    pub fn new() -> Cancellation {
        Cancellation::default()
    }

    /// Ends all current and future waits that are [cancelled by](super::Description::cancelled_by) this
    /// handle with [`Cancelled`](ErrorKind::Cancelled). Returns immediately.
    pub fn cancel(&self) {
        self.0.send_replace(true);
    }

    /// Returns true if [`cancel`](Cancellation::cancel) was called.
    pub fn is_cancelled(&self) -> bool {
        *self.0.borrow()
    }

    /// Runs `work` until this handle is cancelled. If it already is, `work` is not polled.
    pub(super) async fn end<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let mut cancelled = self.0.subscribe();
        tokio::select! {
            biased;
            // The sender lives as long as `self`.
            _ = cancelled.wait_for(|cancelled| *cancelled) => {
                Err(Error::refused(ErrorKind::Cancelled, "the wait was cancelled"))
            }
            done = work => done,
        }
    }
}
