//! Fills a cache entry once, and goes on without the lock if its store is down.

use std::time::Duration;

use leasehold::Locks;
use tokio::time::{Instant, sleep};

const MAX_WAIT: Duration = Duration::from_secs(3);

/// Returns the cached value. If there is none, `fill` computes it, writes it to the cache and returns it.
pub(crate) async fn get_or_fill<T, E, Read: Future<Output = Option<T>>>(
    locks: &Locks,
    key: &str,
    read: impl Fn() -> Read,
    fill: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    let lock = locks.lock(format!("cache/{key}"));
    let give_up_at = Instant::now() + MAX_WAIT;
    while Instant::now() < give_up_at {
        if let Some(value) = read().await {
            return Ok(value);
        }
        match lock.try_acquire().await {
            Ok(Some(_guard)) => {
                // The previous holder may have filled the cache since the read above.
                return match read().await {
                    Some(value) => Ok(value),
                    None => fill.await,
                };
            }
            Ok(None) => sleep(Duration::from_millis(50)).await, // somebody else is filling it
            Err(error) => {
                eprintln!("filling {key} without the lock: {error}");
                break;
            }
        }
    }
    fill.await
}
