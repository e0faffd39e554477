//! [`AnyOf`]: one of several names.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::select_all;
use tokio::time::timeout;

use super::guard::{Guard, LockGuard};
use super::handle::EngineHandle;
use super::lock::Lock;
use super::lookahead::Lookahead;
use super::multi::non_empty;
use super::scoped::run_methods;
use super::step::{CallStart, Role};
use crate::support::runtime;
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
    /// The search tries one name at a time, and the caller joins the names' queues only afterwards. After a refusal, it
    /// also reads the names ahead, in groups that double, and tries those that are held last. It tries the others even
    /// past the wait limit.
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
        let mut lookahead = Lookahead::new(&locks);
        let mut order: VecDeque<usize> = (0..locks.len()).collect();
        let mut visited_count = 0;
        while let Some(index) = order.pop_front() {
            if index == visited_count {
                visited_count += 1;
                // A held name is tried last, because it may be free by then. If the caller queued at once for all
                // names, every other caller's tries would fail and they would queue too, which halves a pool's rate.
                if lookahead.obstacle(index).is_some() {
                    if !limit.is_zero() {
                        order.push_back(index);
                    }
                    continue;
                }
            }
            let lock = locks[index];
            match lookahead.during(index, lock.try_before_waiting(started).boxed()).await {
                Ok(Some(guard)) => return Ok(guard),
                Ok(None) => {}
                // During a shutdown, this may concern only a name that the caller holds.
                Err(error) if error.kind() == ErrorKind::Closed => {}
                Err(error) if is_worth_waiting(lock, &error) => {
                    drop(lookahead);
                    return self.wait_after_failure(lock, error, started).await;
                }
                Err(error) => return Err(error),
            }
            // Most of the limit is kept for the queues, because a try never gets a name that has waiters.
            if !limit.is_zero() && started.elapsed() >= limit / 4 {
                drop(lookahead);
                let (tried, untried) = locks.split_at(visited_count);
                return self.finish_search(tried, untried, started).await;
            }
        }
        drop(lookahead);
        self.wait_for_any(started).await
    }

    /// Continues a search that takes too long, by reading all names together.
    async fn finish_search(&self, tried: &[&Lock<G>], untried: &[&Lock<G>], started: CallStart<'_>) -> Result<G> {
        let locks = [untried, tried].concat();
        let mut lookahead = Lookahead::of_all(&locks);
        let mut closed = None;
        for (index, lock) in locks.iter().enumerate() {
            // A name may have become free since its try. Only a caller without time to wait needs to try it again.
            if index == untried.len() && started.elapsed() < self.wait_limit() {
                drop(lookahead);
                return self.wait_for_any(started).await;
            }
            if lookahead.obstacle(index).is_some() {
                continue;
            }
            match lookahead.during(index, lock.try_before_waiting(started).boxed()).await {
                Ok(Some(guard)) => return Ok(guard),
                Ok(None) => {}
                Err(error) if error.kind() == ErrorKind::Closed => closed = Some(error),
                Err(error) if is_worth_waiting(lock, &error) => {
                    drop(lookahead);
                    return self.wait_after_failure(lock, error, started).await;
                }
                Err(error) => return Err(error),
            }
        }
        let first_held = (0..locks.len()).find_map(|index| Some((locks[index], lookahead.obstacle(index)?.clone())));
        drop(lookahead);

        if let Some(error) = closed {
            return Err(error);
        }
        if let Some((lock, by)) = first_held {
            return Err(lock.give_up(by));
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

    /// Acquires one of the locks without waiting. It searches as [`acquire`](AnyOf::acquire) does, but skips the names
    /// that a read shows as held. Returns `None` if all are held. The future owns its data and can be spawned.
    ///
    /// # Errors
    ///
    /// As [`Lock::try_acquire`]; [`InvalidConfig`](crate::ErrorKind::InvalidConfig) if the set is empty.
    ///
    /// # Cancel safety
    ///
    /// As [`Lock::acquire`].
    pub fn try_acquire(&self) -> impl Future<Output = Result<Option<G>>> + Send + 'static + use<G> {
        self.clone().try_each()
    }

    async fn try_each(self) -> Result<Option<G>> {
        let mut refusal = Ok(());
        let locks = self.search_order()?;
        let mut lookahead = Lookahead::new(&locks);
        for (index, lock) in locks.iter().enumerate() {
            if lookahead.obstacle(index).is_some() {
                continue;
            }
            match lookahead.during(index, lock.try_acquire().boxed()).await {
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

/// True if a wait retries this error of a try. That includes a refusal of a deferred store's first connection.
fn is_worth_waiting<G: Guard>(lock: &Lock<G>, error: &Error) -> bool {
    let is_connected = lock.owner().engine().store.is_connected();
    error.is_retryable() || (error.kind() == ErrorKind::Denied && !is_connected)
}
