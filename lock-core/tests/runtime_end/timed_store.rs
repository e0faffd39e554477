//! [`TimedStore`]: a store whose calls use the timers of their caller's runtime, as a network client does.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use lock_core::testing::Faulty;
use lock_core::*;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3600);

#[derive(Debug)]
pub(super) struct TimedStore {
    pub(super) faults: Arc<Faulty>,
    panics: AtomicUsize,
}

impl TimedStore {
    pub(super) fn new() -> Arc<TimedStore> {
        Arc::new(TimedStore { faults: Faulty::new(Arc::new(MemoryStore::new())), panics: AtomicUsize::new(0) })
    }

    /// The number of calls that have panicked. The engine catches such a panic, so it fails no test by itself.
    pub(super) fn panics(&self) -> usize {
        self.panics.load(Ordering::SeqCst)
    }

    async fn timed<T>(&self, call: impl Future<Output = T>) -> T {
        let _counted = CountPanic(&self.panics);
        tokio::time::timeout(RESPONSE_TIMEOUT, call).await.unwrap()
    }
}

struct CountPanic<'a>(&'a AtomicUsize);

impl Drop for CountPanic<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }
}

#[async_trait]
impl LockStore for TimedStore {
    fn guarantees(&self) -> Guarantees {
        self.faults.guarantees()
    }

    fn realm(&self) -> Realm {
        self.faults.realm()
    }

    async fn request(&self, claim: &Claim) -> Result<Attempt> {
        self.timed(self.faults.request(claim)).await
    }

    async fn wait(&self, claim: &Claim, held: &Contention) -> Result<()> {
        self.timed(self.faults.wait(claim, held)).await
    }

    async fn renew(&self, batch: &RenewalBatch) -> Result<()> {
        self.faults.renew(batch).await
    }

    async fn release(&self, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
        self.timed(self.faults.release(claim, linger)).await
    }

    async fn inspect(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        self.faults.inspect(name, space).await
    }

    async fn list(&self, space: Space, after: Option<&LockName>, limit: usize) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        self.faults.list(space, after, limit).await
    }

    async fn break_lock(&self, name: &LockName, seen: &HeldBy, how: BreakMode) -> Result<Option<Eviction>> {
        self.faults.break_lock(name, seen, how).await
    }

    async fn new_realm(&self) -> Result<Realm> {
        self.faults.new_realm().await
    }

    fn token_raiser(&self) -> Option<&dyn TokenRaiser> {
        None
    }
}
