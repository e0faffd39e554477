//! [`Yielding`]: a memory store whose calls overlap, like those to a server.

use std::time::Duration;

use lock_core::*;
use tokio::task::yield_now;

/// Lets the other tasks run during each request and release. It has only the required methods.
#[derive(Debug)]
pub(crate) struct Yielding(pub(crate) MemoryStore);

#[async_trait]
impl LockStore for Yielding {
    fn guarantees(&self) -> Guarantees {
        self.0.guarantees()
    }

    fn realm(&self) -> Realm {
        self.0.realm()
    }

    async fn request(&self, claim: &Claim) -> Result<Attempt> {
        yield_now().await;
        self.0.request(claim).await
    }

    async fn wait(&self, claim: &Claim, held: &Contention) -> Result<()> {
        self.0.wait(claim, held).await
    }

    async fn renew(&self, batch: &RenewalBatch) -> Result<()> {
        self.0.renew(batch).await
    }

    async fn release(&self, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
        yield_now().await;
        self.0.release(claim, linger).await
    }

    async fn inspect(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        self.0.inspect(name, space).await
    }

    async fn list(&self, space: Space, after: Option<&LockName>, limit: usize) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        self.0.list(space, after, limit).await
    }

    async fn break_lock(&self, name: &LockName, seen: &HeldBy, how: BreakMode) -> Result<Option<Eviction>> {
        self.0.break_lock(name, seen, how).await
    }

    async fn new_realm(&self) -> Result<Realm> {
        self.0.new_realm().await
    }

    fn token_raiser(&self) -> Option<&dyn TokenRaiser> {
        None
    }
}
