//! Leasehold's own locks.

use std::time::Duration;

use leasehold::LockGuard;
use leasehold::guarantees::Offer;

use super::features::Features;
use crate::worker::{Lock, Result, serve_with};

pub(super) async fn work(url: &str, ttl: Duration) -> Result<()> {
    let locks = leasehold::connect(url).ttl(ttl).await?;
    let mut features = Features::new(locks.clone(), url);
    serve_with(env!("CARGO_PKG_VERSION"), |name| locks.lock(name), async |words| features.obey(words).await).await
}

/// Observes the lock of the idle workload until the input ends, if the store has elections.
pub(super) async fn observe(url: &str) -> Result<()> {
    let locks = leasehold::connect(url).await?;
    if !locks.guarantees().offers.contains(Offer::Publish.into()) {
        println!("ready unsupported");
        return Ok(());
    }
    let leader = locks.election("idle-0").observe().await?;
    if leader.borrow().is_none() {
        return Err("the observer sees no holder".into());
    }
    println!("ready observing");
    std::io::stdin().read_line(&mut String::new())?;
    Ok(())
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
