//! [`Lock::run`] and its variants.

use std::sync::Arc;

use super::guard::Guard;
use super::lock::Lock;
use super::maybe_ran::MaybeRan;
use super::scoped;
use super::work_output::AwaitTheWorkInsideTheClosure;
use crate::types::Result;

/// # Running work
impl<G: Guard> Lock<G> {
    /// Acquires the lock, runs `work` while it is held, and releases it.
    ///
    /// One attempt to release is awaited however `work` ends, including by a panic. If it fails, the output is returned
    /// at once, unless a minimum hold has yet to be written. The release then continues in the background, and
    /// [`Locks::shutdown`](crate::Locks::shutdown) waits for those retries.
    ///
    /// If the lease is lost, `work` is dropped at its current await point.
    ///
    /// ```
    /// # use lock_core as leasehold;
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold::Result<()> {
    /// # let locks = leasehold::Locks::new(leasehold::MemoryStore::new());
    /// let pages = locks.lock("report").run(async |_guard| 12).await?;
    /// assert_eq!(pages, 12);
    /// # Ok(()) }
    /// ```
    ///
    /// `work` must be an async closure: write `async |_| work().await`, not `|_| work()`. If it uses `?`, state
    /// its return type, as in `async |_| -> io::Result<u32> { .. }`. The future does not borrow `self`, so it can be
    /// passed directly to `tokio::spawn` or `select!`.
    ///
    /// The output must not be a future, or `Ok` of one, because that would run after the release. The compiler then asks
    /// for type annotations, and names `AwaitTheWorkInsideTheClosure`. Move the `.await` into the closure. To return a
    /// future on purpose, such as a `JoinHandle`, wrap it in `Some`. The parameter `M` serves only this check.
    ///
    /// ```compile_fail,E0283
    /// # use lock_core as leasehold;
    /// # async fn charge() {}
    /// # async fn bill(lock: leasehold::Lock) -> leasehold::Result<()> {
    /// lock.run(async |_| charge()).await?.await; // wrong: it would charge without the lock
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// As [`acquire`](Lock::acquire); [`Lost`](crate::ErrorKind::Lost) if the lease was lost before the release.
    /// [`work_finished`](crate::Error::work_finished) then tells whether the work ran to its end. A release that
    /// the store does not confirm is not an error, because the work is done: it continues in the background.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, `work` is dropped and the lock is released in the background.
    ///
    /// **Dropping `work` does not stop what it has started.** `spawn_blocking`, `tokio::fs`, spawned tasks, child
    /// processes and requests in flight continue beside the next holder. Use
    /// [`run_to_completion`](Lock::run_to_completion) for such work.
    pub fn run<F, T, M>(&self, work: F) -> impl Future<Output = Result<T>> + use<G, F, T, M>
    where
        F: AsyncFnOnce(&G) -> T,
        T: AwaitTheWorkInsideTheClosure<M>,
    {
        let lock = self.clone();
        scoped::run(move || lock.acquire(), Box::new(work))
    }

    /// Acquires the lock, and runs `work` in a tokio task that holds it until the work has ended.
    ///
    /// Use it for work that dropping a future does not stop: file I/O, `spawn_blocking`, child processes and
    /// calls to other services. The work must await whatever it starts. It is not cancelled if the lease is
    /// lost, so it should [check](crate::Validity::check) the guard between steps, and fence its writes.
    ///
    /// [`Locks::shutdown`](crate::Locks::shutdown) waits for the task during its grace period. If the runtime shuts down
    /// first, blocking work may still be running, so the lock is renewed until the handle is closed or the process exits.
    ///
    /// ```
    /// # use lock_core as leasehold;
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> std::io::Result<()> {
    /// # let locks = leasehold::Locks::new(leasehold::MemoryStore::new());
    /// # let directory = tempfile::tempdir()?;
    /// # let path = directory.path().join("report");
    /// locks.lock("report").run_to_completion(async move |_guard| tokio::fs::write(path, "12 pages").await).await??;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// As [`run`](Lock::run); [`InvalidConfig`](crate::ErrorKind::InvalidConfig) outside a tokio runtime;
    /// [`Cancelled`](crate::ErrorKind::Cancelled) if that runtime shut down. If the lease was lost during the work, the
    /// error carries the work's output, which [`Error::into_output`](crate::Error::into_output) returns.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped while it waits for the lock, the work never starts. If it is dropped later, the
    /// work continues under the lock, and its output is discarded.
    pub fn run_to_completion<F, W, M>(
        &self,
        work: F,
    ) -> impl Future<Output = Result<W::Output>> + Send + use<G, F, W, M>
    where
        F: FnOnce(Arc<G>) -> W + Send + 'static,
        W: Future<Output: Send + 'static> + Send + 'static,
        W::Output: AwaitTheWorkInsideTheClosure<M>,
    {
        let lock = self.clone();
        scoped::run_to_completion(self.handle(), move || lock.acquire(), Box::new(work))
    }

    /// Like [`run`](Lock::run), but skips the work instead of waiting if the lock is held.
    ///
    /// ```
    /// # use lock_core as leasehold;
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> std::io::Result<()> {
    /// # let locks = leasehold::Locks::new(leasehold::MemoryStore::new());
    /// # async fn refresh() -> std::io::Result<u32> { Ok(12) }
    /// let rows = locks.lock("cache").run_or_skip(async |_| refresh().await).await?.transpose()?;
    /// assert_eq!(rows, Some(12));
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// As [`try_acquire`](Lock::try_acquire) and [`run`](Lock::run).
    ///
    /// # Cancel safety
    ///
    /// As [`run`](Lock::run).
    pub fn run_or_skip<F, T, M>(&self, work: F) -> impl Future<Output = Result<MaybeRan<T>>> + use<G, F, T, M>
    where
        F: AsyncFnOnce(&G) -> T,
        T: AwaitTheWorkInsideTheClosure<M>,
    {
        let lock = self.clone();
        scoped::run_or_skip(move || lock.try_acquire(), Box::new(work))
    }

    /// Like [`run`](Lock::run), but passes the guard in an `Arc`, which the work can move into another task. `work` is an
    /// async closure or a closure that returns a future.
    ///
    /// The guard is released when the work ends, even if a clone of the `Arc` remains.
    ///
    /// ```
    /// # use lock_core as leasehold;
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold::Result<()> {
    /// # let locks = leasehold::Locks::new(leasehold::MemoryStore::new());
    /// # async fn build_report() {}
    /// let task = tokio::spawn(locks.lock("report").run_owned(|_guard| build_report()));
    /// # task.await.unwrap() }
    /// ```
    ///
    /// # Errors
    ///
    /// As [`run`](Lock::run).
    ///
    /// # Cancel safety
    ///
    /// As [`run`](Lock::run).
    pub fn run_owned<F, W, M>(&self, work: F) -> impl Future<Output = Result<W::Output>> + use<G, F, W, M>
    where
        F: FnOnce(Arc<G>) -> W,
        W: Future,
        W::Output: AwaitTheWorkInsideTheClosure<M>,
    {
        let lock = self.clone();
        scoped::run_owned(move || lock.acquire(), Box::new(work))
    }
}
