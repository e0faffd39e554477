//! `Locks::shutdown` lets running work finish, cancels the rest, and ends in bounded time.

mod backlog;
#[cfg(feature = "blocking")]
mod blocking;
mod bounds;
mod errors;
mod jobs;
mod leaders;
mod releases;
mod runtimes;
mod work;

use std::time::Duration;

use tokio::time::Instant;

const GRACE: Duration = Duration::from_secs(60);

/// Runs `future`, and returns how many whole seconds it took.
async fn seconds(future: impl Future<Output = ()>) -> u64 {
    let started = Instant::now();
    future.await;
    started.elapsed().as_secs()
}
