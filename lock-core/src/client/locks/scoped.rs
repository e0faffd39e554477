//! The forms of `run`, for every kind of lock: acquire, run the work, and await the release on every path.
//!
//! The work's future is stored once, and its closure is boxed, so wrapping work adds a constant to its size. Each future
//! owns a clone of its lock, so that it can outlive a temporary such as `locks.lock("a")`.

use std::panic::resume_unwind;
use std::pin::pin;
use std::sync::Arc;

use tracing::Instrument as _;

use super::handle::EngineHandle;
use super::leases::{Ended, Finished, HasLeases, KeepHeld};
use super::maybe_ran::MaybeRan;
use crate::client::engine::ReleaseWait;
use crate::support::runtime;
use crate::types::error::WorkState;
use crate::types::{ErrorKind, Result};

pub(super) async fn run<H: HasLeases, A: Future<Output = Result<H>>, T>(
    acquire: impl FnOnce() -> A,
    work: Box<impl AsyncFnOnce(&H) -> T>,
) -> Result<T> {
    let guard = acquire().await?;
    run_and_release(guard, work).await
}

pub(super) async fn run_or_skip<H: HasLeases, A: Future<Output = Result<Option<H>>>, T>(
    try_acquire: impl FnOnce() -> A,
    work: Box<impl AsyncFnOnce(&H) -> T>,
) -> Result<MaybeRan<T>> {
    let Some(guard) = try_acquire().await? else { return Ok(MaybeRan::Skipped) };
    run_and_release(guard, work).await.map(MaybeRan::Ran)
}

pub(super) async fn run_and_release<H: HasLeases, T>(guard: H, work: Box<impl AsyncFnOnce(&H) -> T>) -> Result<T> {
    let leases = guard.leases();
    let ended = leases.run(leases.levels(), pin!(async { (*work)(&guard).await })).await;
    let released = leases.release(ReleaseWait::FirstAttempt).await;
    conclude(ended, released)?.discard_if_lost()
}

pub(super) async fn run_owned<H: HasLeases, A: Future<Output = Result<H>>, W: Future>(
    acquire: impl FnOnce() -> A,
    work: Box<impl FnOnce(Arc<H>) -> W>,
) -> Result<W::Output> {
    let guard = SharedGuard::new(acquire().await?);
    let leases = guard.0.leases();
    let ended = leases.run(leases.levels(), pin!(async { (*work)(guard.0.clone()).await })).await;
    let released = leases.release(ReleaseWait::FirstAttempt).await;
    conclude(ended, released)?.discard_if_lost()
}

pub(super) async fn run_to_completion<H, A, W>(
    owner: Result<Arc<EngineHandle>>,
    acquire: impl FnOnce() -> A,
    work: Box<impl FnOnce(Arc<H>) -> W + Send + 'static>,
) -> Result<W::Output>
where
    H: HasLeases + Send + Sync + 'static,
    A: Future<Output = Result<H>>,
    W: Future<Output: Send + 'static> + Send + 'static,
{
    let owner = owner?;
    let runtime = runtime::for_work()?;
    // Keeps `close` from finishing between the grant and the start of the task.
    let admitted = owner.engine().admit()?;
    let guard = SharedGuard::new(acquire().await?);
    let task = owner.spawn(
        &runtime,
        async move {
            let keep_held = KeepHeld::new(guard.0.leases());
            let ended = guard.0.leases().run_to_completion(pin!(async { (*work)(guard.0.clone()).await })).await;
            keep_held.disarm();
            let released = guard.0.leases().release(ReleaseWait::FirstAttempt).await;
            conclude(ended, released)?.carry_if_lost()
        }
        .in_current_span(),
    );
    drop(admitted);
    task.join().await?
}

/// A guard that the work shares. Dropping this releases it, even if the work has kept a clone.
pub(crate) struct SharedGuard<H: HasLeases>(pub(crate) Arc<H>);

