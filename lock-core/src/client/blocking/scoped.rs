//! The blocking forms of `run`.

use super::guard::BlockingGuard;
use super::wait_for::wait_for;
use crate::client::engine::ReleaseWait;
use crate::client::locks::leases::HasLeases;
use crate::client::locks::scoped::conclude;
use crate::types::Result;

pub(super) fn run_and_release<H: HasLeases, T>(
    guard: BlockingGuard<H>,
    work: impl FnOnce(&BlockingGuard<H>) -> T,
) -> Result<T> {
    let leases = H::leases(&guard);
    let ended = leases.run_blocking(leases.levels(), || work(&guard));
    let guard = guard.into_async();
    let released = wait_for(guard.leases().release(ReleaseWait::FirstAttempt));
    drop(guard);
    conclude(ended, released)?.discard_if_lost()
}

/// Declares the forms of `run` for one pair of acquiring methods.
macro_rules! run_methods {
    ($what:literal, $guard:ty, $acquire:ident, $try_acquire:ident => $run:ident, $run_or_skip:ident) => {
        #[doc = concat!("Runs `work` while holding ", $what, ", like [`crate::Lock::run`]. The work is not")]
        /// interrupted if the lease is lost: it should [check](crate::Validity::check) the guard between steps.
        ///
        /// # Errors
        ///
        /// As [`Lock::acquire`](super::Lock::acquire) and [`crate::Lock::run`].
        pub fn $run<T, M>(&self, work: impl FnOnce(&BlockingGuard<$guard>) -> T) -> Result<T>
        where
            T: crate::client::locks::AwaitTheWorkInsideTheClosure<M>,
        {
            super::scoped::run_and_release(self.$acquire()?, work)
        }

        #[doc = concat!("Runs `work` while holding ", $what, ", or skips it instead of waiting.")]
        ///
        /// # Errors
        ///
        /// As [`Lock::try_acquire`](super::Lock::try_acquire) and [`crate::Lock::run`].
        pub fn $run_or_skip<T, M>(
            &self,
            work: impl FnOnce(&BlockingGuard<$guard>) -> T,
        ) -> Result<crate::client::locks::MaybeRan<T>>
        where
            T: crate::client::locks::AwaitTheWorkInsideTheClosure<M>,
        {
            Ok(self.$try_acquire()?.map(|guard| super::scoped::run_and_release(guard, work)).transpose()?.into())
        }
    };
}

pub(super) use run_methods;
