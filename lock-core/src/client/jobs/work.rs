//! The forms of [`Job::run_once`]: start a run, supervise its work, and record the outcome on every path.
//!
//! As for locks, the work's future is stored once and its closure is boxed, so a job adds a constant to its size.

use std::pin::{Pin, pin};
use std::sync::Arc;

use tokio::runtime::Handle;
use tracing::Instrument as _;

use super::job::Job;
use super::records::record::RunRecord;
use super::starting::run::{Run, Start};
use crate::client::engine::{ReleaseWait, WorkTask};
use crate::client::locks::leases::{Ended, Finished, HasLeases as _, KeepHeld};
use crate::client::locks::scoped::{SharedGuard, conclude};
use crate::client::locks::{AwaitTheWorkInsideTheClosure, Guard, MaybeRan};
use crate::support::runtime;
use crate::types::{LossReason, Result};

/// What happens to work whose lease is lost.
#[derive(Clone, Copy)]
pub(super) enum OnLoss {
    Cancel,
    Finish,
}

/// # Running work once
impl<G: Guard> Job<G> {
    /// Runs `work` unless the period has a run, records its outcome and releases the lock. Each call makes at most
    /// one attempt. The future does not borrow `self`, so it fits `tokio::spawn` and `select!`.
    ///
    /// An `Err` from `work`, a panic and a lost lease are recorded as failures. Work that cannot fail ends with
    /// `Ok::<_, !>(())`. If the lease is lost, `work` is dropped at its current await point. **That does not
    /// stop blocking work, tasks, processes or requests that it has started**; for those, use
    /// [`run_to_completion`](Job::run_to_completion).
    ///
    /// # Errors
    ///
    /// As [`start`](Job::start) and [`Lock::run`](crate::Lock::run).
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the run may be recorded as started, and then shows as abandoned.
    pub fn run_once<F, T, E, M>(
        &self,
        work: F,
    ) -> impl Future<Output = Result<MaybeRan<Result<T, E>>>> + use<G, F, T, E, M>
    where
        F: AsyncFnOnce(&Run<G>) -> Result<T, E>,
        T: AwaitTheWorkInsideTheClosure<M>,
    {
        let job = Box::new(self.clone());
        run_if_started(move || async move { job.start().await.map(Some) }, Box::new(work))
    }

    /// Like [`run_once`](Job::run_once), but runs `work` in a task that holds the lock until the work has ended,
    /// like [`Lock::run_to_completion`](crate::Lock::run_to_completion). The work is never cancelled.
    ///
    /// # Errors
    ///
    /// As [`start`](Job::start) and [`Lock::run_to_completion`](crate::Lock::run_to_completion).
    ///
    /// # Cancel safety
    ///
    /// As [`start`](Job::start) until the work has started. After that, dropping the future only discards the output.
    pub fn run_to_completion<F, W, T, E, M>(
        &self,
        work: F,
    ) -> impl Future<Output = Result<MaybeRan<Result<T, E>>>> + Send + use<G, F, W, T, E, M>
    where
        F: FnOnce(Arc<Run<G>>) -> W + Send + 'static,
        W: Future<Output = Result<T, E>> + Send + 'static,
        T: AwaitTheWorkInsideTheClosure<M> + Send + 'static,
        E: Send + 'static,
    {
        let job = self.clone();
        let work = Box::new(work);
        async move { job.run_in_task(|run| async move { (*work)(run).await }, OnLoss::Finish).await }
    }

    /// Like [`run_once`](Job::run_once), but also skips the work, without waiting, if the lock is held.
    ///
    /// # Errors
    ///
    /// As [`try_start`](Job::try_start) and [`Lock::run`](crate::Lock::run).
    ///
    /// # Cancel safety
    ///
    /// As [`run_once`](Job::run_once).
    pub fn run_or_skip<F, T, E, M>(
        &self,
        work: F,
    ) -> impl Future<Output = Result<MaybeRan<Result<T, E>>>> + use<G, F, T, E, M>
    where
        F: AsyncFnOnce(&Run<G>) -> Result<T, E>,
        T: AwaitTheWorkInsideTheClosure<M>,
    {
        let job = Box::new(self.clone());
        run_if_started(move || async move { job.try_start().await }, Box::new(work))
    }

