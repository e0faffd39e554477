//! [`Lock`]: a named lock and its settings.

use std::sync::Arc;
use std::time::Duration;

use super::description::description;
use super::guard::Guard;
use super::handle::EngineHandle;
use super::options::{LockOptions, option_methods};
use super::settings;
use super::step::{CallStart, Role, Step};
use crate::support::observe::Verb;
use crate::support::runtime;
use crate::types::not_free::not_free;
use crate::types::{Error, HeldBy, Holder, LockName, Result, Share};

description! {
    /// A lock for work that only one process or task may do at a time.
    ///
    /// It is a name with settings, such as the TTL and wait limit. Creating it acquires nothing, and each acquisition
    /// is a new holder.
    ///
    /// ```
    /// # use lock_core as leasehold;
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold::Result<()> {
    /// # let locks = leasehold::Locks::new(leasehold::MemoryStore::new());
    /// use std::time::Duration;
    ///
    /// let lock = locks.lock("nightly-report").ttl(Duration::from_secs(30)).wait(Duration::from_secs(5));
    /// let guard = lock.acquire().await?;
    /// assert!(lock.try_acquire().await?.is_none());
    /// guard.release().await
    /// # }
    /// ```
    ///
    /// # Forms of `run`
    ///
    /// Each of these acquires the lock, runs your work and releases the lock. None of their futures borrows the `Lock`.
    ///
    /// | Method | Use it for | If the lock is held | If the lease is lost, or the future dropped |
    /// |---|---|---|---|
    /// | [`run`](Lock::run) | Work that stops when its future is dropped | Waits | The work is dropped. |
    /// | [`run_or_skip`](Lock::run_or_skip) | Work that another holder makes unnecessary | Skips the work | The work is dropped. |
    /// | [`run_owned`](Lock::run_owned) | A plain closure, or work that shares its guard with other tasks | Waits | The work is dropped. |
    /// | [`run_to_completion`](Lock::run_to_completion) | File I/O, `spawn_blocking`, child processes and calls to other services | Waits | The work continues in its own task. |
    Lock
}

/// # Acquiring a guard
impl<G: Guard> Lock<G> {
    pub(crate) fn new(owner: &Arc<EngineHandle>, name: &str) -> Lock<G> {
        Lock::describe(owner, LockName::new(name), Share::Lock)
    }

    /// Acquires the lock, waiting up to the limit set by [`wait`](Lock::wait).
    ///
    /// Callers of one [`Locks`](crate::Locks) with equal options are served in order of arrival. Otherwise the order
    /// is that in which their requests reach the store's queue, and a try does not overtake it. If the store has no
    /// queue, a process backs off now and then to give others a turn.
    ///
    /// Under an outer timeout, set a shorter [`wait`](Lock::wait). Otherwise overload can stop all work, because each
    /// caller's turn comes just as its time is over.
    ///
    /// This call is not [reentrant](Lock::reentrant). A task that waits for a name that it holds logs a warning: at
    /// once inside `run` or `while_held`, and otherwise after waiting for one TTL, unless the guard is a permit.
    ///
    /// An unanswered request is retried with the same holder ID until the wait limit or, without a limit,
    /// until the store has been unresponsive for one TTL.
    ///
    /// The future owns its data and can be spawned.
    ///
    /// # Errors
    ///
    /// - [`Contended`](crate::ErrorKind::Contended), with the holder or waiter in the way, when the wait limit is
    ///   reached; also if an operator [evicts](crate::Locks::break_lock) this waiter.
    /// - [`InvalidName`](crate::ErrorKind::InvalidName) or
    ///   [`InvalidConfig`](crate::ErrorKind::InvalidConfig) for an invalid name or setting.
    /// - [`TooWeak`](crate::ErrorKind::TooWeak) for a setting that the store does not support.
    /// - [`Closed`](crate::ErrorKind::Closed) after [`Locks::shutdown`](crate::Locks::shutdown) or `close`.
    /// - [`Unavailable`](crate::ErrorKind::Unavailable), [`TimedOut`](crate::ErrorKind::TimedOut),
    ///   [`Denied`](crate::ErrorKind::Denied) or [`Protocol`](crate::ErrorKind::Protocol) from the store.
    ///
    /// Anything that a failed acquire left in the store is released in the background.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the lock is released in the background, even if a request in flight is
    /// granted later. If the store is unreachable, the lease expires within one TTL.
    pub fn acquire(&self) -> impl Future<Output = Result<G>> + Send + 'static + use<G> {
        self.acquisition(self.share).acquire()
    }

    /// Tries to acquire the lock with a single request, without waiting. Returns `None` if it is held.
    ///
    /// If a guard of this name from the same [`Locks`](crate::Locks) was just dropped, its release goes first,
    /// which takes at most the call timeout.
    ///
    /// Bind the guard to a variable that lives as long as the work. The first two lines below release the
    /// lock before the work begins, without a compiler warning:
    ///
    /// ```
    /// # use lock_core as leasehold;
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold::Result<()> {
    /// # let locks = leasehold::Locks::new(leasehold::MemoryStore::new());
    /// # let lock = locks.lock("report");
    /// if lock.try_acquire().await?.is_some() { /* wrong: nothing is held here */ }
    /// let Some(_) = lock.try_acquire().await? else { return Ok(()) }; // wrong: nothing is held after it
    ///
    /// let Some(guard) = lock.try_acquire().await? else { return Ok(()) }; // right
    /// # drop(guard); Ok(()) }
    /// ```
    ///
    /// The future owns its data and can be spawned.
    ///
    /// # Errors
    ///
    /// As [`acquire`](Lock::acquire), without [`Contended`](crate::ErrorKind::Contended). It does not retry.
    /// After an error that may have taken effect, the lock may stay held until the background release
    /// completes, for at most one TTL.
    ///
    /// # Cancel safety
    ///
    /// As [`acquire`](Lock::acquire).
    pub fn try_acquire(&self) -> impl Future<Output = Result<Option<G>>> + Send + 'static + use<G> {
        self.acquisition(self.share).try_acquire()
    }
}

