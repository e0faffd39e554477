//! [`KeepAlive`]: keeps connections open while a lease may depend on them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep};

use crate::support::erased;
use crate::support::runtime::for_engine;
use crate::types::Result;

/// Pings a store's connections while a lease may exist, because servers and proxies close idle ones, and a long lease
/// is rarely renewed. Dropping it stops the pings.
#[derive(Debug)]
pub struct KeepAlive {
    started: Instant,
    /// When the last lease ends, in seconds from `started`.
    until: Arc<AtomicU64>,
    task: AbortHandle,
}

impl KeepAlive {
    /// Below the default idle timeouts of common proxies, which start at 30 seconds.
    pub const INTERVAL: Duration = Duration::from_secs(20);

    /// Starts a background task that awaits `ping` after each `interval`. `ping` must have a timeout.
    ///
    /// # Errors
    ///
    /// As [`background`](crate::runtime::background).
    pub fn start<F>(interval: Duration, ping: impl Fn() -> F + Send + 'static) -> Result<KeepAlive>
    where
        F: Future<Output = ()> + Send,
    {
        let started = Instant::now();
        let until = Arc::new(AtomicU64::new(0));
        let last_lease = until.clone();
        let pinging = async move {
            loop {
                sleep(interval).await;
                if started.elapsed().as_secs() < last_lease.load(Ordering::Relaxed) {
                    ping().await;
                }
            }
        };
        let task = erased::spawn(&for_engine()?, Box::pin(pinging));
        Ok(KeepAlive { started, until, task: task.abort_handle() })
    }

    /// Notes that a lease of this TTL is being requested or renewed.
    pub fn extend(&self, ttl: Duration) {
        // The margin covers the call itself, and the gaps between short leases.
        let until = self.started.elapsed().saturating_add(ttl).saturating_add(KeepAlive::INTERVAL);
        self.until.fetch_max(until.as_secs(), Ordering::Relaxed);
    }
}

impl Drop for KeepAlive {
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn pings_are_sent_only_while_a_lease_may_exist() {
        let pings = Arc::new(AtomicU64::new(0));
        let counter = pings.clone();
        let ping = move || {
            counter.fetch_add(1, Ordering::Relaxed);
            async {}
        };
        let keep_alive = KeepAlive::start(KeepAlive::INTERVAL, ping).unwrap();
        sleep(KeepAlive::INTERVAL * 3 / 2).await;
        assert_eq!(pings.load(Ordering::Relaxed), 0);
        keep_alive.extend(KeepAlive::INTERVAL * 5);
        sleep(KeepAlive::INTERVAL * 100).await;
        assert_eq!(pings.load(Ordering::Relaxed), 6);
    }
}
