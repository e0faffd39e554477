//! The blocking [`Job`].

use std::fmt::Display;
use std::time::{Duration, SystemTime};

use super::description::Description;
use super::wait_for::wait_for;
use crate::client::jobs::{Period, Run, Schedule, Start};
use crate::client::locks::leases::HasLeases as _;
use crate::client::locks::{AwaitTheWorkInsideTheClosure, Guard, MaybeRan};
use crate::types::{ErrorKind, Result};

/// The blocking version of [`crate::Job`].
pub type Job<G = crate::LockGuard> = Description<crate::Job<G>>;

/// # Jobs
impl<G: Guard> Description<crate::Lock<G>> {
    /// Returns a job that runs at most once for each planned time, like [`crate::Lock::on_schedule`].
    pub fn on_schedule(self, schedule: Schedule) -> Job<G> {
        self.map(|lock| lock.on_schedule(schedule))
    }

    /// Returns a job that runs at most once in each calendar period, like [`crate::Lock::once_per`].
    pub fn once_per(self, period: Period) -> Job<G> {
        self.map(|lock| lock.once_per(period))
    }

    /// Returns a job that runs at most once for this ID, like [`crate::Lock::once_for`].
    pub fn once_for(self, id: impl Into<String>) -> Job<G> {
        self.map(|lock| lock.once_for(id))
    }
}

/// # Running work
impl<G: Guard> Description<crate::Job<G>> {
    /// Runs `work` unless the period has a run, like [`crate::Job::run_once`]. The work is not interrupted if the
    /// lease is lost: it should [check](Run::check) the run between steps.
    ///
    /// # Errors
    ///
    /// As [`crate::Job::run_once`] and [`Lock::acquire`](super::Lock::acquire).
    pub fn run_once<T, E, M>(&self, work: impl FnOnce(&Run<G>) -> Result<T, E>) -> Result<MaybeRan<Result<T, E>>>
    where
        T: AwaitTheWorkInsideTheClosure<M>,
    {
        run_if_started(Some(self.wait_for(self.inner().start())?), work)
    }

    /// Runs `work` on this thread at each planned time that no other host runs, like [`crate::Job::repeat`]. Returns
    /// `Ok` once the job is [cancelled](Description::cancelled_by) or the handle is closed or shut down, after any run
    /// in progress.
    ///
    /// # Errors
    ///
    /// As [`crate::Job::repeat`] and [`Lock::acquire`](super::Lock::acquire).
    pub fn repeat<E: Display>(&self, mut work: impl FnMut(&Run<G>) -> Result<(), E>) -> Result<()> {
        let mut job = self.inner().clone();
        let mut ticked = self.wait_for(job.tick());
        while ticked.is_ok() {
            let ended = self.wait_for(job.start()).and_then(|start| run_if_started(Some(start), &mut work));
            if !job.should_retry(ended)? {
                ticked = self.wait_for(job.tick());
            }
        }
        ticked.or_else(|error| match error.kind() {
            ErrorKind::Closed | ErrorKind::Cancelled => Ok(()),
            _ => Err(error),
        })
    }

    /// Like [`run_once`](Job::run_once), but also skips the work, without waiting, if the lock is held.
    ///
    /// # Errors
    ///
    /// As [`crate::Job::run_or_skip`] and [`Lock::acquire`](super::Lock::acquire).
    pub fn run_or_skip<T, E, M>(&self, work: impl FnOnce(&Run<G>) -> Result<T, E>) -> Result<MaybeRan<Result<T, E>>>
    where
        T: AwaitTheWorkInsideTheClosure<M>,
    {
        run_if_started(self.wait_for(self.inner().try_start())?, work)
    }
}

/// # Declaring a schedule
impl<G: Guard> Description<crate::Job<G>> {
    /// Stores this job's schedule without running it.
    ///
    /// # Errors
    ///
    /// As [`crate::Job::declare`].
    pub fn declare(&self) -> Result<()> {
        self.wait_for(self.inner().declare())
    }

    /// Stores this job's schedule, and ends the schedule `old`.
    ///
    /// # Errors
    ///
    /// As [`crate::Job::declare_replacing`].
    pub fn declare_replacing(&self, old: &Schedule) -> Result<()> {
        self.wait_for(self.inner().declare_replacing(old))
    }
}

/// # Settings of a job
impl<G: Guard> Description<crate::Job<G>> {
    /// Also starts a period whose last run failed or was abandoned, like [`crate::Job::retry`].
    #[must_use]
    pub fn retry(self) -> Self {
        self.map(crate::Job::retry)
    }

    /// Limits the attempts per period, like [`crate::Job::max_attempts`].
    #[must_use]
    pub fn max_attempts(self, attempts: u32) -> Self {
        self.map(|job| job.max_attempts(attempts))
    }

    /// Sets the pause between attempts, like [`crate::Job::retry_delay`].
    #[must_use]
    pub fn retry_delay(self, delay: Duration) -> Self {
        self.map(|job| job.retry_delay(delay))
    }

    /// Sets how late a run may start before it counts as missed, like [`crate::Job::missed_after`].
    #[must_use]
    pub fn missed_after(self, grace: Duration) -> Self {
        self.map(|job| job.missed_after(grace))
    }

    /// Also holds this lock during each run, like [`crate::Job::also`].
    #[must_use]
    pub fn also(self, lock: Description<crate::Lock<G>>) -> Self {
        self.map(|job| job.also(lock.inner().clone()))
    }

    /// Chooses the period by this time, like [`crate::Job::started_at`].
    #[must_use]
    pub fn started_at(self, time: SystemTime) -> Self {
        self.map(|job| job.started_at(time))
    }

    /// Starts the run of this planned time by hand, like [`crate::Job::at`].
    #[must_use]
    pub fn at(self, time: SystemTime) -> Self {
        self.map(|job| job.at(time))
    }

    /// Makes every start run, whatever the records say, like [`crate::Job::again`].
    #[must_use]
    pub fn again(self) -> Self {
        self.map(crate::Job::again)
    }

    /// Makes [`repeat`](Job::repeat) begin with the latest planned time, like [`crate::Job::catch_up`].
    #[must_use]
    pub fn catch_up(self) -> Self {
        self.map(crate::Job::catch_up)
    }

    /// Catches up only a run that is at most this late, like [`crate::Job::catch_up_within`].
    #[must_use]
    pub fn catch_up_within(self, limit: Duration) -> Self {
        self.map(|job| job.catch_up_within(limit))
    }
}

fn run_if_started<G: Guard, T, E>(
    start: Option<Start<G>>,
    work: impl FnOnce(&Run<G>) -> Result<T, E>,
) -> Result<MaybeRan<Result<T, E>>> {
    let Some(Start::Started(run)) = start else { return Ok(MaybeRan::Skipped) };
    let leases = run.leases();
    let ended = leases.run_blocking(leases.levels(), || work(&run));
    wait_for(run.conclude(ended))?.map(MaybeRan::Ran).discard_if_lost()
}
