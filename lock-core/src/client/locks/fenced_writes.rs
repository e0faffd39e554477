//! [`FencedWrite`]: a write that outlives its caller, and that a shutdown waits for.
//!
//! A fence knows no lock handle, only tokens. So the list belongs to the process, and a handle finds the writes
//! that concern it by their realm.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::watch;

use crate::types::sync::locked;
use crate::types::{FencingToken, Realm};

static IN_PROGRESS: Mutex<BTreeMap<u64, Entry>> = Mutex::new(BTreeMap::new());

struct Entry {
    token: FencingToken,
    /// Closed when the write has ended.
    running: watch::Sender<()>,
}

/// A write that is in progress until this is dropped.
pub(crate) struct FencedWrite {
    number: u64,
    _running: watch::Receiver<()>,
}

impl FencedWrite {
    pub(crate) fn begin(token: &FencingToken) -> FencedWrite {
        static NUMBERS: AtomicU64 = AtomicU64::new(0);
        let number = NUMBERS.fetch_add(1, Ordering::Relaxed);
        let (sender, receiver) = watch::channel(());
        locked(&IN_PROGRESS).insert(number, Entry { token: token.clone(), running: sender });
        FencedWrite { number, _running: receiver }
    }
}

impl Drop for FencedWrite {
    fn drop(&mut self) {
        locked(&IN_PROGRESS).remove(&self.number);
    }
}

/// Waits for the writes with a token of `realm` that are in progress now. Later ones must not prolong the wait.
pub(super) async fn ended(realm: &Realm) {
    let writes: Vec<_> = locked(&IN_PROGRESS)
        .values()
        .filter(|entry| entry.token.in_realm(realm).is_some())
        .map(|entry| entry.running.clone())
        .collect();
    for write in writes {
        write.closed().await;
    }
}
