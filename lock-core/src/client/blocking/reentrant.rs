//! The blocking forms of [`Reentrant`].

use super::description::Description;
use super::guard::BlockingGuard;
use super::scoped::run_and_release;
use crate::client::locks::guard::sealed::Held;
use crate::client::locks::leases::HasLeases;
use crate::client::locks::level::Turn;
use crate::client::locks::scoped::conclude;
use crate::client::locks::{Guard, Lock, MaybeRan, Reentrant, RwLock};
use crate::types::{Result, Share};

/// # Re-entering a lock
impl<G: Guard> Description<Lock<G>> {
    /// Returns this lock in a form that runs under the caller's lease, if work on this thread already holds the name.
    /// See [`Reentrant`] for the rules.
    #[must_use]
    pub fn reentrant(&self) -> Description<Reentrant<Lock<G>>> {
        self.clone().map(Reentrant)
    }
}

/// # Re-entering a read-write lock
impl<G: Guard> Description<RwLock<G>> {
    /// Returns this lock in a form that runs under the caller's lease, if work on this thread already holds the name.
    /// See [`Reentrant`] for the rules.
    #[must_use]
    pub fn reentrant(&self) -> Description<Reentrant<RwLock<G>>> {
        self.clone().map(Reentrant)
    }
}

/// Declares the reentrant forms of `run` for one pair of acquiring methods.
macro_rules! reentrant_methods {
    ($share:expr, $guard:ty, $acquire:ident, $try_acquire:ident => $run:ident, $run_or_skip:ident) => {
        /// Runs `work` under the enclosing work's lease, or else acquires the lock for it. The work is not interrupted
        /// if the lease is lost: the lease is checked before and after it.
        ///
        /// # Errors
        ///
        /// As [`Lock::acquire`](super::Lock::acquire) and [`Reentrant::run`].
        pub fn $run<T, M>(&self, work: impl FnOnce(&BlockingGuard<$guard>) -> T) -> Result<T>
        where
            T: crate::client::locks::AwaitTheWorkInsideTheClosure<M>,
        {
            let Some(reentry) = self.inner().reentry($share)? else {
                let guard = self.wait_for(self.inner().0.$acquire())?;
                return run_and_release(BlockingGuard::new(guard), work);
            };
            let turn = self.wait_for(reentry.turn())?;
            run_in_turn(&turn, work)
        }

        #[doc = concat!("Like `", stringify!($run), "`, but skips the work instead of waiting.")]
        ///
        /// # Errors
        ///
        /// As [`Lock::try_acquire`](super::Lock::try_acquire) and [`Reentrant::run`].
        pub fn $run_or_skip<T, M>(&self, work: impl FnOnce(&BlockingGuard<$guard>) -> T) -> Result<MaybeRan<T>>
        where
            T: crate::client::locks::AwaitTheWorkInsideTheClosure<M>,
        {
            let Some(reentry) = self.inner().reentry($share)? else {
                let Some(guard) = self.wait_for(self.inner().0.$try_acquire())? else { return Ok(MaybeRan::Skipped) };
                return run_and_release(BlockingGuard::new(guard), work).map(MaybeRan::Ran);
            };
            let Some(turn) = self.wait_for(reentry.try_turn())? else { return Ok(MaybeRan::Skipped) };
            run_in_turn(&turn, work).map(MaybeRan::Ran)
        }
    };
}

/// # Running work under a reentrant lock
impl<G: Guard> Description<Reentrant<Lock<G>>> {
    reentrant_methods!(Share::Lock, G, acquire, try_acquire => run, run_or_skip);
}

/// # Running work under a reentrant read-write lock
impl<G: Guard> Description<Reentrant<RwLock<G>>> {
    reentrant_methods!(Share::Read, G::Read, read, try_read => run_read, run_read_or_skip);

    reentrant_methods!(Share::Write, G, write, try_write => run_write, run_write_or_skip);
}

fn run_in_turn<H: Held, T>(turn: &Turn<'_>, work: impl FnOnce(&BlockingGuard<H>) -> T) -> Result<T> {
    let guard = BlockingGuard::lent(H::of(turn.lease())?);
    let ended = H::leases(&guard).run_blocking(turn.begin(), || work(&guard));
    conclude(ended, Ok(()))?.discard_if_lost()
}
