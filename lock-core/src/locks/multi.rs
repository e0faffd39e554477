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

/// Description of several locks that are held together; made by
/// [`Locks::all`](crate::Locks::all). It holds nothing.
///
/// They are acquired one after the other, in the byte order of their names, so that two callers that
/// ask for some of the same names never wait for each other. That holds if everybody who needs
/// several of them asks in this way; a lock that is acquired while another is held is not in order.
#[derive(Clone, Debug)]
pub struct AllOf<G: Guard = LockGuard>(Vec<Lock<G>>);

/// Description of several locks of which one is enough, such as the names of equal machines; made by
/// [`Locks::any_of`](crate::Locks::any_of). It holds nothing.
///
/// Unlike a [`Semaphore`](crate::Semaphore), it works on every store, and its guard is exclusive:
/// its name says which one it is, and a fence for each name limits the number of those that write.
#[derive(Clone, Debug)]
pub struct AnyOf<G: Guard = LockGuard>(Vec<Lock<G>>);

impl<G: Guard> AllOf<G> {
    pub(crate) fn new(mut locks: Vec<Lock<G>>) -> AllOf<G> {
        locks.sort_by(|a, b| a.text().cmp(b.text()));
        locks.dedup_by(|a, b| a.text() == b.text());
        AllOf(locks)
    }

    /// With these settings for each of the locks, as
    /// `locks.all(["a", "b"]).each(|lock| lock.ttl(ttl))`. The limit of [`Lock::wait`] is that of
    /// all together.
    #[must_use]
    pub fn each(self, set: impl FnMut(Lock<G>) -> Lock<G>) -> AllOf<G> {
        AllOf(self.0.into_iter().map(set).collect())
    }

    /// Acquires all of them. What was acquired is given back if one fails.
    ///
    /// # Errors
    ///
    /// As [`Lock::acquire`]; [`InvalidConfig`](crate::ErrorKind::InvalidConfig) for no names.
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

    /// Acquires all of them if all are free now; `None` otherwise, and then it holds none.
    ///
    /// # Errors
    ///
    /// As [`Lock::try_acquire`]; [`InvalidConfig`](crate::ErrorKind::InvalidConfig) for no names.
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

    /// With these settings for each of the locks, as
    /// `locks.any_of(["gpu-0", "gpu-1"]).each(|lock| lock.ttl(ttl))`.
    #[must_use]
    pub fn each(self, set: impl FnMut(Lock<G>) -> Lock<G>) -> AnyOf<G> {
        AnyOf(self.0.into_iter().map(set).collect())
    }

    /// Acquires one of them: a free one, from a random one on, or the first that becomes free.
    ///
    /// # Errors
    ///
    /// As [`Lock::acquire`]; [`InvalidConfig`](crate::ErrorKind::InvalidConfig) for no names.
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

    /// Acquires one that is free now; `None` if there is none.
    ///
    /// # Errors
    ///
    /// As [`Lock::try_acquire`]; [`InvalidConfig`](crate::ErrorKind::InvalidConfig) for no names.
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

/// Holds several locks as one: it is lost as soon as one of them is.
///
/// [`Locks::all`](crate::Locks::all) gives one, and [`MultiGuard::join`] makes one of guards of
/// *different* [`Locks`](crate::Locks). That is how a program moves from one store to another without
/// ever having two holders: first every process holds both locks, then only the new one.
#[must_use = "dropping the guard releases all locks immediately; bind it to a name"]
#[derive(Debug)]
pub struct MultiGuard<G: Held = LockGuard>(Vec<G>);

impl<G: Held> MultiGuard<G> {
    /// The leases of these guards as one: guards of locks, of readers, or of permits. To avoid that
    /// two programs wait for each other, each must acquire them in the same order.
    pub fn join(guards: impl IntoIterator<Item = G>) -> MultiGuard<G> {
        MultiGuard(guards.into_iter().collect())
    }

    /// The guards, in the order in which they were acquired.
    pub fn guards(&self) -> &[G] {
        &self.0
    }

    /// The guards, each by itself again.
    pub fn into_guards(self) -> Vec<G> {
        self.0
    }

    fn validities(&self) -> impl Iterator<Item = &Validity> {
        self.0.iter().map(|guard| guard.lease().validity())
    }

    /// Time until the first of them is lost if it is not renewed again; zero if one is lost.
    pub fn remaining(&self) -> Duration {
        self.validities().map(Validity::remaining).min().unwrap_or_default()
    }

    /// True if all of them are valid now.
    pub fn is_valid(&self) -> bool {
        self.loss().is_none()
    }

    /// Checks that all of them are valid now.
    ///
    /// # Errors
    ///
    /// The reason of the first loss.
    pub fn check(&self) -> Result<(), LossReason> {
        self.loss().map_or(Ok(()), Err)
    }

    fn loss(&self) -> Option<LossReason> {
        self.validities().find_map(|validity| validity.check().err())
    }

    /// Completes when one of them is lost, with the reason.
    ///
    /// # Cancel safety
    ///
    /// Nothing is lost when the future is dropped.
    pub async fn lost(&self) -> LossReason {
        match self.0.is_empty() {
            true => std::future::pending().await,
            false => select_all(self.validities().map(|validity| Box::pin(validity.lost()))).await.0,
        }
    }

    /// Runs `work` while all of them are valid, as [`Validity::while_held`].
    ///
    /// # Errors
    ///
    /// The reason of the first loss.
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

    /// Gives all of them back: `Ok` if all were held until now.
    ///
    /// # Errors
    ///
    /// The first of the errors, as [`LockGuard::release`]. All of them are given back in any case.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, they are given back in the background.
    pub async fn release(self) -> Result<()> {
        let released = join_all(self.0.into_iter().map(|guard| guard.into_lease().release()));
        runtime::on_any_runtime(released).await.into_iter().collect()
    }
}
