//! Waiting while a lock must stay valid.

use std::time::Duration;

use leasehold::LockGuard;

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Awaits `future`, and asserts that `guard` is valid throughout and afterwards.
pub async fn assert_valid_during<T>(guard: &LockGuard, future: impl Future<Output = T>) -> T {
    let mut future = std::pin::pin!(future);
    loop {
        let polled = tokio::time::timeout(POLL_INTERVAL, &mut future).await;
        assert!(guard.is_valid(), "{}: {:?}", guard.name(), guard.check());
        if let Ok(output) = polled {
            return output;
        }
    }
}