/// # Settings
impl<G: Guard> Lock<G> {
    option_methods!();

    /// Disables renewal. When the TTL ends, the lock is released and the guard reports it as lost. A TTL
    /// above the store's [limit](crate::LeaseLimits::longest_ttl) is refused.
    ///
    /// If a [minimum hold](Lock::hold_at_least) outlasts the TTL, the store's lease is extended once, so that the
    /// release has time to write the hold. The guard still ends with the TTL.
    #[must_use]
    pub fn fixed(mut self) -> Self {
        self.options.fixed = true;
        self
    }

    /// Acquires with this holder ID. If that holder's lease is still alive, the same lease and token are
    /// returned, so a restarted process that saved its [`holder`](crate::Validity::holder) can resume. The
    /// caller must ensure that two processes never use one holder ID at the same time, since both would hold
    /// the lock.
    ///
    /// Unless the later process needs a guard, prefer [`detach`](crate::LockGuard::detach), followed by
    /// [`extend_holder`](crate::Locks::extend_holder) and [`release_holder`](crate::Locks::release_holder).
    ///
    /// Within one [`Locks`](crate::Locks), the acquire first waits for any release of this holder that is
    /// under way, and an earlier guard from `as_holder` is lost. If a release was never answered, the acquire repeats
    /// it, and so gets a new lease and token. It fails if that repetition fails.
    ///
    /// A late or repeated release never ends a later lease of the holder. In return, a lease whose
    /// grant was never seen stays until it expires or is resumed. A resumed lease is still the old one, which a release
    /// in flight can end, so discard the saved ID before you release or upgrade its guard.
    ///
    /// Use the same TTL in every call with one ID. A delayed call with a shorter TTL could otherwise end the lease
    /// while the new guard is still valid.
    ///
    /// Requires a store with a TTL per lease, rather than sessions. A quorum, such as Redlock, refuses it too, because a
    /// release that reaches one member late could end the holder's next lease there.
    #[must_use]
    pub fn as_holder(mut self, holder: Holder) -> Self {
        self.options.holder = Some(holder);
        self
    }

    /// Returns the lock's name.
    ///
    /// # Errors
    ///
    /// [`InvalidName`](crate::ErrorKind::InvalidName), which acquiring the lock would return too.
    pub fn name(&self) -> Result<&LockName> {
        self.name.as_ref().map_err(Clone::clone)
    }

    /// The default TTL: 30 seconds, the same as Redisson's watchdog.
    pub const DEFAULT_TTL: Duration = settings::DEFAULT_TTL;

