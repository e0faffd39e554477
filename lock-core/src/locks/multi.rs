//! [`AnyOf`]: one of several names; [`MultiGuard`]: several leases as one.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, select_all};
use tokio::time::{Instant, timeout};

use super::guard::sealed::Held;
use super::guard::{Guard, LockGuard};
use super::handle::EngineHandle;
use super::leases::{HasLeases, Leases};
use super::lock::Lock;
use super::scoped::run_methods;
use super::validity::{Validity, run_while};
use crate::engine::ReleaseWait;
use crate::runtime;
use crate::types::random::bits128;
use crate::types::{Error, ErrorKind, LossReason, Result};

/// A set of interchangeable locks, such as one per machine, of which one is acquired. Created by
/// [`Locks::any_of`](crate::Locks::any_of); creating it acquires nothing.
///
/// Unlike a [`Semaphore`](crate::Semaphore), it works on every store and its guard is exclusive. The guard's
/// name identifies the lock, and a fence per name limits the number of writers.
#[derive(Debug)]
pub struct AnyOf<G: Guard = LockGuard>(Vec<Lock<G>>);

/// # Running work
impl<G: Guard> AnyOf<G> {
    run_methods!("one of the locks", G, acquire, try_acquire => run, run_or_skip, run_owned, run_to_completion);

    fn handle(&self) -> Result<Arc<EngineHandle>> {
        non_empty(&self.0)?[0].handle()
    }
}

/// # Acquiring a guard
impl<G: Guard> AnyOf<G> {
    pub(crate) fn new(locks: Vec<Lock<G>>) -> AnyOf<G> {
        AnyOf(locks)
    }

    /// Acquires a free lock, starting the search at a random one, or else the first that becomes free. The
    /// future owns its data and can be spawned.
    ///
    /// The search tries one name at a time. If it reaches the wait limit, all names get one more request together.
    /// Simultaneous callers can then refuse each other a free name, so allow a few round trips per name.
    /// A limit of zero does not cut the search short.
    ///
    /// # Errors
    ///
    /// As [`Lock::acquire`]; [`InvalidConfig`](crate::ErrorKind::InvalidConfig) if the set is empty.
    ///
    /// # Cancel safety
    ///
    /// As [`Lock::acquire`].
    pub fn acquire(&self) -> impl Future<Output = Result<G>> + Send + 'static + use<G> {
        runtime::on_any_runtime(self.clone().first_free())
    }

    async fn first_free(self) -> Result<G> {
        let started = Instant::now();
        let mut waiting: Vec<BoxFuture<'_, Result<G>>> = Vec::new();
        let mut others = self.search_order()?;
        for index in 0..others.len() {
            let lock = others[index];
            let search_time = match lock.wait_limit() {
                // Requesting all names together would make simultaneous callers refuse each other.
                None | Some(Duration::ZERO) => Duration::MAX,
                Some(limit) => limit.saturating_sub(started.elapsed()),
            };
            let mut attempt = lock.after_waiting(started.elapsed()).try_before_waiting().boxed();
            match timeout(search_time, &mut attempt).await {
                Ok(Ok(Some(guard))) => return Ok(guard),
                Ok(Ok(None)) => {}
                // During a shutdown, this may concern only a name that the caller holds.
                Ok(Err(error)) if error.kind() == ErrorKind::Closed => {}
                Ok(Err(error)) => {
                    // Another request could take a second call timeout.
                    let is_out_of_time =
                        error.kind() == ErrorKind::TimedOut && lock.wait_limit() == Some(Duration::ZERO);
                    if is_out_of_time || !error.is_retryable() {
                        return Err(error);
                    }
                    break;
                }
                Err(_) => {
                    // The try may have been granted, so it continues beside the requests for the other names.
                    others.remove(index);
                    waiting.push(Box::pin(async move {
                        match attempt.await? {
                            Some(guard) => Ok(guard),
                            None => lock.after_waiting(started.elapsed()).acquire().await,
                        }
                    }));
                    break;
                }
            }
        }
        for lock in others {
            waiting.push(lock.after_waiting(started.elapsed()).acquire().boxed());
        }
        Self::first_granted(waiting).await
    }

    /// The locks from a random one on, so that callers rarely try the same one.
    fn search_order(&self) -> Result<Vec<&Lock<G>>> {
        let locks = non_empty(&self.0)?;
        let (earlier, later) = locks.split_at(bits128() as usize % locks.len());
        Ok(later.iter().chain(earlier).collect())
    }

    async fn first_granted(mut waiting: Vec<BoxFuture<'_, Result<G>>>) -> Result<G> {
        loop {
            // The others are released when their futures are dropped, also one that is granted at
            // the same time.
            let (answer, _, left) = select_all(waiting).await;
            match answer {
                // An eviction from one queue ends the whole wait.
                Err(error) if error.kind() == ErrorKind::Contended && !error.is_retryable() => return Err(error),
                Err(_) if !left.is_empty() => waiting = left,
                answer => return answer,
            }
        }
    }

    /// Acquires one of the locks without waiting. Returns `None` if all are held.
    ///
    /// # Errors
    ///
    /// As [`Lock::try_acquire`]; [`InvalidConfig`](crate::ErrorKind::InvalidConfig) if the set is empty.
    ///
    /// # Cancel safety
    ///
    /// As [`Lock::acquire`].
    pub async fn try_acquire(&self) -> Result<Option<G>> {
        let mut refusal = Ok(());
        for lock in self.search_order()? {
            match lock.try_acquire().await {
                Ok(Some(guard)) => return Ok(Some(guard)),
                Ok(None) => {}
                // During a shutdown, this may concern only a name that the caller holds.
                Err(error) if error.kind() == ErrorKind::Closed => refusal = Err(error),
                Err(error) => return Err(error),
            }
        }
        refusal.map(|()| None)
    }
}

