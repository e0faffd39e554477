//! [`AllOf`] and [`AnyOf`]: several names at once; [`MultiGuard`]: several leases as one.

use std::future::Future;
use std::time::Duration;

use futures_util::future::{join_all, select_all};
use tracing::Span;
use tracing::field::Empty;

use super::guard::sealed::Held;
use super::guard::{Guard, LockGuard};
use super::lock::Lock;
use super::validity::{Validity, run_while};
use crate::runtime;
use crate::words::random::bits128;
use crate::words::{Error, LossReason, Result};

/// A set of locks that are acquired together, created by [`Locks::all`](crate::Locks::all). Creating it
/// acquires nothing.
///
/// The locks are acquired one at a time in byte order of their names, so callers with overlapping sets
/// cannot deadlock. This holds only if every caller that needs several of them uses `AllOf`, rather than
/// acquiring one lock while holding another.
#[derive(Clone, Debug)]
pub struct AllOf<G: Guard = LockGuard>(Vec<Lock<G>>);

/// A set of interchangeable locks, such as one per machine, of which one is acquired. Created by
/// [`Locks::any_of`](crate::Locks::any_of); creating it acquires nothing.
///
/// Unlike a [`Semaphore`](crate::Semaphore), it works on every store and its guard is exclusive. The guard's
/// name identifies the lock, and a fence per name limits the number of writers.
#[derive(Clone, Debug)]
pub struct AnyOf<G: Guard = LockGuard>(Vec<Lock<G>>);

impl<G: Guard> AllOf<G> {
    pub(crate) fn new(mut locks: Vec<Lock<G>>) -> AllOf<G> {
        locks.sort_by(|a, b| a.text().cmp(b.text()));
        locks.dedup_by(|a, b| a.text() == b.text());
        AllOf(locks)
    }

    /// Applies settings to each lock, as in `locks.all(["a", "b"]).each(|lock| lock.ttl(ttl))`. The
    /// [`Lock::wait`] limit applies to the whole set.
    #[must_use]
    pub fn each(self, set: impl FnMut(Lock<G>) -> Lock<G>) -> AllOf<G> {
        AllOf(self.0.into_iter().map(set).collect())
    }

    /// Acquires all the locks. If one fails, those already acquired are released.
    ///
    /// # Errors
    ///
    /// As [`Lock::acquire`]; [`InvalidConfig`](crate::ErrorKind::InvalidConfig) if the set is empty.
    ///
    /// # Cancel safety
    ///
    /// As [`Lock::acquire`].
    pub async fn acquire(&self) -> Result<MultiGuard<G>> {
        let started = tokio::time::Instant::now();
        let mut guards = Vec::with_capacity(self.0.len());
        for lock in some(&self.0)? {
            let guard = match lock.wait_limit() {
                Some(limit) => lock.clone().wait(limit.saturating_sub(started.elapsed())).acquire().await?,
                None => lock.acquire().await?,
            };
            guards.push(guard);
        }
        Ok(MultiGuard(guards))
    }

    /// Acquires all the locks if they are all free. Otherwise returns `None` and holds none of them.
    ///
    /// # Errors
    ///
    /// As [`Lock::try_acquire`]; [`InvalidConfig`](crate::ErrorKind::InvalidConfig) if the set is empty.
    ///
    /// # Cancel safety
    ///
    /// As [`Lock::acquire`].
    pub async fn try_acquire(&self) -> Result<Option<MultiGuard<G>>> {
        let mut guards = Vec::with_capacity(self.0.len());
        for lock in some(&self.0)? {
            match lock.try_acquire().await? {
                Some(guard) => guards.push(guard),
                None => {
                    // If a store does not answer, this continues in the background.
                    let _ = MultiGuard(guards).release().await;
                    return Ok(None);
                }
            }
        }
        Ok(Some(MultiGuard(guards)))
    }
}

impl<G: Guard> AnyOf<G> {
    pub(crate) fn new(locks: Vec<Lock<G>>) -> AnyOf<G> {
        AnyOf(locks)
    }

    /// Applies settings to each lock, as in `locks.any_of(["gpu-0", "gpu-1"]).each(|lock| lock.ttl(ttl))`.
    #[must_use]
    pub fn each(self, set: impl FnMut(Lock<G>) -> Lock<G>) -> AnyOf<G> {
        AnyOf(self.0.into_iter().map(set).collect())
    }

    /// Acquires a free lock, starting the search at a random one, or else the first that becomes free.
    ///
    /// # Errors
    ///
    /// As [`Lock::acquire`]; [`InvalidConfig`](crate::ErrorKind::InvalidConfig) if the set is empty.
    ///
    /// # Cancel safety
    ///
    /// As [`Lock::acquire`].
    pub async fn acquire(&self) -> Result<G> {
        if let Some(guard) = self.try_acquire().await? {
            return Ok(guard);
        }
        let mut waiting: Vec<_> = self.0.iter().map(|lock| Box::pin(lock.acquire())).collect();
        loop {
            // The others are given back when their futures are dropped, also one that is granted at
            // the same time.
            let (answer, _, left) = select_all(waiting).await;
            match answer {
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
        let locks = some(&self.0)?;
        let (earlier, later) = locks.split_at(bits128() as usize % locks.len());
        for lock in later.iter().chain(earlier) {
            if let Some(guard) = lock.try_acquire().await? {
                return Ok(Some(guard));
            }
        }
        Ok(None)
    }
}

fn some<G: Guard>(locks: &[Lock<G>]) -> Result<&[Lock<G>]> {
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
    /// acquire them in the same order.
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

    fn validities(&self) -> impl Iterator<Item = &Validity> {
        self.0.iter().map(|guard| guard.lease().validity())
    }

    /// Returns the time until the first lease expires unless renewed, or zero if one is lost.
    pub fn remaining(&self) -> Duration {
        self.validities().map(Validity::remaining).min().unwrap_or_default()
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
        self.loss().map_or(Ok(()), Err)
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
        match self.0.is_empty() {
            true => std::future::pending().await,
            false => select_all(self.validities().map(|validity| Box::pin(validity.lost()))).await.0,
        }
    }

    /// Runs `work` while all leases are valid, like [`Validity::while_held`].
    ///
    /// # Errors
    ///
    /// Returns the reason for the first lost lease.
    ///
    /// # Cancel safety
    ///
    /// As cancel safe as `work`, which is dropped with this future.
    pub async fn while_held<F: Future>(&self, work: F) -> Result<F::Output, LossReason> {
        run_while(|| self.loss(), self.lost(), work, self.work_span()).await
    }

    /// Span of the work that is done while they are held.
    pub(crate) fn work_span(&self) -> Span {
        tracing::debug_span!(
            "while_held",
            leasehold.locks = self.0.len(),
            error.type = Empty,
            otel.status_code = Empty,
        )
    }

    /// Releases all the locks. Returns `Ok` if all were held until now.
    ///
    /// # Errors
    ///
    /// Returns the first error, as for [`LockGuard::release`]. All locks are released regardless.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the locks are released in the background.
    pub async fn release(self) -> Result<()> {
        let released = join_all(self.0.into_iter().map(|guard| guard.into_lease().release()));
        runtime::on_any_runtime(released).await.into_iter().collect()
    }
}