    /// Like [`run_once`](Job::run_once), but `work` gets the run in an `Arc`, which it can pass to other tasks.
    ///
    /// # Errors
    ///
    /// As [`run_once`](Job::run_once).
    ///
    /// # Cancel safety
    ///
    /// As [`run_once`](Job::run_once).
    pub fn run_owned<F, W, T, E, M>(
        &self,
        work: F,
    ) -> impl Future<Output = Result<MaybeRan<Result<T, E>>>> + use<G, F, W, T, E, M>
    where
        F: FnOnce(Arc<Run<G>>) -> W,
        W: Future<Output = Result<T, E>>,
        T: AwaitTheWorkInsideTheClosure<M>,
    {
        let job = self.clone();
        let work = Box::new(work);
        async move {
            let Start::Started(run) = job.start().await? else { return Ok(MaybeRan::Skipped) };
            let shared = SharedGuard::new(run);
            let run = &shared.0;
            // The closure is called inside the supervised future, so that its panic is recorded too. That future is a
            // temporary, so the work is dropped before the lock is released.
            let ended = run.supervise(pin!(async { (*work)(run.clone()).await }), OnLoss::Cancel).await;
            run.conclude(ended).await?.map(MaybeRan::Ran).discard_if_lost()
        }
    }

    /// Starts a run, and waits for its work in a task that [`Locks::close`](crate::Locks::close) waits for too.
    pub(super) async fn run_in_task<W, T, E>(
        &self,
        work: impl FnOnce(Arc<Run<G>>) -> W,
        on_loss: OnLoss,
    ) -> Result<MaybeRan<Result<T, E>>>
    where
        W: Future<Output = Result<T, E>> + Send + 'static,
        T: Send + 'static,
        E: Send + 'static,
    {
        let runtime = runtime::for_work()?;
        // Keeps `close` from finishing between the grant and the start of the task.
        let admitted = self.lock.owner().engine().admit()?;
        let Start::Started(run) = self.start().await? else { return Ok(MaybeRan::Skipped) };
        let shared = SharedGuard::new(run);
        let work = Box::pin(work(shared.0.clone()));
        let task = self.spawn(&runtime, shared, work, on_loss);
        drop(admitted);
        task.join().await??.map(MaybeRan::Ran).carry_if_lost()
    }

    fn spawn<T: Send + 'static, E: Send + 'static>(
        &self,
        runtime: &Handle,
        shared: SharedGuard<Run<G>>,
        mut work: Pin<Box<impl Future<Output = Result<T, E>> + Send + 'static>>,
        on_loss: OnLoss,
    ) -> WorkTask<Result<Finished<Result<T, E>>>> {
        let task = async move {
            let run = &shared.0;
            let keep_held = KeepHeld::new(run.leases());
            let ended = run.supervise(work.as_mut(), on_loss).await;
            keep_held.disarm();
            // Cancelled work runs its destructors before the lock is released.
            drop(work);
            run.conclude(ended).await
        };
        self.lock.owner().spawn(runtime, task.in_current_span())
    }
}

/// Starts a run and supervises its work.
async fn run_if_started<G: Guard, S: Future<Output = Result<Option<Start<G>>>>, T, E>(
    start: impl FnOnce() -> S,
    work: Box<impl AsyncFnOnce(&Run<G>) -> Result<T, E>>,
) -> Result<MaybeRan<Result<T, E>>> {
    let Some(Start::Started(run)) = start().await? else { return Ok(MaybeRan::Skipped) };
    let ended = run.supervise(pin!(async { (*work)(&run).await }), OnLoss::Cancel).await;
    run.conclude(ended).await?.map(MaybeRan::Ran).discard_if_lost()
}

impl<G: Guard> Run<G> {
    async fn supervise<W: Future>(&self, work: Pin<&mut W>, on_loss: OnLoss) -> Ended<W::Output> {
        let leases = self.leases();
        match on_loss {
            OnLoss::Cancel => leases.run(leases.levels(), work).await,
            OnLoss::Finish => leases.run_to_completion(work).await,
        }
    }

    /// Records how the work ended, releases the locks, and passes on the work's result or panic.
    pub(crate) async fn conclude<T, E>(&self, ended: Ended<Result<T, E>>) -> Result<Finished<Result<T, E>>> {
        let record = self.final_record(&ended);
        let released = Box::pin(self.end(record, ReleaseWait::FirstAttempt)).await;
        conclude(ended, released)
    }

    /// The record that replaces the one of the start, or `None` to delete that.
    fn final_record<T, E>(&self, ended: &Ended<Result<T, E>>) -> Option<RunRecord> {
        let reason = match ended {
            Ok(Ok(finished)) if finished.output.is_ok() => return Some(self.succeeded()),
            // The work's error is not stored, because its text may contain secrets.
            Ok(Ok(_)) => "the work returned an error",
            Ok(Err(_)) => "the work panicked",
            // The work never began, so this attempt does not count.
            Err(lost) if !lost.may_have_taken_effect() => return self.replaced.clone(),
            Err(lost) if lost.loss() == Some(LossReason::ShutDown) => "a shutdown cancelled the work",
            Err(_) => "the lease was lost",
        };
        Some(self.failed(reason))
    }
}