    /// The shortest TTL: 10 ms. With less, the margin and one round trip leave no validity.
    pub const MIN_TTL: Duration = LockOptions::MIN_TTL;

    /// The longest TTL: 30 days. Renewal keeps a lock for longer.
    pub const MAX_TTL: Duration = LockOptions::MAX_TTL;
}

impl<G: Guard> Lock<G> {
    pub(crate) fn owner(&self) -> &EngineHandle {
        &self.owner
    }

    pub(super) fn handle(&self) -> Result<Arc<EngineHandle>> {
        Ok(self.owner.clone())
    }

    /// The name for sorting locks; empty if it is invalid, which the acquire then reports.
    pub(super) fn sort_key(&self) -> &str {
        self.name.as_ref().map_or("", LockName::as_str)
    }

    /// Acquires this lock as one step of a call, within the rest of its wait limit.
    pub(super) fn acquire_as(
        &self,
        role: Role,
        started: CallStart<'_>,
    ) -> impl Future<Output = Result<G>> + Send + 'static + use<G> {
        self.acquisition(self.share).acquire_as(started.step(self.options.wait, role))
    }

    /// Tries this lock for a caller that waits for it after a refusal.
    pub(super) fn try_before_waiting(
        &self,
        started: CallStart<'_>,
    ) -> impl Future<Output = Result<Option<G>>> + Send + 'static + use<G> {
        self.acquisition(self.share).try_as(started.step(self.options.wait, Role::Search))
    }

    /// Tries this lock as part of a set. Its hold times begin only with [`start_times`](Lock::start_times).
    pub(super) fn try_as_part(&self) -> impl Future<Output = Result<Option<G>>> + Send + 'static + use<G> {
        self.acquisition(self.share).try_as(Step::of_try(Role::Part))
    }

    /// Reads which holder would refuse a request. Returns `None` if the lock may be free, also after an error.
    pub(super) async fn obstacle(&self) -> Option<HeldBy> {
        let engine = self.owner.engine();
        let name = self.name().ok()?;
        // Checked before the read, which could still show a guard that this process has dropped.
        if engine.is_releasing(name) {
            return None;
        }
        let holders = engine.bounded(Verb::Inspect, engine.store.inspect(name, self.share.space())).await.ok()?;
        // A caller-supplied holder resumes its own lease.
        let is_own = |by: &HeldBy| by.holder.is_some() && by.holder == self.options.holder;
        holders.into_iter().find(|by| !is_own(by))
    }

    /// Ends a wait because of this [obstacle](Lock::obstacle), as if it had refused a request at the limit.
    pub(super) fn give_up(&self, by: HeldBy) -> Error {
        if let Some(on_wait) = &self.options.on_wait {
            on_wait(&by);
        }
        match self.name() {
            Ok(name) => not_free(name, by, self.options.wait.unwrap_or_default()),
            Err(error) => error,
        }
    }

    /// Tries this lock out of turn, so that dropping the guard leaves no trace: it writes no abandonment mark and
    /// starts no hold time. Returns `None` if that is not possible.
    pub(super) async fn try_tentatively(&self) -> Result<Option<G>> {
        // A resumed lease must not be dropped, and a store without a queue would let a try overtake local waiters.
        if self.options.holder.is_some() || self.owner.engine().queues.has_waiters(self.name()?, self.share.space()) {
            return Ok(None);
        }
        let mut lock = self.clone();
        lock.options.write_mark = None;
        lock.try_as_part().await
    }

    /// Keeps the guard of a [tentative try](Lock::try_tentatively), and writes its abandonment mark.
    pub(super) async fn keep(&self, guard: G, started: CallStart<'_>) -> Result<G> {
        let Some(write_mark) = self.options.write_mark else { return Ok(guard) };
        let now = self.owner.engine().clock.now();
        let step = started.step(self.options.wait, Role::Part);
        G::of(runtime::on_any_runtime(write_mark(guard.into_lease(), step.time_left, now)).await?)
    }

    pub(super) fn start_times(&self, guard: &G) {
        guard.lease().start_times(self.options.hold_at_least, self.options.at_most);
    }

    pub(crate) fn ignore_default_wait(&mut self) {
        self.options.ignore_default_wait();
    }

    pub(crate) fn wait_limit(&self) -> Option<Duration> {
        self.options.wait
    }
}
