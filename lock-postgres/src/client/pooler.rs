//! Keeps a process from filling a paused or saturated pooler.
//!
//! Such a pooler accepts a login and queues the first statement. PgBouncer keeps a queued client's slot even after it
//! has disconnected, so each attempt that timed out would take another. Instead, an abandoned first statement stays
//! open, and the process does not connect to that pool again until it is answered. The state is per process, because
//! each retry of `connect` creates a new store.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Mutex;
use std::time::Duration;

use lock_core::kit::locked;
use lock_core::runtime::background;
use tokio::sync::watch;
use tokio::time::timeout;

/// After this time, the connection of an unanswered statement counts as dead.
const MAX_QUEUE_TIME: Duration = Duration::from_secs(60);

/// A channel for each pool with an abandoned statement, which closes when that ends.
static ABANDONED: Mutex<BTreeMap<PoolName, watch::Receiver<()>>> = Mutex::new(BTreeMap::new());

/// A pooler has one queue for each database and user.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PoolName {
    /// The host, port and database.
    pub(super) server: String,
    pub(super) address: Option<SocketAddr>,
    pub(super) user: String,
}

impl PoolName {
    /// Waits until no abandoned statement of this process is queued in this pool.
    pub(super) async fn until_answered(&self) {
        let abandoned = locked(&ABANDONED).get(self).cloned();
        if let Some(mut abandoned) = abandoned {
            // Nothing is ever sent, so this waits for the channel to close.
            _ = abandoned.changed().await;
        }
    }

    /// Runs the first statements of a connection, which must not write. If the future is dropped, they continue in the
    /// background, and the connection is then closed.
    pub(super) async fn run_first<T: Send + 'static>(self, statements: impl Future<Output = T> + Send + 'static) -> T {
        let mut guard = FinishOnDrop { pool: self, unfinished: None };
        let outcome = guard.unfinished.insert(Box::pin(statements)).await;
        guard.unfinished = None;
        outcome
    }
}

struct FinishOnDrop<T: Send + 'static> {
    pool: PoolName,
    unfinished: Option<Pin<Box<dyn Future<Output = T> + Send>>>,
}

impl<T: Send + 'static> Drop for FinishOnDrop<T> {
    fn drop(&mut self) {
        let (Some(statements), Ok(background)) = (self.unfinished.take(), background()) else { return };
        let (ended, receiver) = watch::channel(());
        let mut abandoned = locked(&ABANDONED);
        abandoned.retain(|_, receiver| receiver.has_changed().is_ok());
        abandoned.insert(self.pool.clone(), receiver);
        drop(abandoned);
        background.spawn(async move {
            drop(timeout(MAX_QUEUE_TIME, statements).await);
            drop(ended);
        });
    }
}
