//! [`AnyOf`]: one of several names.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select_all;
use tokio::time::{Instant, timeout};

use super::guard::{Guard, LockGuard};
use super::handle::EngineHandle;
use super::lock::Lock;
use super::multi::non_empty;
use super::scoped::run_methods;
use crate::internal::{final_error, not_free};
use crate::types::random::bits128;
use crate::types::{Error, ErrorKind, Result};
use crate::{erased, runtime};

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
    /// The search tries one name at a time. If it reaches the wait limit, it reads all names together and tries only
    /// the free ones, so it exceeds the limit by one more round trip for each name that another caller takes first.
    /// With a limit of zero, it tries every name.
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
        let locks = self.search_order()?;
        for (index, lock) in locks.iter().enumerate() {
            match lock.after_waiting(started.elapsed()).try_before_waiting().await {
                Ok(Some(guard)) => return Ok(guard),
                Ok(None) => {}
                // During a shutdown, this may concern only a name that the caller holds.
                Err(error) if error.kind() == ErrorKind::Closed => {}
                Err(error) if error.is_retryable() => return self.wait_after_failure(lock, error, started).await,
                Err(error) => return Err(error),
            }
            if let Some(limit) = lock.wait_limit()
                && !limit.is_zero()
                && started.elapsed() >= limit
            {
                // The names that were tried come last, because they are the least likely to be free.
                let (tried, untried) = locks.split_at(index + 1);
                return Self::finish_search(&[untried, tried].concat(), started).await;
            }
        }
        self.wait_for_any(started).await
    }

    /// Ends a search at its wait limit: reads all names together, and tries only those that look free.
    ///
    /// Requesting them together would take every free name for a moment, and so refuse other callers.
    async fn finish_search(locks: &[&Lock<G>], started: Instant) -> Result<G> {
        let obstacles = erased::join_all(locks.iter().map(|lock| lock.obstacle())).await;
        let mut free = Vec::new();
        let mut refusal = None;
        let mut failure = None;
        for (&lock, obstacle) in locks.iter().zip(obstacles) {
            match obstacle {
                Ok(Some(by)) => refusal = Some(not_free(lock.name()?, by, lock.wait_limit().unwrap_or_default())),
                Err(error) if error.is_retryable() => failure = Some(final_error(error)),
                // A caller that may not read a name may still be allowed to lock it.
                Ok(None) | Err(_) => free.push(lock),
            }
        }
        if let Some(guard) = Self::try_in_order(&free).await.map_err(final_error)? {
            return Ok(guard);
        }
        match failure.or(refusal) {
            Some(error) => Err(error),
            // Other callers were quicker at every name. This request says which holder is in the way.
            None => locks[0].after_waiting(started.elapsed()).acquire().await,
        }
    }

    /// Continues after the try of `lock` has failed with a temporary error.
    async fn wait_after_failure(&self, lock: &Lock<G>, error: Error, started: Instant) -> Result<G> {
        let limit = lock.wait_limit().unwrap_or(Duration::MAX);
        if started.elapsed() < limit {
            return self.wait_for_any(started).await;
        }
        // The store may be silent, and further requests must not add a second call timeout to the limit.
        let latest = limit.saturating_add(lock.owner().engine().call_timeout);
        let time_left = latest.saturating_sub(started.elapsed());
        if time_left.is_zero() {
            return Err(error);
        }
        timeout(time_left, self.wait_for_any(started)).await.unwrap_or(Err(error))
    }

    /// The locks from a random one on, so that callers rarely try the same one.
    fn search_order(&self) -> Result<Vec<&Lock<G>>> {
        let locks = non_empty(&self.0)?;
        let (earlier, later) = locks.split_at(bits128() as usize % locks.len());
        Ok(later.iter().chain(earlier).collect())
    }

    /// Waits for all names together, for the rest of the limit.
    async fn wait_for_any(&self, started: Instant) -> Result<G> {
        let mut waiting = Vec::new();
        for lock in self.search_order()? {
            waiting.push(Box::pin(lock.after_waiting(started.elapsed()).acquire()));
        }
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
        Self::try_in_order(&self.search_order()?).await
    }

    async fn try_in_order(locks: &[&Lock<G>]) -> Result<Option<G>> {
        let mut refusal = Ok(());
        for lock in locks {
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
