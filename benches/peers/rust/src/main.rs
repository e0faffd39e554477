//! The worker for rslock; see `benches/stores/worker.rs`.
//!
//! usage: lock-peers rslock ADDRESS TTL_SECONDS

#[path = "../../../stores/worker.rs"]
mod worker;

use std::time::Duration;

use rslock::{LockGuard, LockManager};

use crate::worker::{Lock, Result, serve, version_of};

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<_> = std::env::args().collect();
    let [_, _, address, ttl] = &*arguments else { return Err("a peer, an address and a TTL are needed".into()) };
    let ttl = Duration::from_secs(ttl.parse()?);
    let mut manager = LockManager::new(vec![format!("redis://{address}/")]);
    // No limit on attempts, with the default delay between them.
    manager.set_retry(u32::MAX, Duration::from_millis(200));
    let version = version_of(include_str!("../Cargo.lock"), "rslock");
    serve(version, |name| Rslock { manager: manager.clone(), name, ttl }).await
}

struct Rslock {
    manager: LockManager,
    name: String,
    ttl: Duration,
}

impl Lock for Rslock {
    type Held = LockGuard;

    async fn acquire(&self) -> Result<LockGuard> {
        Ok(self.manager.acquire(self.name.as_str(), self.ttl).await?)
    }

    async fn release(&self, held: LockGuard) -> Result<()> {
        held.release().await;
        Ok(())
    }
}
