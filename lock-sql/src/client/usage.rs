//! [`Usage`]: keeps a connection open while a lease depends on it.

use std::sync::Arc;
use std::time::Duration;

use lock_core::Result;
use lock_core::kit::{ConnectionPool, Connector};
use lock_core::runtime::background;

/// Well below the pool's idle timeout.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(20);

/// Each holder, waiter and observer of a store has a clone of this. While there is one, the store keeps a connection
/// open, because a full server would refuse a new one for the next renewal.
#[derive(Clone, Debug)]
pub struct Usage(Arc<()>);

impl Usage {
    /// Starts the task that keeps a connection of `pool` open. It ends with the pool.
    pub fn new<C: Connector>(pool: &Arc<ConnectionPool<C>>) -> Result<Usage> {
        let usage = Usage(Arc::default());
        let (pool, users) = (Arc::downgrade(pool), Arc::downgrade(&usage.0));
        background()?.spawn(async move {
            loop {
                tokio::time::sleep(KEEP_ALIVE_INTERVAL).await;
                let Some(pool) = pool.upgrade() else { return };
                if users.strong_count() > 1 {
                    // This checks an idle connection, and replaces a broken one.
                    drop(pool.acquire().await);
                }
            }
        });
        Ok(usage)
    }

    /// Returns the number of clones besides the store's.
    pub(crate) fn users(&self) -> usize {
        Arc::strong_count(&self.0) - 1
    }
}
