//! [`Semaphore`]: a named semaphore.

use std::num::NonZeroU32;
use std::sync::Arc;

use super::description::description;
use super::guard::Guard;
use super::handle::EngineHandle;
use super::multi::MultiGuard;
use super::options::option_methods;
use super::permits::Permits;
use super::scoped::{self, run_methods};
use super::work_output::AwaitTheWorkInsideTheClosure;
use crate::support::runtime;
use crate::types::{Error, LockName, Result, Share};

description! {
    /// A semaphore, for limiting how many processes or tasks use a resource at once. Creating it acquires nothing.
    ///
    /// The permit count is not configured in the store. Each holder states its own count, and the smallest
    /// among the current holders applies. A new count can therefore be deployed while older processes still
    /// run.
    ///
    /// A semaphore and a [`Lock`](crate::Lock) of the same name do not exclude each other.
    ///
    /// ```
    /// # use lock_core as leasehold;
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold::Result<()> {
    /// # let locks = leasehold::Locks::new(leasehold::MemoryStore::new());
    /// let render = locks.semaphore("render", 2);
    /// let (one, other) = (render.acquire().await?, render.acquire().await?);
    /// assert!(render.try_acquire().await?.is_none());
    /// drop(other);
    /// one.release().await
    /// # }
    /// ```
    ///
    /// The store must support [`Permits`](crate::Offer::Permits).
    Semaphore
}

/// # Running work
impl<G: Guard> Semaphore<G> {
    run_methods!("a permit", G::Permit, acquire, try_acquire => run, run_or_skip, run_owned, run_to_completion);

    /// Runs `work` while holding `count` permits. See [`acquire_many`](Semaphore::acquire_many) and
    /// [`Lock::run`](crate::Lock::run) for errors and cancel safety.
    pub fn run_many<F, T, M>(&self, count: u32, work: F) -> impl Future<Output = Result<T>> + use<G, F, T, M>
    where
        F: AsyncFnOnce(&MultiGuard<G::Permit>) -> T,
        T: AwaitTheWorkInsideTheClosure<M>,
    {
        let semaphore = self.clone();
        scoped::run(move || semaphore.acquire_many(count), Box::new(work))
    }
}

/// # Acquiring a guard
impl<G: Guard> Semaphore<G> {
    pub(crate) fn new(owner: &Arc<EngineHandle>, name: &str, permits: u32) -> Semaphore<G> {
        match NonZeroU32::new(permits) {
            Some(permits) => Semaphore::describe(owner, LockName::new(name), Share::Permit(permits)),
            None => {
                let refusal = Error::invalid_config("a semaphore needs at least 1 permit, not 0");
                Semaphore::describe(owner, Err(refusal), Share::Permit(NonZeroU32::MIN))
            }
        }
    }

    /// Acquires a permit, waiting while all are taken.
    ///
    /// # Errors
    ///
    /// As [`Lock::acquire`](crate::Lock::acquire).
    ///
    /// # Cancel safety
    ///
    /// As [`Lock::acquire`](crate::Lock::acquire).
    pub fn acquire(&self) -> impl Future<Output = Result<G::Permit>> + Send + 'static + use<G> {
        self.acquisition(self.share).acquire()
    }

    /// Acquires a permit without waiting. Returns `None` if all are taken.
    ///
    /// # Errors
    ///
    /// As [`Lock::try_acquire`](crate::Lock::try_acquire).
    ///
    /// # Cancel safety
    ///
    /// As [`Lock::acquire`](crate::Lock::acquire).
    pub fn try_acquire(&self) -> impl Future<Output = Result<Option<G::Permit>>> + Send + 'static + use<G> {
        self.acquisition(self.share).try_acquire()
    }

    /// Acquires `count` permits, all or none. The wait limit applies to the whole call.
    ///
    /// Callers that have to wait take turns, so they cannot deadlock. A call for up to half of the permits also tries
    /// to take free permits out of turn: soon after it arrives, and again at its wait limit. So calls are served only
    /// roughly in order. Callers of one permit can overtake a call until its turn begins, so it is served less often
    /// than they are, but is not starved.
    /// The turn is a permit of the semaphore `NAME.leasehold-gate`, which listings and metrics leave out.
    ///
    /// Each permit is a lease in the store, so keep `count` in the tens rather than counting bytes.
    ///
    /// ```
    /// # use lock_core as leasehold;
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold::Result<()> {
    /// # let locks = leasehold::Locks::new(leasehold::MemoryStore::new());
    /// let cores = locks.semaphore("cores", 8);
    /// let build = cores.acquire_many(6).await?;
    /// assert!(cores.try_acquire_many(3).await?.is_none());
    /// build.release().await
    /// # }
    /// ```
    ///
    /// # Limits
    ///
    /// - **Simultaneous calls that do not fit together** can each get a part of the free permits. They release those and
    ///   then take turns, so allow several round trips in [`wait`](Semaphore::wait). Otherwise all of them can fail. A try
    ///   can be refused while they hold those permits.
    /// - **Waiting calls are served one at a time**, in about three round trips each. After a burst, a call may therefore
    ///   get free permits only with its last try. If the first waiter has crashed or is no longer polled, the others can
    ///   wait for its TTL or its next poll. Set a `wait` to limit that delay.
    /// - **A new call may not try at once while another waits.** On a store without a queue, it only waits for its turn. On
    ///   Consul, it tries at the end of its `wait`, if the earlier waiters have gone. Elsewhere, it lets an *overdue* waiter
    ///   go first, which is one that has waited for half a second: `acquire_many` delays its try by up to a quarter of a
    ///   second, and `try_acquire_many` does not pass that waiter. etcd and ZooKeeper record no waiting time, so a `Locks`
    ///   that calls less than twice a second treats every waiter as overdue. Allow for these delays in `wait`.
    /// - **Turns are uneven.** If the store needs more than a quarter of a second to serve a waiter, a worker that has just
    ///   released its permits often takes them back, while another times out. The stores grant permits singly, so a strict
    ///   order would make every call wait for its turn, even when permits are free. A distant PostgreSQL is that slow with
    ///   its default single connection, so add `connections=8` to the URL. Elsewhere, use a longer `wait` or fewer workers.
    /// - **On Consul, processes race each other**, so allow a minute in `wait` if dozens of them call at once. Within one
    ///   process, a few seconds are enough.
    ///
    /// # Errors
    ///
    /// As [`Lock::acquire`](crate::Lock::acquire); [`InvalidConfig`](crate::ErrorKind::InvalidConfig) if `count` is
    /// zero or exceeds the semaphore's size.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the permits that it had collected are released in the background.
    pub fn acquire_many(
        &self,
        count: u32,
    ) -> impl Future<Output = Result<MultiGuard<G::Permit>>> + Send + 'static + use<G> {
        let permits = Permits::new(&self.acquisition(self.share), count);
        // Boxed, so that it adds no more to its caller's future than a single acquire does.
        runtime::on_any_runtime(Box::pin(async move { permits?.acquire().await }))
    }

    /// Acquires `count` permits if that many are free. Otherwise returns `None` and holds none of them.
    ///
    /// It never waits for a permit. It lets concurrent calls for several permits finish first, for at most the call
    /// timeout, if one of them has waited for half a second, if it got only a part of its permits, or if it wants more
    /// than half of all. On Consul it always does, because processes would otherwise each take a part of the permits, and
    /// time out together. Each try takes about fifteen round trips there, so use `acquire_many` for a burst.
    ///
    /// # Errors
    ///
    /// As [`acquire_many`](Semaphore::acquire_many), without [`Contended`](crate::ErrorKind::Contended).
    /// [`TimedOut`](crate::ErrorKind::TimedOut) if the permits are free, but those calls outlast the call timeout.
    ///
    /// # Cancel safety
    ///
    /// As [`acquire_many`](Semaphore::acquire_many).
    pub fn try_acquire_many(
        &self,
        count: u32,
    ) -> impl Future<Output = Result<Option<MultiGuard<G::Permit>>>> + Send + 'static + use<G> {
        let permits = Permits::new(&self.acquisition(self.share), count);
        runtime::on_any_runtime(Box::pin(async move { permits?.try_acquire().await }))
    }

    fn handle(&self) -> Result<Arc<EngineHandle>> {
        Ok(self.owner.clone())
    }
}

/// # Settings
impl<G: Guard> Semaphore<G> {
    option_methods!();
}
