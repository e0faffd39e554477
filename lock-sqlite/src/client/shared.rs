//! The state that a client shares with its thread.

use std::sync::Mutex;
use std::sync::atomic::AtomicU64;

use lock_core::kit::locked;
use lock_core::{Error, Realm};

pub(crate) struct Shared {
    /// Counts this store's commits.
    pub(crate) commits: AtomicU64,
    pub(super) realm: Mutex<Realm>,
    gone: Mutex<Option<Error>>,
}

impl Shared {
    pub(super) fn new() -> Shared {
        Shared { commits: AtomicU64::new(0), realm: Mutex::new(Realm::new("")), gone: Mutex::new(None) }
    }

    /// The realm that the last transaction saw.
    pub(crate) fn realm(&self) -> Realm {
        locked(&self.realm).clone()
    }

    /// The error, if the file is no longer where other processes look for it. All its locks are then lost.
    pub(crate) fn gone(&self) -> Option<Error> {
        locked(&self.gone).clone()
    }

    pub(super) fn set_gone(&self, error: &Error) {
        *locked(&self.gone) = Some(error.clone());
    }
}
