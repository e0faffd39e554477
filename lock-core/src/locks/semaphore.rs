//! [`Semaphore`]: a named semaphore.

use std::future::Future;
use std::num::NonZeroU32;
use std::sync::Arc;

use super::description::description;
use super::guard::Guard;
use super::handle::EngineHandle;
use super::options::option_methods;
use super::scoped::run_methods;
use crate::types::{Error, LockName, Result, Share};

description! {
    /// A semaphore, which a limited number of holders can hold at once. Creating it acquires nothing.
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
    /// let locks = leasehold::Locks::new(leasehold::MemoryStore::new());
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

    fn handle(&self) -> Result<Arc<EngineHandle>> {
        Ok(self.owner.clone())
    }
}

/// # Settings
impl<G: Guard> Semaphore<G> {
    option_methods!();
}
