//! [`KeepAlive`]: keeps a connection open between rare renewals.
//!
//! Clients and servers close a connection after 15 to 20 idle seconds. A renewal that needed a new one would lose the
//! lease whenever new connections fail.

use std::sync::Arc;
use std::time::Duration;

use lock_core::Result;
use lock_core::kit::background_runtime;
use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};

use crate::backend::Backend;
use crate::layout::keys::REALM;

const INTERVAL: Duration = Duration::from_secs(10);
/// A lease with at most this TTL is renewed often enough to keep its connection open.
pub(crate) const MAX_SELF_SUSTAINING_TTL: Duration = Duration::from_secs(36);

/// Reads a small record at intervals until it is dropped.
#[derive(Debug)]
pub(crate) struct KeepAlive(AbortHandle);

impl KeepAlive {
    pub(super) fn start<B: Backend>(backend: &Arc<B>) -> Result<KeepAlive> {
        let backend = Arc::downgrade(backend);
        let task = background_runtime()?.spawn(async move {
            loop {
                sleep(INTERVAL).await;
                let Some(backend) = backend.upgrade() else { return };
                // Renewals report failures.
                let _ = timeout(INTERVAL, backend.read(REALM)).await;
            }
        });
        Ok(KeepAlive(task.abort_handle()))
    }
}

impl Drop for KeepAlive {
    fn drop(&mut self) {
        self.0.abort();
    }
}
