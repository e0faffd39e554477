//! The state that a client shares with its thread.

use std::sync::Mutex;

use lock_core::kit::locked;
use lock_core::{Error, Realm};
use tokio::sync::watch;

pub(crate) struct Shared {
    /// Counts the changes that may let a waiter in. Each waiter holds a receiver.
    pub(crate) version: watch::Sender<u64>,
    /// Counts this store's commits. Observers of a name need all of them; waiters do not.
    pub(crate) commits: watch::Sender<u64>,
    pub(super) realm: Mutex<Realm>,
    gone: Mutex<Option<Error>>,
}

impl Shared {
    pub(super) fn new() -> Shared {
        let (version, commits) = (watch::Sender::new(0), watch::Sender::new(0));
        Shared { version, commits, realm: Mutex::new(Realm::new("")), gone: Mutex::new(None) }
    }

    /// The realm that the last transaction saw.
    pub(crate) fn realm(&self) -> Realm {
        locked(&self.realm).clone()
    }

    pub(super) fn has_waiters(&self) -> bool {
        self.version.receiver_count() > 0
    }

    pub(super) fn wake_waiters(&self) {
        self.version.send_modify(|version| *version += 1);
    }

    /// The error, if the file is no longer where other processes look for it. All its locks are then lost.
    pub(crate) fn gone(&self) -> Option<Error> {
        locked(&self.gone).clone()
    }

    pub(super) fn set_gone(&self, error: &Error) {
        *locked(&self.gone) = Some(error.clone());
        self.wake_waiters();
    }
}
