//! [`Job`]: work that runs once per period, for threads.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::description::Description;
use super::wait_for::wait_for;
use crate::jobs::{Period, Run, Start};
use crate::locks::Guard;
use crate::words::Result;

/// The blocking version of [`crate::Job`].
pub type Job<G = crate::LockGuard> = Description<crate::Job<G>>;

impl<G: Guard> Description<crate::Lock<G>> {
    /// Returns a job that runs at most once in each calendar period, like [`crate::Lock::once_per`].
    pub fn once_per(self, period: Period) -> Job<G> {
        self.map(|lock| lock.once_per(period))
    }

    /// Returns a job that runs at most once for this ID, like [`crate::Lock::once_for`].
    pub fn once_for(self, id: impl Into<String>) -> Job<G> {
        self.map(|lock| lock.once_for(id))
    }
}

impl<G: Guard> Description<crate::Job<G>> {
    /// Also starts a period whose last run failed or was abandoned, like [`crate::Job::retry`].
    #[must_use]
    pub fn retry(self) -> Self {
        self.map(crate::Job::retry)
    }

    /// Runs `work` unless the period has a run, like [`crate::Job::run`]. The work is not interrupted if the
    /// lease is lost: it should [check](crate::Validity::check) the run's guard between steps.
    ///
    /// # Errors
    ///
    /// As [`crate::Job::run`] and [`Lock::acquire`](super::Lock::acquire).
    pub fn run<T, E>(&self, work: impl FnOnce(&Run<G>) -> Result<T, E>) -> Result<Option<Result<T, E>>> {
        run_if_started(Some(self.wait_for(self.inner().start())?), work)
    }

    /// Like `run`, but also returns `None`, without waiting, if the lock is held.
    ///
    /// # Errors
    ///
    /// As [`crate::Job::try_run`] and [`Lock::acquire`](super::Lock::acquire).
    pub fn try_run<T, E>(&self, work: impl FnOnce(&Run<G>) -> Result<T, E>) -> Result<Option<Result<T, E>>> {
        run_if_started(self.wait_for(self.inner().try_start())?, work)
    }
}

fn run_if_started<G: Guard, T, E>(
    start: Option<Start<G>>,
    work: impl FnOnce(&Run<G>) -> Result<T, E>,
) -> Result<Option<Result<T, E>>> {
    let Some(Start::Started(run)) = start else { return Ok(None) };
    // The work ran to its end, so its outcome is recorded even if the release then reports a loss.
    let ended = catch_unwind(AssertUnwindSafe(|| work(&run)));
    wait_for(run.conclude(Ok(ended))).map(Some)
}
