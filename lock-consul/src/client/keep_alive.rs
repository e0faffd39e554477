//! [`KeepAlive`]: keeps a connection open for renewals.

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use lock_core::kit::locked;
use lock_core::runtime;

use crate::client::{Client, RENEWAL_IDLE_TIMEOUT};

const PING_INTERVAL: Duration = Duration::from_secs(RENEWAL_IDLE_TIMEOUT.as_secs() / 3);

/// Keeps a connection open for renewals while any lease is held.
///
/// An agent takes a limited number of connections from one address. A holder that connected for each
/// renewal would lose its locks when other processes on its host have used them up.
pub(crate) struct KeepAlive {
    client: Weak<Client>,
    /// Each held lease has a clone.
    leases: Arc<()>,
    is_running: Mutex<bool>,
}

/// The connection stays open until all of these are dropped.
pub(crate) struct KeptAlive {
    _lease: Arc<()>,
}

impl KeepAlive {
    pub(crate) fn new(client: &Arc<Client>) -> Arc<KeepAlive> {
        Arc::new(KeepAlive { client: Arc::downgrade(client), leases: Arc::default(), is_running: Mutex::new(false) })
    }

    pub(crate) fn hold(self: &Arc<Self>) -> KeptAlive {
        let kept = KeptAlive { _lease: self.leases.clone() };
        // A connection belongs to a runtime, and renewals run on this one.
        if !std::mem::replace(&mut *locked(&self.is_running), true)
            && let Ok(background) = runtime::background()
        {
            background.spawn(self.clone().run());
        }
        kept
    }

    async fn run(self: Arc<Self>) {
        while let Some(client) = self.client.upgrade() {
            if !self.continues() {
                return client.close_renewal_connections();
            }
            client.ping().await;
            // Dropping the store closes its connections at once.
            drop(client);
            tokio::time::sleep(PING_INTERVAL).await;
        }
    }

    fn continues(&self) -> bool {
        let mut is_running = locked(&self.is_running);
        *is_running = Arc::strong_count(&self.leases) > 1;
        *is_running
    }
}
