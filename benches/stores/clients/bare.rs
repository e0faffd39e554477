//! [`Bare`]: a lock made of the fewest requests to a server.

use crate::worker::{Lock, Result};

/// The minimal requests for a lock: one to acquire it if it is free, and one to release it.
pub(super) trait Requests: Send + Sync + 'static {
    type Held: Send + 'static;

    /// Acquires the lock, or returns `None` if it is held.
    fn take(&self, name: &str) -> impl Future<Output = Result<Option<Self::Held>>> + Send;

    fn unlock(&self, name: &str, held: Self::Held) -> impl Future<Output = Result<()>> + Send;
}

/// A lock that retries immediately until it is acquired.
pub(super) struct Bare<R> {
    pub(super) requests: R,
    pub(super) name: String,
}

impl<R: Requests> Lock for Bare<R> {
    type Held = R::Held;

    async fn acquire(&self) -> Result<R::Held> {
        loop {
            if let Some(held) = self.requests.take(&self.name).await? {
                return Ok(held);
            }
        }
    }

    async fn release(&self, held: R::Held) -> Result<()> {
        self.requests.unlock(&self.name, held).await
    }
}