impl<H: HasLeases> SharedGuard<H> {
    pub(crate) fn new(guard: H) -> SharedGuard<H> {
        guard.leases().leave_task();
        SharedGuard(Arc::new(guard))
    }
}

impl<H: HasLeases> Drop for SharedGuard<H> {
    fn drop(&mut self) {
        self.0.leases().abandon();
    }
}

/// Passes on the work's output, panic or loss, after the release. That may be the first to show the loss.
pub(crate) fn conclude<T>(ended: Ended<T>, released: Result<()>) -> Result<Finished<T>> {
    let mut finished = ended?.unwrap_or_else(|panic| resume_unwind(panic));
    if let Err(error) = released
        && error.kind() == ErrorKind::Lost
        && finished.loss.is_none()
    {
        finished.loss = Some(error.with_work(WorkState::Finished));
    }
    Ok(finished)
}

/// Declares the forms of `run` for one pair of acquiring methods. [`Lock`](crate::Lock) documents them in full.
macro_rules! run_methods {
    (
        $what:literal, $guard:ty, $acquire:ident, $try_acquire:ident =>
        $run:ident, $run_or_skip:ident, $run_owned:ident, $run_to_completion:ident
    ) => {
        #[doc = concat!("Runs `work` while holding ", $what, ". See [`Lock::run`](crate::Lock::run) for errors and")]
        /// cancel safety.
        pub fn $run<F, T, M>(&self, work: F) -> impl Future<Output = crate::Result<T>> + use<G, F, T, M>
        where
            F: AsyncFnOnce(&$guard) -> T,
            T: crate::client::locks::AwaitTheWorkInsideTheClosure<M>,
        {
            let this = self.clone();
            crate::client::locks::scoped::run(move || this.$acquire(), Box::new(work))
        }

        #[doc = concat!("Runs `work` while holding ", $what, ", or skips it instead of waiting. See")]
        /// [`Lock::run_or_skip`](crate::Lock::run_or_skip) for errors and cancel safety.
        pub fn $run_or_skip<F, T, M>(
            &self,
            work: F,
        ) -> impl Future<Output = crate::Result<crate::client::locks::MaybeRan<T>>> + use<G, F, T, M>
        where
            F: AsyncFnOnce(&$guard) -> T,
            T: crate::client::locks::AwaitTheWorkInsideTheClosure<M>,
        {
            let this = self.clone();
            crate::client::locks::scoped::run_or_skip(move || this.$try_acquire(), Box::new(work))
        }

        #[doc = concat!("Runs `work` while holding ", $what, ", and passes it the guard in an `Arc`. See")]
        /// [`Lock::run_owned`](crate::Lock::run_owned) for errors and cancel safety.
        pub fn $run_owned<F, W, M>(&self, work: F) -> impl Future<Output = crate::Result<W::Output>> + use<G, F, W, M>
        where
            F: FnOnce(std::sync::Arc<$guard>) -> W,
            W: Future,
            W::Output: crate::client::locks::AwaitTheWorkInsideTheClosure<M>,
        {
            let this = self.clone();
            crate::client::locks::scoped::run_owned(move || this.$acquire(), Box::new(work))
        }

        #[doc = concat!("Runs `work` in a task that holds ", $what, " until the work has ended. See")]
        /// [`Lock::run_to_completion`](crate::Lock::run_to_completion) for errors and cancel safety.
        pub fn $run_to_completion<F, W, M>(
            &self,
            work: F,
        ) -> impl Future<Output = crate::Result<W::Output>> + Send + use<G, F, W, M>
        where
            F: FnOnce(std::sync::Arc<$guard>) -> W + Send + 'static,
            W: Future<Output: Send + 'static> + Send + 'static,
            W::Output: crate::client::locks::AwaitTheWorkInsideTheClosure<M>,
        {
            let this = self.clone();
            crate::client::locks::scoped::run_to_completion(self.handle(), move || this.$acquire(), Box::new(work))
        }
    };
}

pub(super) use run_methods;
