//! [`Held`]: the guard of any share.

use std::ops::Deref;

use lock_core::{FencingToken, LockGuard, Permit, ReadGuard, Result, Validity};

/// The guard of any share. It derefs to its [`Validity`].
#[derive(Debug)]
pub enum Held {
    /// A lock or write guard.
    Lock(LockGuard),
    /// A read guard.
    Read(ReadGuard),
    /// A semaphore permit.
    Permit(Permit),
}

impl Held {
    /// The fencing token.
    ///
    /// # Panics
    ///
    /// If the store gives none.
    pub fn token(&self) -> FencingToken {
        let token = match self {
            Held::Lock(guard) => guard.token_if_any(),
            Held::Read(guard) => guard.token_if_any(),
            Held::Permit(guard) => guard.token_if_any(),
        };
        token.expect("history checks need a store with fencing tokens").clone()
    }

    /// Renews it now.
    ///
    /// # Errors
    ///
    /// Returns the guard's renewal error.
    pub async fn renew(&self) -> Result<()> {
        match self {
            Held::Lock(guard) => guard.renew().await,
            Held::Read(guard) => guard.renew().await,
            Held::Permit(guard) => guard.renew().await,
        }
    }

    /// Releases it.
    ///
    /// # Errors
    ///
    /// Returns the guard's release error.
    pub async fn release(self) -> Result<()> {
        match self {
            Held::Lock(guard) => guard.release().await,
            Held::Read(guard) => guard.release().await,
            Held::Permit(guard) => guard.release().await,
        }
    }
}

impl Deref for Held {
    type Target = Validity;

    fn deref(&self) -> &Validity {
        match self {
            Held::Lock(guard) => guard,
            Held::Read(guard) => guard,
            Held::Permit(guard) => guard,
        }
    }
}
