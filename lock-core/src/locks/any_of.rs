//! [`AnyOf`]: one of several names.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select_all;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use tokio::time::timeout;

use super::guard::{Guard, LockGuard};
use super::handle::EngineHandle;
use super::lock::Lock;
use super::multi::non_empty;
use super::scoped::run_methods;
use super::step::{CallStart, Role};
use crate::runtime;
use crate::types::random::bits128;
use crate::types::{Error, ErrorKind, Result};

/// A set of interchangeable locks, such as one per machine, of which one is acquired. Created by
/// [`Locks::any_of`](crate::Locks::any_of); creating it acquires nothing.
///
/// Unlike a [`Semaphore`](crate::Semaphore), it works on every store and its guard is exclusive. The guard's
/// name identifies the lock, and a fence per name limits the number of writers.
///
/// ```
/// # use lock_core as leasehold;
/// async fn train(locks: &leasehold::Locks) -> leasehold::Result<()> {
///     let guard = locks.any_of(["gpu/0", "gpu/1"]).acquire().await?;
///     println!("training on {}", guard.name());
///     guard.release().await
/// }
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold::Result<()> {
/// # train(&leasehold::Locks::new(leasehold::MemoryStore::new())).await }
/// ```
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
    /// The search tries one name at a time, and the caller joins the names' queues only afterwards. After a quarter of
    /// the wait limit, the search skips the names that a read shows to be held. It tries the others even past the limit.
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
        let limit = self.wait_limit();
        let locks = self.search_order()?;
        let started = CallStart::now(&locks[0].owner().engine().clock);
        for (index, lock) in locks.iter().enumerate() {
            match lock.try_before_waiting(started).await {
                Ok(Some(guard)) => return Ok(guard),
                Ok(None) => {}
                // During a shutdown, this may concern only a name that the caller holds.
                Err(error) if error.kind() == ErrorKind::Closed => {}
                Err(error) if error.is_retryable() => return self.wait_after_failure(lock, error, started).await,
                Err(error) => return Err(error),
            }
            // Most of the limit is kept for the queues, because a try never gets a name that has waiters.
            if !limit.is_zero() && started.elapsed() >= limit / 4 {
                let (tried, untried) = locks.split_at(index + 1);
                return self.finish_search(tried, untried, started).await;
            }
        }
        self.wait_for_any(started).await
    }

    /// Continues a search that takes too long. It reads all names together, and skips those that a read has shown to be
    /// held. No try waits for a read, so one that is slow or fails only saves nothing.
    ///
    /// Requesting all names together would take each free one for a moment, and so refuse other callers.
    async fn finish_search(&self, tried: &[&Lock<G>], untried: &[&Lock<G>], started: CallStart<'_>) -> Result<G> {
        let locks = [untried, tried].concat();
        let mut reads = FuturesUnordered::new();
        for (index, lock) in locks.iter().enumerate() {
            reads.push(async move { (index, lock.obstacle().await) });
        }
        let mut obstacles = vec![None; locks.len()];
        let mut closed = None;
        for (index, lock) in locks.iter().enumerate() {
            // A name may have become free since its try. Only a caller without time to wait needs to try it again.
            if index == untried.len() && started.elapsed() < self.wait_limit() {
                drop(reads);
                return self.wait_for_any(started).await;
            }
            if obstacles[index].is_some() {
                continue;
            }
            let mut attempt = lock.try_before_waiting(started).boxed();
            let result = loop {
                tokio::select! {
                    biased;
                    Some((read, obstacle)) = reads.next() => obstacles[read] = obstacle,
                    result = &mut attempt => break result,
                }
            };
            match result {
                Ok(Some(guard)) => return Ok(guard),
                Ok(None) => {}
                Err(error) if error.kind() == ErrorKind::Closed => closed = Some(error),
                Err(error) if error.is_retryable() => {
                    // A read that nobody polls could keep a connection from the next requests.
                    drop(reads);
                    return self.wait_after_failure(lock, error, started).await;
                }
                Err(error) => return Err(error),
            }
        }
        drop(reads);

        if let Some(error) = closed {
            return Err(error);
        }
        for (lock, obstacle) in locks.iter().zip(obstacles) {
            if let Some(by) = obstacle {
                return Err(lock.give_up(by));
            }
        }
        // A try does not say which holder has refused it, but this request does.
        locks[0].acquire_as(Role::Whole, started).await
    }

    /// Continues after the try of `lock` has failed with a temporary error.
    async fn wait_after_failure(&self, lock: &Lock<G>, error: Error, started: CallStart<'_>) -> Result<G> {
        let limit = self.wait_limit();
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

    /// The call lasts as long as it may wait for any of its locks.
    fn wait_limit(&self) -> Duration {
        let limits = self.0.iter().map(|lock| lock.wait_limit().unwrap_or(Duration::MAX));
        limits.max().unwrap_or_default()
    }

    /// The locks from a random one on, so that callers rarely try the same one.
    fn search_order(&self) -> Result<Vec<&Lock<G>>> {
        let locks = non_empty(&self.0)?;
        let (earlier, later) = locks.split_at(bits128() as usize % locks.len());
        Ok(later.iter().chain(earlier).collect())
    }

    /// Waits for all names together, for the rest of the limit.
    async fn wait_for_any(&self, started: CallStart<'_>) -> Result<G> {
        let mut waiting = Vec::new();
        for lock in self.search_order()? {
            waiting.push(Box::pin(lock.acquire_as(Role::Whole, started)));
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
