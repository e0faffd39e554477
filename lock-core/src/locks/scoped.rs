//! [`Lock::run`]: holds a lock around some work, and awaits the release on every path.

use std::panic::{AssertUnwindSafe, resume_unwind};

use futures_util::FutureExt as _;

use super::guard::Guard;
use super::lock::Lock;
use crate::words::{ErrorKind, Result};

impl<G: Guard> Lock<G> {
    /// Acquires the lock, runs `work` while it is held, and releases it.
    ///
    /// The release is awaited however `work` ends, including by a panic, so the process may exit afterwards.
    /// If the lease is lost, `work` is dropped at its current await point.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> lock_core::Result<()> {
    /// let locks = lock_core::Locks::new(lock_core::MemoryStore::new());
    /// let pages = locks.lock("report").run(async |_guard| 12).await?;
    /// assert_eq!(pages, 12);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// As [`acquire`](Lock::acquire); [`Lost`](ErrorKind::Lost) if the lease was lost before the release. A
    /// release that the store does not confirm is not an error, because the work is done: it continues in the
    /// background.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, `work` is dropped and the lock is released in the background.
    pub async fn run<T>(&self, work: impl AsyncFnOnce(&G) -> T) -> Result<T> {
        run_and_release(self.acquire().await?, work).await
    }

    /// Like [`run`](Lock::run), but returns `None` without waiting if the lock is held.
    ///
    /// # Errors
    ///
    /// As [`try_acquire`](Lock::try_acquire) and [`run`](Lock::run).
    ///
    /// # Cancel safety
    ///
    /// As [`run`](Lock::run).
    pub async fn try_run<T>(&self, work: impl AsyncFnOnce(&G) -> T) -> Result<Option<T>> {
        match self.try_acquire().await? {
            Some(guard) => run_and_release(guard, work).await.map(Some),
            None => Ok(None),
        }
    }
}

async fn run_and_release<G: Guard, T>(guard: G, work: impl AsyncFnOnce(&G) -> T) -> Result<T> {
    // The panic is resumed below, so no broken state is observed.
    let work = AssertUnwindSafe(async { work(&guard).await }).catch_unwind();
    let ended = guard.lease().validity().while_held(work).await;
    let released = guard.release().await;
    unless_lost(ended?.unwrap_or_else(|panic| resume_unwind(panic)), released)
}

/// The output of work that is done, unless its release shows that the lease was lost.
pub(crate) fn unless_lost<T>(output: T, released: Result<()>) -> Result<T> {
    match released {
        Err(error) if error.kind() == ErrorKind::Lost => Err(error),
        _ => Ok(output),
    }
}