/// # Settings
impl<G: Guard> AnyOf<G> {
    /// Sets the [TTL](Lock::ttl) of each lock.
    #[must_use]
    pub fn ttl(self, ttl: Duration) -> AnyOf<G> {
        self.each(|lock| lock.ttl(ttl))
    }

    /// Sets the [wait limit](Lock::wait) for a free lock.
    #[must_use]
    pub fn wait(self, limit: Duration) -> AnyOf<G> {
        self.each(|lock| lock.wait(limit))
    }

    /// Applies settings to each lock, as in `locks.any_of(["gpu-0", "gpu-1"]).each(|lock| lock.at_most(limit))`.
    #[must_use]
    pub fn each(self, set: impl FnMut(Lock<G>) -> Lock<G>) -> AnyOf<G> {
        AnyOf(self.0.into_iter().map(set).collect())
    }
}

impl<G: Guard> Clone for AnyOf<G> {
    fn clone(&self) -> Self {
        AnyOf(self.0.clone())
    }
}

pub(super) fn non_empty<G: Guard>(locks: &[Lock<G>]) -> Result<&[Lock<G>]> {
    match locks {
        [] => Err(Error::invalid_config("the list of lock names is empty; give at least one")),
        locks => Ok(locks),
    }
}

/// A guard for several locks. It is lost as soon as any of them is.
///
/// It is returned by acquiring [`Locks::all`](crate::Locks::all). [`MultiGuard::join`] can also combine
/// guards from *different* [`Locks`](crate::Locks), which allows a safe migration between stores: first
/// every process holds both locks, then only the new one.
#[must_use = "dropping the guard releases all locks immediately; bind it to a name"]
#[derive(Debug)]
pub struct MultiGuard<G: Held = LockGuard>(Vec<G>);

impl<G: Held> MultiGuard<G> {
    /// Combines lock guards, read guards or permits into one guard. To avoid deadlock, all programs must
    /// acquire different names in the same order. The permits of one semaphore have no order, so take several with
    /// [`acquire_many`](crate::Semaphore::acquire_many).
    pub fn join(guards: impl IntoIterator<Item = G>) -> MultiGuard<G> {
        MultiGuard(guards.into_iter().collect())
    }

    /// The guards, in the order in which they were acquired.
    pub fn guards(&self) -> &[G] {
        &self.0
    }

    /// Splits this into its individual guards.
    pub fn into_guards(self) -> Vec<G> {
        self.0
    }

    /// Cancels the minimum hold time of every lock, like [`LockGuard::waive_hold`].
    pub fn waive_hold(&self) {
        for guard in &self.0 {
            guard.lease().waive_hold();
        }
    }

    fn validities(&self) -> impl Iterator<Item = &Validity> {
        self.0.iter().map(|guard| guard.lease().validity())
    }

    /// Returns the time until the first lease expires unless renewed, or zero if one is lost. Without guards,
    /// there is no limit.
    pub fn remaining(&self) -> Duration {
        self.validities().map(Validity::remaining).min().unwrap_or(Duration::MAX)
    }

    /// Returns true if all leases are valid.
    pub fn is_valid(&self) -> bool {
        self.loss().is_none()
    }

    /// Checks that all leases are valid.
    ///
    /// # Errors
    ///
    /// Returns the reason for the first lost lease.
    pub fn check(&self) -> Result<(), LossReason> {
        match self.loss() {
            Some(reason) => Err(reason),
            None => Ok(()),
        }
    }

    fn loss(&self) -> Option<LossReason> {
        self.validities().find_map(|validity| validity.check().err())
    }

    /// Waits until one of the leases is lost, and returns the reason.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub async fn lost(&self) -> LossReason {
        self.leases().lost().await
    }

    /// Runs `work` while all leases are valid, like [`Validity::while_held`].
    ///
    /// # Errors
    ///
    /// Returns the reason for the first lost lease.
    ///
    /// # Cancel safety
    ///
    /// As [`Validity::while_held`].
    pub fn while_held<F: Future>(&self, work: F) -> impl Future<Output = Result<F::Output, LossReason>> {
        // Boxed, because an async block would store the future twice.
        let work = Box::pin(work);
        async move {
            let mut work = work;
            let span = self.leases().span();
            run_while(|| self.loss(), self.lost(), work.as_mut(), span, self.leases().scope()).await
        }
    }

    /// Releases all the locks. Returns `Ok` if all were held until now.
    ///
    /// # Errors
    ///
    /// Returns the first loss, or else the first error, as for [`LockGuard::release`]. All locks are released regardless.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the locks are released in the background.
    pub async fn release(self) -> Result<()> {
        self.leases().release(ReleaseWait::Retries).await
    }
}

impl<G: Held> HasLeases for MultiGuard<G> {
    fn leases(&self) -> Leases<'_> {
        Leases(self.0.iter().map(Held::lease).collect())
    }
}
