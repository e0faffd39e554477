//! Leasehold's own locks.

use std::time::Duration;

use leasehold::LockGuard;

use crate::worker::{Lock, Result, serve};

pub(super) async fn work(url: &str, ttl: Duration) -> Result<()> {
    let locks = leasehold::connect(url).ttl(ttl).await?;
    serve(env!("CARGO_PKG_VERSION"), |name| locks.lock(name)).await
}

impl Lock for leasehold::Lock {
    type Held = LockGuard;

    async fn acquire(&self) -> Result<LockGuard> {
        Ok(leasehold::Lock::acquire(self).await?)
    }

    async fn release(&self, held: LockGuard) -> Result<()> {
        Ok(held.release().await?)
    }
}
