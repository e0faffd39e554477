//! [`MultiGuard`]: several leases as one.

use std::time::Duration;

use super::guard::sealed::Held;
use super::guard::{Guard, LockGuard};
use super::leases::{HasLeases, Leases};
use super::lock::Lock;
use super::loss_watch::first_loss;
use super::validity::{LossChecks, Revocation, Validity, run_while};
use crate::client::engine::ReleaseWait;
use crate::types::{Error, LossReason, Result};

pub(super) fn non_empty<G: Guard>(locks: &[Lock<G>]) -> Result<&[Lock<G>]> {
    match locks {
        [] => Err(Error::invalid_config("the list of lock names is empty; give at least one")),
        locks => Ok(locks),
    }
}

/// A guard for several locks. It is lost as soon as any of them is.
///
/// [`Locks::all`](crate::Locks::all) and [`acquire_many`](crate::Semaphore::acquire_many) return one.
/// [`MultiGuard::join`] can also combine guards from *different* [`Locks`](crate::Locks).
///
/// To change stores, use [`move_from`](crate::Connect::move_from) instead. It holds each lock in both stores, and also
/// covers the records of jobs, which joined guards do not.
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
        first_loss(self.validities(), Revocation::IsLoss).await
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
            let checks = LossChecks {
                // `lost` already reads the clock before each step, without visiting every lease.
                before_step: || None,
                after_last_step: || self.loss(),
                lost: self.lost(),
            };
            let span = self.leases().span();
            let scope = self.leases().scope();
            run_while(checks, work.as_mut(), span, scope).await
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
