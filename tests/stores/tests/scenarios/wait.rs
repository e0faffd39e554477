//! Waiting with a timeout.

use std::time::Duration;

use leasehold::LockGuard;
use lock_testkit::WAIT_TIMEOUT;

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Awaits a future that must complete.
pub(crate) async fn bounded<T>(what: &str, future: impl Future<Output = T>) -> T {
    let output = tokio::time::timeout(WAIT_TIMEOUT, future).await;
    output.unwrap_or_else(|_| panic!("{what}: not within {WAIT_TIMEOUT:?}"))
}

pub(crate) async fn until(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let polling = async {
        while !condition().await {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    bounded(what, polling).await;
}

/// Awaits `future`, and asserts that `guard` is valid throughout and afterwards.
pub(crate) async fn assert_valid_during<T>(guard: &LockGuard, future: impl Future<Output = T>) -> T {
    let mut future = std::pin::pin!(future);
    loop {
        let polled = tokio::time::timeout(POLL_INTERVAL, &mut future).await;
        assert!(guard.is_valid(), "{}: {:?}", guard.name(), guard.check());
        if let Ok(output) = polled {
            return output;
        }
    }
}
