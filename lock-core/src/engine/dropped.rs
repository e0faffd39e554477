//! [`Dropped`]: background releases that have not had their first attempt yet.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use tokio::sync::Notify;

use crate::sync::locked;
use crate::types::LockName;

/// Background releases that have not had their first attempt yet. An acquire that does not wait lets them go
/// first, so that it is not refused because of a guard that its own process has dropped.
#[derive(Default)]
pub(super) struct Dropped {
    pending: Mutex<BTreeSet<(LockName, u64)>>,
    next_number: AtomicU64,
    attempted: Notify,
}

/// One such release, until this is dropped.
pub(super) struct FirstAttempt(Arc<Dropped>, (LockName, u64));

impl Dropped {
    pub(super) fn add(self: &Arc<Self>, name: &LockName) -> FirstAttempt {
        let key = (name.clone(), self.next_number.fetch_add(1, Ordering::SeqCst));
        locked(&self.pending).insert(key.clone());
        FirstAttempt(self.clone(), key)
    }

    /// Waits for the releases of this name that are pending now. Later ones must not prolong the wait.
    pub(super) async fn attempted(&self, name: &LockName) {
        let earlier = (name.clone(), 0)..(name.clone(), self.next_number.load(Ordering::SeqCst));
        loop {
            let attempted = self.attempted.notified();
            if locked(&self.pending).range(earlier.clone()).next().is_none() {
                return;
            }
            attempted.await;
        }
    }
}

impl Drop for FirstAttempt {
    fn drop(&mut self) {
        locked(&self.0.pending).remove(&self.1);
        self.0.attempted.notify_waiters();
    }
}
