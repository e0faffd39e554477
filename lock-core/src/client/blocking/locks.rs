//! The blocking [`Locks`].

use std::time::Duration;

use super::description::Description;
use super::election::Election;
use super::lock::{Lock, RwLock, Semaphore};
use super::multi::{AllOf, AnyOf};
use super::wait_for::wait_for;
use crate::client::connect::Connect;
use crate::client::locks::Guard;
use crate::contract::{BreakMode, Eviction, Finding, Listing};
use crate::types::Sequencer;
use crate::types::{Guarantees, HeldBy, Holder, LockName, Realm, Result, Space};

/// The blocking version of [`crate::Locks`]. Clones are cheap and share the same store.
///
/// Created by [`Connect::blocking`] or [`crate::Locks::blocking`]. Methods that contact the store fail with
/// [`InvalidConfig`](crate::ErrorKind::InvalidConfig) [in async code](super#in-async-code) that cannot
/// block.
#[derive(Debug)]
pub struct Locks<G: Guard = crate::LockGuard>(crate::Locks<G>);

/// A [`Locks`] handle whose guards all carry a fencing token.
pub type FencedLocks = Locks<crate::FencedGuard>;

impl<G: Guard> Connect<G> {
    /// Connects, blocking the current thread, and returns a blocking handle.
    ///
    /// ```
    /// # use lock_core as leasehold;
    /// # fn main() -> leasehold::Result<()> {
    /// # let registry = leasehold::Registry::new().with(leasehold::MemoryDriver);
    /// let locks = registry.connect("memory:").holder_info("nightly").blocking()?;
    /// let guard = locks.lock("report").acquire()?;
    /// # guard.release()
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Connect`]; [`InvalidConfig`](crate::ErrorKind::InvalidConfig) [in async
    /// code](crate::blocking#in-async-code) that cannot block.
    pub fn blocking(self) -> Result<Locks<G>> {
        wait_for(self.into_future()).map(Locks)
    }
}

/// # Use from threads
impl<G: Guard> crate::Locks<G> {
    /// Returns a blocking handle to the same store.
    pub fn blocking(&self) -> Locks<G> {
        Locks(self.clone())
    }
}

impl Locks {
    /// Returns a handle to the same store whose guards carry a fencing token.
    ///
    /// # Errors
    ///
    /// As [`crate::Locks::for_correctness`].
    pub fn for_correctness(&self) -> Result<FencedLocks> {
        self.0.for_correctness().map(Locks)
    }
}

/// # Locks, elections and semaphores
impl<G: Guard> Locks<G> {
    /// Returns the lock with this name. The store is not contacted until the lock is acquired.
    pub fn lock(&self, name: impl AsRef<str>) -> Lock<G> {
        Description::new(self.0.lock(name))
    }

    /// Returns the election with this name.
    pub fn election(&self, name: impl AsRef<str>) -> Election<G> {
        Description::new(self.0.election(name))
    }

    /// Returns the semaphore with this name and number of permits.
    pub fn semaphore(&self, name: impl AsRef<str>, permits: u32) -> Semaphore<G> {
        Description::new(self.0.semaphore(name, permits))
    }

    /// Returns the read-write lock with this name.
    pub fn rw_lock(&self, name: impl AsRef<str>) -> RwLock<G> {
        Description::new(self.0.rw_lock(name))
    }

    /// Returns a handle that acquires all of these locks.
    pub fn all<N: AsRef<str>>(&self, names: impl IntoIterator<Item = N>) -> AllOf<G> {
        Description::new(self.0.all(names))
    }

    /// Returns a handle that acquires any one of these locks.
    pub fn any_of<N: AsRef<str>>(&self, names: impl IntoIterator<Item = N>) -> AnyOf<G> {
        Description::new(self.0.any_of(names))
    }
}

/// # Shutting down
impl<G: Guard> Locks<G> {
    /// Lets running work finish for up to `grace`, and closes the handle, like [`crate::Locks::shutdown`]. Call it
    /// before the process exits.
    ///
    /// A thread cannot be cancelled. After `grace`, its [`check`](crate::Validity::check) and
    /// [`sleep_blocking`](crate::Validity::sleep_blocking) fail, and it keeps its lock until its work returns.
    ///
    /// # Errors
    ///
    /// As [`close`](Locks::close).
    pub fn shutdown(&self, grace: Duration) -> Result<()> {
        wait_for(async {
            self.0.shutdown(grace).await;
            Ok(())
        })
    }

    /// Returns true once [`shutdown`](Locks::shutdown) has begun. Check it between the
    /// steps of long work.
    pub fn is_shutting_down(&self) -> bool {
        self.0.is_shutting_down()
    }

    /// Blocks until [`shutdown`](Locks::shutdown) has begun, for at most `limit`, and
    /// returns true if it has. Use it to pause between the steps of long work.
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](crate::ErrorKind::InvalidConfig) [in async code](super#in-async-code) that cannot block.
    pub fn shutting_down_within(&self, limit: Duration) -> Result<bool> {
        wait_for(async { Ok(tokio::time::timeout(limit, self.0.shutting_down()).await.is_ok()) })
    }

    /// Rejects new acquisitions, ends waits on other threads with [`Closed`](crate::ErrorKind::Closed), and
    /// waits until all dropped guards are released, like [`crate::Locks::close`]. It neither interrupts nor waits
    /// for work on other threads, so prefer [`shutdown`](Locks::shutdown).
    ///
    /// # Errors
    ///
    /// [`InvalidConfig`](crate::ErrorKind::InvalidConfig) [in async code](super#in-async-code) that cannot
    /// block, in which case nothing is closed. Store failures are not reported.
    pub fn close(&self) -> Result<()> {
        wait_for(async {
            self.0.close().await;
            Ok(())
        })
    }
}

/// # Inspecting locks
impl<G: Guard> Locks<G> {
    /// Returns the holders of the named lock, or an empty list if it is free.
    ///
    /// # Errors
    ///
    /// As [`crate::Locks::inspect`].
    pub fn inspect(&self, name: impl AsRef<str>) -> Result<Vec<HeldBy>> {
        wait_for(self.0.inspect(name))
    }

    /// Returns up to `limit` held locks and their holders, in byte order of their names, starting after
    /// `after`. A page with fewer than `limit` locks is the last one. Prefer [`list_all`](Locks::list_all).
    ///
    /// # Errors
    ///
    /// As [`crate::Locks::inspect`].
    pub fn list(&self, after: Option<&LockName>, limit: usize) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        wait_for(self.0.list(after, limit))
    }

    /// Returns all held locks and semaphores, and the names that have run records, in one pass over the store.
    ///
    /// # Errors
    ///
    /// As [`crate::Locks::list_all`].
    pub fn list_all(&self) -> Result<Listing> {
        wait_for(self.0.list_all())
    }

    /// Asks the store whether the sequencer's lease is still held.
    ///
    /// # Errors
    ///
    /// As [`crate::Locks::check`].
    pub fn check(&self, sequencer: &Sequencer) -> Result<bool> {
        wait_for(self.0.check(sequencer))
    }

    /// Like [`inspect`](Locks::inspect), in the given namespace. Semaphores have a separate namespace.
    ///
    /// # Errors
    ///
    /// As [`crate::Locks::inspect`].
    pub fn inspect_in(&self, space: Space, name: impl AsRef<str>) -> Result<Vec<HeldBy>> {
        wait_for(self.0.inspect_in(space, name))
    }

    /// Returns the waiters in the store's queue for this name, in queue order.
    ///
    /// # Errors
    ///
    /// As [`crate::Locks::inspect`].
    pub fn waiters_in(&self, space: Space, name: impl AsRef<str>) -> Result<Vec<HeldBy>> {
        wait_for(self.0.waiters_in(space, name))
    }
}

/// # The store and its guarantees
impl<G: Guard> Locks<G> {
    /// Returns the guarantees of the store as it is configured.
    pub fn guarantees(&self) -> Guarantees {
        self.0.guarantees()
    }

    /// Checks that the store provides at least these guarantees.
    ///
    /// # Errors
    ///
    /// As [`crate::Locks::require`].
    pub fn require(&self, least: &Guarantees) -> Result<()> {
        self.0.require(least)
    }

    /// Returns the realm of the store's tokens.
    pub fn realm(&self) -> Realm {
        self.0.realm()
    }

    /// Returns an async handle to the same store.
    pub fn to_async(&self) -> crate::Locks<G> {
        self.0.clone()
    }
}

/// # Operator actions
impl<G: Guard> Locks<G> {
    /// Checks the store's servers, settings and data, like [`crate::Locks::diagnose`].
    ///
    /// # Errors
    ///
    /// As [`crate::Locks::diagnose`].
    pub fn diagnose(&self) -> Result<Vec<Finding>> {
        wait_for(self.0.diagnose())
    }

    /// Evicts the holder or waiter `seen` and no other, like [`crate::Locks::break_lock`].
    ///
    /// # Errors
    ///
    /// As [`crate::Locks::inspect`].
    pub fn break_lock(&self, name: impl AsRef<str>, seen: &HeldBy, how: BreakMode) -> Result<Option<Eviction>> {
        wait_for(self.0.break_lock(name, seen, how))
    }

    /// Starts a new realm, as [`crate::Locks::new_realm`].
    ///
    /// # Errors
    ///
    /// As [`crate::Locks::new_realm`].
    pub fn new_realm(&self) -> Result<Realm> {
        wait_for(self.0.new_realm())
    }
}

/// # Detached leases
impl<G: Guard> Locks<G> {
    /// Releases the lease that this holder has detached.
    ///
    /// # Errors
    ///
    /// As [`crate::Locks::release_holder`].
    pub fn release_holder(&self, name: impl AsRef<str>, holder: Holder) -> Result<()> {
        wait_for(self.0.release_holder(name, holder))
    }

    /// Extends the lease that this holder has detached, so that it lasts for at least `ttl`.
    ///
    /// # Errors
    ///
    /// As [`crate::Locks::extend_holder`].
    pub fn extend_holder(&self, name: impl AsRef<str>, holder: Holder, ttl: Duration) -> Result<()> {
        wait_for(self.0.extend_holder(name, holder, ttl))
    }
}

/// # Records of jobs
impl<G: Guard> Locks<G> {
    /// Returns the recent runs of a job, the latest first.
    ///
    /// # Errors
    ///
    /// As [`crate::Locks::runs`].
    pub fn runs(&self, name: impl AsRef<str>) -> Result<Vec<crate::RunRecord>> {
        wait_for(self.0.runs(name))
    }

    /// Returns the names of all jobs that are not retired.
    ///
    /// # Errors
    ///
    /// As [`crate::Locks::jobs`].
    pub fn jobs(&self) -> Result<Vec<crate::LockName>> {
        wait_for(self.0.jobs())
    }

    /// Returns the health of each schedule that has records under this name.
    ///
    /// # Errors
    ///
    /// As [`crate::Locks::job_health`].
    pub fn job_health(&self, name: impl AsRef<str>, grace: Option<Duration>) -> Result<Vec<crate::JobStatus>> {
        wait_for(self.0.job_health(name, grace))
    }

    /// Stops a job from starting for `duration`. Returns false if the job is unknown.
    ///
    /// # Errors
    ///
    /// As [`crate::Locks::pause_job`].
    pub fn pause_job(&self, name: impl AsRef<str>, duration: Duration) -> Result<bool> {
        wait_for(self.0.pause_job(name, duration))
    }

    /// Ends a job's pause. Returns false if it was not paused.
    ///
    /// # Errors
    ///
    /// As [`crate::Locks::resume_job`].
    pub fn resume_job(&self, name: impl AsRef<str>) -> Result<bool> {
        wait_for(self.0.resume_job(name))
    }

    /// Deletes all records of a schedule that is no longer used.
    ///
    /// # Errors
    ///
    /// As [`crate::Locks::clear_schedule`].
    pub fn clear_schedule(&self, name: impl AsRef<str>, schedule: &crate::Schedule) -> Result<bool> {
        wait_for(self.0.clear_schedule(name, schedule))
    }

    /// Stops monitoring one schedule of a job, or the whole job. Returns false if there was nothing to retire.
    ///
    /// # Errors
    ///
    /// As [`crate::Locks::retire_job`].
    pub fn retire_job(&self, name: impl AsRef<str>, schedule: Option<&crate::Schedule>) -> Result<bool> {
        wait_for(self.0.retire_job(name, schedule))
    }

    /// Deletes the record of one period, so that the job can run in it again.
    ///
    /// # Errors
    ///
    /// As [`crate::Locks::clear_run`].
    pub fn clear_run(&self, name: impl AsRef<str>, period: &str) -> Result<bool> {
        wait_for(self.0.clear_run(name, period))
    }

    /// Deletes the records of jobs that have been unused for `idle`, and returns their number.
    ///
    /// # Errors
    ///
    /// As [`crate::Locks::prune_runs`].
    pub fn prune_runs(&self, idle: Duration) -> Result<u64> {
        wait_for(self.0.prune_runs(idle))
    }
}

/// # Changing stores
impl<G: Guard> Locks<G> {
    /// Copies what only the old store of a move has, and reports whether that store can be dropped.
    ///
    /// # Errors
    ///
    /// As [`crate::Locks::carry_over`].
    pub fn carry_over(&self, options: crate::CarryOver) -> Result<crate::CarryOverReport> {
        wait_for(self.0.carry_over(options))
    }
}

/// # Abandoned locks
impl<G: Guard> Locks<G> {
    /// Returns the holder that abandoned this lock, if no later one has taken over.
    ///
    /// # Errors
    ///
    /// As [`crate::Locks::abandoned_by`].
    pub fn abandoned_by(&self, name: impl AsRef<str>) -> Result<Option<HeldBy>> {
        wait_for(self.0.abandoned_by(name))
    }

    /// Removes the mark of a holder that abandoned this lock.
    ///
    /// # Errors
    ///
    /// As [`crate::Locks::clear_abandoned`].
    pub fn clear_abandoned(&self, name: impl AsRef<str>) -> Result<bool> {
        wait_for(self.0.clear_abandoned(name))
    }
}

impl<G: Guard> Clone for Locks<G> {
    fn clone(&self) -> Self {
        Locks(self.0.clone())
    }
}
